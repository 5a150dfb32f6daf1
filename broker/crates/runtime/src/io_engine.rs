//! Whether this process may use io_uring, and if not, why.

use std::{fs, io};

use io_uring::{IoUring, Probe};

use super::backend::{self, Backend};
use super::engine;

const SECCOMP_REMEDY: &str = "Allow io_uring_setup, io_uring_enter and io_uring_register in the \
    container's seccomp profile, as Corelog's tools/packaging/seccomp.json does: \
    `--security-opt seccomp=FILE` with Docker, `security_opt` in a compose file, `seccompProfile` \
    in a pod's securityContext.";

/// The kernel interface through which an executor does I/O.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IoEngine {
    IoUring,
    /// With threads for file operations.
    Epoll,
}

impl IoEngine {
    /// Of this thread's executor; `None` in a simulation.
    pub fn current() -> Option<Self> {
        matches!(backend::current(), Some(Backend::Real)).then(engine::io_engine)
    }
}

/// Creates a ring with the flags that the executor needs. A kernel that knows them has all of its
/// operations.
pub(crate) fn create_ring(entries: u32) -> io::Result<IoUring> {
    let mut builder = IoUring::builder();
    if cfg!(feature = "glommio") {
        // glommio creates an IOPOLL ring on every executor, even if the device cannot be polled.
        builder.setup_iopoll();
    } else {
        builder.setup_single_issuer().setup_defer_taskrun();
    }
    let ring = builder.setup_submit_all().build(entries)?;
    // A seccomp filter may allow only some of the three system calls.
    ring.submitter().register_probe(&mut Probe::new())?;
    ring.submit()?;
    Ok(ring)
}

/// The cause and the remedy for an error of [`create_ring`], as sentences.
pub(crate) fn explain_ring_error(error: &io::Error) -> (String, String) {
    let setting = fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default();
    explain_setup_error(error, setting.trim())
}

/// `setting` is `kernel.io_uring_disabled`, or empty if the kernel lacks it.
fn explain_setup_error(error: &io::Error, setting: &str) -> (String, String) {
    match (error.raw_os_error(), setting) {
        (_, "2") => (
            "io_uring is switched off: sysctl kernel.io_uring_disabled is 2.".to_owned(),
            "Run `sysctl kernel.io_uring_disabled=0` and keep it in /etc/sysctl.d.".to_owned(),
        ),
        (Some(libc::EPERM), "1") => (
            "io_uring is allowed to a group only: sysctl kernel.io_uring_disabled is 1.".to_owned(),
            "Run `sysctl kernel.io_uring_disabled=0`, or add the broker's user to the group in \
             kernel.io_uring_group."
                .to_owned(),
        ),
        (Some(libc::EPERM | libc::EACCES), _) => (
            "io_uring is forbidden to this process, most likely by a container's seccomp filter."
                .to_owned(),
            SECCOMP_REMEDY.to_owned(),
        ),
        // Podman's and CRI-O's filters return this for a call that they do not list.
        (Some(libc::ENOSYS), _) => (
            "The kernel has no io_uring, or a container's seccomp filter hides it.".to_owned(),
            format!("Use a kernel of 6.1 or later with CONFIG_IO_URING. {SECCOMP_REMEDY}"),
        ),
        (Some(libc::ENOMEM), _) => (
            "There is no locked memory left for a ring.".to_owned(),
            "Raise the memlock limit: `ulimit -l unlimited`, `--ulimit memlock=-1` with Docker, or \
             LimitMEMLOCK=infinity in the unit of the broker or of Kubernetes' container runtime."
                .to_owned(),
        ),
        (Some(libc::EINVAL), _) => (
            "The kernel's io_uring is too old.".to_owned(),
            "Use a kernel of 6.1 or later.".to_owned(),
        ),
        _ => (
            format!("The kernel refuses an io_uring: {error}."),
            "Use a kernel of 6.1 or later without a filter on io_uring.".to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_ring_names_the_remedy() {
        let rejected =
            |code, setting| explain_setup_error(&io::Error::from_raw_os_error(code), setting).1;
        assert!(rejected(libc::EPERM, "2").contains("sysctl kernel.io_uring_disabled=0"));
        assert!(rejected(libc::EPERM, "1").contains("kernel.io_uring_group"));
        assert!(rejected(libc::EPERM, "0").contains("seccomp"));
        assert!(rejected(libc::ENOSYS, "").contains("6.1"));
        assert!(rejected(libc::ENOSYS, "0").contains("seccomp"));
        assert!(rejected(libc::EINVAL, "").contains("6.1"));
        assert!(rejected(libc::ENOMEM, "0").contains("memlock"));
    }
}
