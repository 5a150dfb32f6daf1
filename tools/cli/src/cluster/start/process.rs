//! The process of one broker, which cannot outlive this one.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use anyhow::Context;
use tokio::sync::mpsc;

use super::layout::{Addresses, Broker, Layout};

/// A state change, derived from the broker's stdout.
pub(super) enum Event {
    Serves(i32, Addresses),
    /// The process ends.
    Closed(i32),
}

/// A broker process, killed on drop.
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) serves: bool,
    child: Child,
}

impl Process {
    /// To be called on the main thread: the kernel kills the broker when the thread that started it
    /// ends.
    pub(super) fn start(
        layout: &Layout,
        broker: &Broker,
        events: mpsc::Sender<Event>,
    ) -> anyhow::Result<Self> {
        let id = broker.id;
        let path = layout.log(id);
        let log = File::options().create(true).append(true).open(&path);
        let log = log.with_context(|| format!("cannot write to {}", path.display()))?;
        let mut command = layout.command(broker);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log);
        // Keep Ctrl-C from reaching the broker, which exits immediately on a second signal.
        command.process_group(0);
        end_with_this_process(&mut command);
        let mut child = command.spawn().with_context(|| {
            format!(
                "cannot run {}; build or install it beside corelog, or name it with --program",
                command.get_program().display()
            )
        })?;
        let stdout = child.stdout.take().expect("it is piped");
        std::thread::spawn(move || listen(id, stdout, &events));
        Ok(Self {
            id,
            serves: false,
            child,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM, and SIGCONT in case the process is stopped.
    #[expect(
        unsafe_code,
        reason = "the standard library sends no signal but SIGKILL"
    )]
    pub(super) fn ask_to_stop(&self) {
        for signal in [libc::SIGTERM, libc::SIGCONT] {
            // SAFETY: kill(2) touches no memory. The child was not waited for, so the id is still
            // its own.
            unsafe { libc::kill(self.pid().cast_signed(), signal) };
        }
    }

    /// After [`Event::Closed`].
    pub(super) fn wait(mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both are no-ops if the child was already reaped.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Makes the kernel kill the child if this process dies abruptly, for example by SIGKILL.
#[expect(unsafe_code, reason = "the standard library has no PR_SET_PDEATHSIG")]
fn end_with_this_process(command: &mut Command) {
    let parent = std::process::id();
    let ask = move || {
        // SAFETY: this option of prctl(2) takes a number and touches no memory.
        if unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong) } != 0 {
            return Err(io::Error::last_os_error());
        }
        // The parent may have ended before that.
        match std::os::unix::process::parent_id() == parent {
            true => Ok(()),
            false => Err(io::Error::from_raw_os_error(libc::ESRCH)),
        }
    };
    // SAFETY: between fork and exec it makes two system calls, and takes neither memory nor a lock.
    unsafe { command.pre_exec(ask) };
}

/// A broker prints its addresses when it serves, `http` last.
fn listen(id: i32, stdout: ChildStdout, events: &mpsc::Sender<Event>) {
    let mut addresses = Addresses::default();
    for line in BufReader::new(stdout).lines().map_while(Result::ok) {
        match line.split_once(' ') {
            Some(("native", address)) => address.clone_into(&mut addresses.native),
            Some(("kafka", address)) => address.clone_into(&mut addresses.kafka),
            Some(("http", address)) => {
                address.clone_into(&mut addresses.http);
                // Nobody listens once the command ends.
                drop(events.blocking_send(Event::Serves(id, addresses.clone())));
            }
            _ => {}
        }
    }
    drop(events.blocking_send(Event::Closed(id)));
}
