//! Time that a disk spent on cache flushes, from the kernel's block statistics.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The flush counter of the disk that holds a directory.
pub struct DiskFlushes {
    counters: PathBuf,
}

impl DiskFlushes {
    /// `None` if the directory is on no disk, or on one whose flushes the kernel does not count.
    pub fn beneath(dir: &Path) -> Option<Self> {
        let device = fs::metadata(dir).ok()?.dev();
        let (major, minor) = (libc::major(device), libc::minor(device));
        let device = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
        // Flushes are counted for whole disks only; a partition lies in the directory of its disk.
        let counters = match device.join("partition").exists() {
            true => device.join("../stat"),
            false => device.join("stat"),
        };
        let disk = Self { counters };
        disk.so_far().is_some().then_some(disk)
    }

    /// Total duration of completed flushes since boot.
    pub fn so_far(&self) -> Option<Duration> {
        parse(&fs::read_to_string(&self.counters).ok()?)
    }
}

/// The last of the 17 counters, which came with Linux 5.5 (Documentation/block/stat.rst).
fn parse(counters: &str) -> Option<Duration> {
    let millis = counters.split_whitespace().nth(16)?.parse().ok()?;
    Some(Duration::from_millis(millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_flushes_is_the_last_counter() {
        let counters = " 25 1 4 78 36 20 8 44 0 18 42 4 56 73 69 8166 7137\n";
        assert_eq!(parse(counters), Some(Duration::from_millis(7_137)));
        // Older kernels count no flushes.
        assert_eq!(parse("25 1 4 78 36 20 8 44 0 18 42"), None);
    }
}
