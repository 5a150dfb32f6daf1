//! Reports the broker's state to systemd, by the protocol of sd_notify(3).
//!
//! `systemctl start`, a package upgrade and the boot all block until `READY=1`. It is sent when the
//! broker serves, however long recovery takes. The exception is a node that keeps waiting for other
//! nodes: whoever started it may start those only afterwards.

use std::cell::Cell;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use corelog_runtime::Progress;

/// How long a wait for other nodes delays `READY=1`. Joining a running cluster takes less, even
/// with the default `controller.quorum.restart.timeout.ms` for an absent voter.
const CLUSTER_WAIT_MAX: Duration = Duration::from_secs(30);
/// systemd drops a message of more than 4096 bytes, and a character has up to four.
const STATUS_CHARS_MAX: usize = 1000;
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Does nothing unless systemd asked for notifications.
pub(crate) struct Notifier {
    target: Option<(UnixDatagram, SocketAddr)>,
    /// How far into startup the current wait for other nodes was first seen.
    waiting_since: Cell<Option<Duration>>,
}

impl Notifier {
    /// `socket` is the value of `NOTIFY_SOCKET`.
    pub(crate) fn new(socket: Option<&OsStr>) -> Self {
        let target = socket.filter(|name| !name.is_empty()).and_then(|name| {
            open(name)
                .inspect_err(|error| tracing::warn!("cannot use NOTIFY_SOCKET={name:?}: {error}"))
                .ok()
        });
        Self {
            target,
            waiting_since: Cell::new(None),
        }
    }

    pub(crate) fn starting(&self, progress: &Progress, elapsed: Duration) {
        let since = self.waiting_since.get().unwrap_or(elapsed);
        let since = progress.is_waiting().then_some(since);
        self.waiting_since.set(since);
        let state = match since {
            Some(since) if elapsed >= since + CLUSTER_WAIT_MAX => "READY=1\n",
            _ => "",
        };
        self.send(state, &format!("starting: {progress}"));
    }

    pub(crate) fn serving(&self) {
        self.send("READY=1\n", "serving");
    }

    pub(crate) fn stopping(&self) {
        self.send("STOPPING=1\n", "stopping");
    }

    fn send(&self, state: &str, status: &str) {
        let Some((socket, address)) = &self.target else {
            return;
        };
        let status: String = status.chars().take(STATUS_CHARS_MAX).collect();
        // A line break would begin another assignment.
        let message = format!("{state}STATUS={}", status.replace(char::is_control, " "));
        if let Err(error) = socket.send_to_addr(message.as_bytes(), address) {
            tracing::warn!("cannot notify systemd at NOTIFY_SOCKET={address:?}: {error}");
        }
    }
}

fn open(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    Ok((socket, address))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A notifier, and a function that returns its next message.
    fn connected(test: &str) -> (Notifier, impl Fn() -> String) {
        let name = format!("@corelog-{test}-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name[1..]).unwrap();
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        socket.set_nonblocking(true).unwrap();
        let next = move || {
            let mut message = [0; 8192];
            let length = socket.recv(&mut message).unwrap();
            String::from_utf8(message[..length].to_vec()).unwrap()
        };
        (Notifier::new(Some(OsStr::new(&name))), next)
    }

    #[test]
    fn a_long_recovery_is_ready_only_when_the_broker_serves() {
        let ((notifier, next), progress) = (connected("recovery"), Progress::default());
        progress.wait("waiting for node 2".to_owned());
        notifier.starting(&progress, Duration::ZERO);
        next();
        progress.begin("reading the journals", 0);
        notifier.starting(&progress, HOUR);
        assert_eq!(next(), "STATUS=starting: reading the journals");
        notifier.serving();
        assert_eq!(next(), "READY=1\nSTATUS=serving");
        notifier.stopping();
        assert_eq!(next(), "STOPPING=1\nSTATUS=stopping");
    }

    #[test]
    fn a_lasting_wait_for_other_nodes_lets_systemd_go_on() {
        let ((notifier, next), progress) = (connected("wait"), Progress::default());
        progress.wait("waiting for node 2".to_owned());
        notifier.starting(&progress, HOUR);
        assert_eq!(next(), "STATUS=starting: waiting for node 2");
        notifier.starting(&progress, HOUR + CLUSTER_WAIT_MAX);
        assert_eq!(next(), "READY=1\nSTATUS=starting: waiting for node 2");
    }

    #[test]
    fn a_status_is_one_line_that_fits_a_message() {
        let ((notifier, next), progress) = (connected("status"), Progress::default());
        progress.wait(format!("a\nREADY=1\n{}", "🦀".repeat(2000)));
        notifier.starting(&progress, Duration::ZERO);
        let message = next();
        assert_eq!(message.lines().count(), 1);
        assert!(message.len() <= 4096);
    }
}
