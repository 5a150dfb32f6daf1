//! One process of the application, across its restarts.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::Result;
use corelog_streams::Streams;
use corelog_testbed::security;
use rustix::process::Signal;

use super::{PROGRESS_TIMEOUT, SESSION, application};
use crate::process::Process;

pub(super) struct Instance {
    pub(super) process: Process,
    servers: String,
    pub(super) state_dir: PathBuf,
}

impl Instance {
    pub(super) fn start(servers: &str, state_dir: &Path) -> Result<Self> {
        Ok(Self {
            process: Process::application(servers, state_dir)?,
            servers: servers.to_owned(),
            state_dir: state_dir.to_owned(),
        })
    }

    /// After `kill` or `stop`.
    pub(super) fn start_again(&mut self) -> Result<()> {
        self.process = Process::application(&self.servers, &self.state_dir)?;
        Ok(())
    }

    pub(super) async fn kill(&mut self) -> Result<()> {
        self.process.signal(Signal::KILL)?;
        self.process.wait().await
    }

    /// Makes it close and leave the group.
    pub(super) async fn stop(&mut self) -> Result<()> {
        self.process.stop()?;
        self.process.wait().await
    }
}

/// In the child: runs the application until `await_stop` returns.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn serve(servers: &str, state_dir: &Path, await_stop: fn()) -> Result<()> {
    // With times, to be read beside `disturbances.log`.
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    #[cfg(feature = "canaries")]
    super::canary::plant_if_named()?;
    security::init_child()?;
    let (stop, stopped) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        await_stop();
        stop.send(())
    });

    let (config, began) = (application::config(servers, state_dir), Instant::now());
    let streams = loop {
        match Streams::start(application::topology(state_dir)?, &config).await {
            Ok(streams) => break streams,
            // All brokers may be down.
            Err(error) if began.elapsed() < PROGRESS_TIMEOUT => {
                tracing::warn!(%error, "cannot start")
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(SESSION / 10).await;
    };
    tokio::select! {
        ended = streams.ended() => ended?,
        _ = stopped => {}
    }
    Ok(streams.close_and_leave(PROGRESS_TIMEOUT).await?)
}
