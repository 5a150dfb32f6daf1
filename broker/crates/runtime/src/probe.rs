//! Checks that the machine meets the broker's requirements.
//!
//! Used by `corelog doctor`, and at startup before the first executor, whose own errors suggest no
//! fix. Each finding has one sentence for the fact and one for the remedy.

#![expect(unsafe_code, reason = "limits are asked by system calls")]

pub(crate) mod file_system;

use std::fs;
use std::io;
use std::mem::MaybeUninit;
use std::path::Path;

use super::io_engine::{IoEngine, create_ring, explain_ring_error};

/// glommio refuses to start below this.
const MEMLOCK_MIN: u64 = 512 << 10;

/// Below this a broker with many partitions and connections runs out of descriptors.
const OPEN_FILES_MIN: u64 = 65_536;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Info,
    /// The broker runs, but slower, with lower limits, or on storage that may lose data.
    Warning,
    /// The broker cannot run.
    Blocker,
}

/// One fact about the machine, and what to do about it (empty when nothing is to be done).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub what: String,
    pub mend: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineReport {
    pub findings: Vec<Finding>,
}

impl MachineReport {
    pub fn blockers(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|finding| finding.severity == Severity::Blocker)
    }

    fn add(&mut self, severity: Severity, what: impl Into<String>, mend: impl Into<String>) {
        self.findings.push(Finding {
            severity,
            what: what.into(),
            mend: mend.into(),
        });
    }
}

/// Checks the kernel, the process's limits, and the file system of `data_dir`, which must exist.
pub fn probe_machine(data_dir: &Path) -> MachineReport {
    probe_machine_for(None, data_dir)
}

/// Like [`probe_machine`], for executors that may demand an engine.
pub fn probe_machine_for(engine: Option<IoEngine>, data_dir: &Path) -> MachineReport {
    let mut report = MachineReport::default();
    if let Ok(version) = fs::read_to_string("/proc/sys/kernel/osrelease") {
        report.add(
            Severity::Info,
            format!("The kernel is Linux {}.", version.trim()),
            "",
        );
    }
    // A seccomp filter may kill the process that only tries io_uring.
    if engine == Some(IoEngine::Epoll) {
        report.add(
            Severity::Info,
            "The broker uses epoll, as io.engine demands.",
            "",
        );
    } else {
        probe_ring(&mut report, engine.is_none() && !cfg!(feature = "glommio"));
    }
    if cfg!(feature = "glommio") {
        probe_locked_memory(&mut report);
    }
    probe_open_files(&mut report);
    probe_file_size(&mut report);
    file_system::probe(&mut report, data_dir);
    report
}

fn probe_ring(report: &mut MachineReport, may_fall_back: bool) {
    match create_ring(8).map_err(|error| explain_ring_error(&error)) {
        Ok(_) => report.add(
            Severity::Info,
            "io_uring has every operation the broker needs.",
            "",
        ),
        Err((cause, remedy)) if may_fall_back => report.add(
            Severity::Warning,
            format!("{cause} The broker falls back to epoll, which is as durable but makes more system calls."),
            remedy,
        ),
        Err((cause, remedy)) => report.add(Severity::Blocker, cause, remedy),
    }
}

fn probe_locked_memory(report: &mut MachineReport) {
    match limit(libc::RLIMIT_MEMLOCK) {
        Ok((soft, _)) if soft < MEMLOCK_MIN => report.add(
            Severity::Blocker,
            format!("The memlock limit is {soft} bytes; executors need {MEMLOCK_MIN}."),
            "Raise it: `ulimit -l unlimited`, or LimitMEMLOCK=infinity in the unit.",
        ),
        Ok((soft, _)) if soft != libc::RLIM_INFINITY => report.add(
            Severity::Warning,
            format!("The memlock limit is {soft} bytes; buffers beyond it are not registered."),
            "Raise it for a little more speed: `ulimit -l unlimited`, or LimitMEMLOCK=infinity.",
        ),
        Ok(_) => {}
        Err(error) => report.add(
            Severity::Warning,
            format!("The memlock limit is unknown: {error}."),
            "",
        ),
    }
}

fn probe_open_files(report: &mut MachineReport) {
    match limit(libc::RLIMIT_NOFILE) {
        Ok((_, hard)) if hard < OPEN_FILES_MIN => report.add(
            Severity::Warning,
            format!(
                "This process may open {hard} files; many partitions or connections need more."
            ),
            format!("Raise the hard limit to {OPEN_FILES_MIN}: `ulimit -Hn`, or LimitNOFILE."),
        ),
        Ok((_, hard)) => {
            report.add(
                Severity::Info,
                format!("This process may open {hard} files."),
                "",
            );
        }
        Err(error) => report.add(
            Severity::Warning,
            format!("The limit of open files is unknown: {error}."),
            "",
        ),
    }
}

fn probe_file_size(report: &mut MachineReport) {
    if let Ok((soft, _)) = limit(libc::RLIMIT_FSIZE)
        && soft != libc::RLIM_INFINITY
    {
        report.add(
            Severity::Warning,
            format!("A file may have {soft} bytes; a write to a larger journal or segment fails."),
            "Lift the limit: `ulimit -f unlimited`, or LimitFSIZE=infinity in the unit.",
        );
    }
}

/// The C libraries disagree on the type of `RLIMIT_NOFILE` and its like.
#[cfg(target_env = "gnu")]
type Resource = libc::__rlimit_resource_t;
#[cfg(not(target_env = "gnu"))]
type Resource = libc::c_int;

fn limit(resource: Resource) -> io::Result<(u64, u64)> {
    let mut limit = MaybeUninit::<libc::rlimit>::uninit();
    // SAFETY: `limit` is valid for writes.
    if unsafe { libc::getrlimit(resource, limit.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the call succeeded and filled it.
    let limit = unsafe { limit.assume_init() };
    Ok((limit.rlim_cur, limit.rlim_max))
}

/// Raises the soft `RLIMIT_NOFILE` to the hard limit, and returns it.
pub fn raise_open_files_limit() -> io::Result<u64> {
    let (soft, hard) = limit(libc::RLIMIT_NOFILE)?;
    if soft < hard {
        let raised = libc::rlimit {
            rlim_cur: hard,
            rlim_max: hard,
        };
        // SAFETY: the call reads `raised` and keeps no reference to it.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raised) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(hard)
}

/// Grows the kernel's table of this process's descriptors towards `limit`. Otherwise each doubling
/// blocks the shard that accepts or opens for an RCU grace period, 10 to 20 ms.
pub fn grow_descriptor_table(limit: u64) -> io::Result<()> {
    /// They take 512 KiB of kernel memory.
    const MAX_DESCRIPTORS: u64 = 1 << 16;
    let highest = limit.clamp(1, MAX_DESCRIPTORS) - 1;
    drop(rustix::io::fcntl_dupfd_cloexec(
        io::stderr(),
        highest as i32,
    )?);
    Ok(())
}

/// Disables transparent huge pages for this process, since partly used ones waste memory.
pub fn use_small_pages() -> io::Result<()> {
    let (disable, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: the call takes no pointers.
    let rejected =
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, disable, unused, unused, unused) } != 0;
    match rejected {
        true => Err(io::Error::last_os_error()),
        false => Ok(()),
    }
}

/// Descriptors that this process has open.
pub fn open_descriptors() -> io::Result<u64> {
    // Exclude the descriptor used for the listing.
    Ok((fs::read_dir("/proc/self/fd")?.count() as u64).saturating_sub(1))
}

#[cfg(test)]
mod tests;
