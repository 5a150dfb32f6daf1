//! Writes to stdout on another thread, so that a slow reader delays no signal, timer or request.

use std::io::{self, Write};

use tokio::task::JoinHandle;

#[derive(Default)]
pub(crate) struct BackgroundStdout {
    /// What the next flush writes.
    pub(crate) buffer: Vec<u8>,
    writing: Option<JoinHandle<io::Result<()>>>,
}

impl BackgroundStdout {
    /// Writes the buffer. The write continues if the future is dropped.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        self.finish_write().await?;
        if !self.buffer.is_empty() {
            let lines = std::mem::take(&mut self.buffer);
            self.writing = Some(tokio::task::spawn_blocking(move || {
                let mut out = io::stdout().lock();
                out.write_all(&lines)?;
                out.flush()
            }));
        }
        self.finish_write().await.map(drop)
    }

    /// Waits for the write of a cancelled flush. Returns whether there was one.
    pub(crate) async fn finish_write(&mut self) -> io::Result<bool> {
        let Some(writing) = &mut self.writing else {
            return Ok(false);
        };
        let written = writing.await;
        self.writing = None;
        written.map_err(io::Error::other)?.map(|()| true)
    }
}
