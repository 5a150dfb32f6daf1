//! Writes log lines on a thread of their own if standard error is a file, whose file system may be
//! frozen or throttled.
//!
//! Whoever logs still waits for the line, so that a crash does not lose it. But once a line is late,
//! nobody waits until the thread has caught up. A crash in that time loses the queued lines.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{mem, thread};

const WAIT_MAX: Duration = Duration::from_millis(50);
/// With more bytes than this in the queue, a line waits for as long as it takes.
const QUEUED_BYTES_MAX: usize = 8 << 20;

pub(crate) struct LogFile {
    queue: Mutex<Queue>,
    queued: Condvar,
    written: Condvar,
    /// The thread that has started logging. It always waits, so that no line is left when it ends the
    /// process.
    main_thread: thread::ThreadId,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    queued_lines: u64,
    written_lines: u64,
    is_late: bool,
}

impl LogFile {
    /// `None` if standard error is no regular file, or no thread can be started.
    pub(crate) fn of_stderr() -> Option<Arc<Self>> {
        let file = File::from(io::stderr().as_fd().try_clone_to_owned().ok()?);
        file.metadata().ok().filter(|it| it.is_file())?;
        Self::start(io::stderr()).ok()
    }

    fn start(file: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let log = Arc::new(Self {
            queue: Mutex::default(),
            queued: Condvar::new(),
            written: Condvar::new(),
            main_thread: thread::current().id(),
        });
        let served = Arc::clone(&log);
        let builder = thread::Builder::new().name("log-file".to_owned());
        builder.spawn(move || served.serve(file))?;
        Ok(log)
    }

    fn serve(&self, mut file: impl Write) {
        loop {
            let queue = self
                .queued
                .wait_while(self.lock(), |it| it.written_lines == it.queued_lines);
            let mut queue = queue.unwrap_or_else(PoisonError::into_inner);
            let (bytes, lines) = (mem::take(&mut queue.bytes), queue.queued_lines);
            drop(queue);
            // There is no other place to report the error.
            let _ = file.write_all(&bytes);
            let mut queue = self.lock();
            queue.written_lines = lines;
            if queue.queued_lines == lines {
                queue.is_late = false;
            }
            drop(queue);
            self.written.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for &LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queue = self.lock();
        queue.bytes.extend_from_slice(line);
        queue.queued_lines += 1;
        let number = queue.queued_lines;
        let is_unwritten = |it: &mut Queue| it.written_lines < number;
        self.queued.notify_one();
        if queue.bytes.len() > QUEUED_BYTES_MAX || thread::current().id() == self.main_thread {
            drop(self.written.wait_while(queue, is_unwritten));
        } else if !queue.is_late {
            let waited = self
                .written
                .wait_timeout_while(queue, WAIT_MAX, is_unwritten);
            let (mut queue, wait) = waited.unwrap_or_else(PoisonError::into_inner);
            queue.is_late |= wait.timed_out();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// A file that is frozen while its lock is held.
    #[derive(Clone, Default)]
    struct Freezable(Arc<Mutex<Vec<u8>>>);

    impl Write for Freezable {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn log_on_another_thread(mut log: &LogFile, line: &[u8]) {
        thread::scope(|scope| scope.spawn(|| log.write_all(line)).join().unwrap()).unwrap();
    }

    #[test]
    fn a_frozen_file_holds_up_only_the_main_thread_and_loses_no_line() {
        let file = Freezable::default();
        let log = LogFile::start(file.clone()).unwrap();
        let frozen = file.0.lock().unwrap();
        log_on_another_thread(&log, b"a");
        log_on_another_thread(&log, b"b");
        drop(frozen);
        log.as_ref().write_all(b"c").unwrap();
        assert_eq!(*file.0.lock().unwrap(), b"abc");
    }

    #[test]
    fn a_line_waits_if_the_queue_is_full() {
        let file = Freezable::default();
        let log = LogFile::start(file.clone()).unwrap();
        log.lock().is_late = true;
        log_on_another_thread(&log, &vec![0; QUEUED_BYTES_MAX + 1]);
        assert_eq!(log.lock().written_lines, 1);
    }
}
