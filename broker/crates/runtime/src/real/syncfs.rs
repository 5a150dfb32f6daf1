//! Decides where one syncfs(2) may replace the fsyncs of many files, and calls it.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

use rustix::io::Errno;

use super::dirty_pages::{DirtyPages, dirty_bytes};
use super::file_system_syncs::FILE_SYSTEM_SYNCS;
use crate::time::real_now;

/// The statfs(2) magic numbers of ext4, XFS and btrfs. Other file systems, such as FUSE, may ignore
/// syncfs(2) and report success.
const FILE_SYSTEMS: [i64; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
/// In earlier versions of Linux, syncfs(2) reports success although writes have failed.
const REPORTS_ERRORS_SINCE: (u32, u32) = (5, 8);
/// Writing this much for other programs is taken to cost as much as the fsync of one file.
const DIRTY_BYTES_PER_FILE: u64 = 128 << 10;
/// Fewer files get parallel fsyncs instead.
pub(super) const SYNCFS_FILES_MIN: usize = 32;

static KERNEL_REPORTS_ERRORS: LazyLock<bool> = LazyLock::new(|| {
    fs::read_to_string("/proc/sys/kernel/osrelease").is_ok_and(|it| reports_errors(&it))
});

/// Reads the kernel's version now. Later, no file descriptor may be left for that.
pub(super) fn read_kernel_version() {
    LazyLock::force(&KERNEL_REPORTS_ERRORS);
}

/// Calls syncfs(2) on the files' file system. Returns `false` if that would not cover them all,
/// would hide errors, or would be slow.
pub(super) fn sync_file_system(paths: &[PathBuf]) -> io::Result<bool> {
    // Errors can be ignored here: the per-file fsyncs will report them.
    let mut devices = paths.iter().map(|it| Some(fs::metadata(it).ok()?.dev()));
    let Some(device) = devices.next().flatten() else {
        return Ok(false);
    };
    match devices.all(|it| it == Some(device)) {
        true => sync_file_system_of(&paths[0], paths.len() as u64 * DIRTY_BYTES_PER_FILE),
        false => Ok(false),
    }
}

/// Like [`sync_file_system`], for a caller that would rather wait for `tolerated_bytes` of dirty
/// pages than fsync its files.
pub(super) fn sync_file_system_of(path: &Path, tolerated_bytes: u64) -> io::Result<bool> {
    let Ok(Some((file, metadata))) = open_if_suitable(path, tolerated_bytes) else {
        return Ok(false);
    };
    let sync = || {
        let began = real_now();
        match rustix::fs::syncfs(&file) {
            // The error is another program's, since our files' space was reserved before writing.
            Err(Errno::NOSPC | Errno::DQUOT) => return Ok(false),
            synced => synced?,
        }
        let dirty = dirty_bytes().unwrap_or(0);
        DirtyPages::lock().synced(dirty, began, real_now());
        // Flush the device cache. XFS skips that if it had no metadata to write, and ext4 without a
        // journal writes metadata after its flush.
        file.sync_data()?;
        Ok(true)
    };
    // The fsync of a directory may flush nothing, so other threads' files must not depend on it.
    match metadata.is_file() {
        true => FILE_SYSTEM_SYNCS.share(metadata.dev(), sync),
        false => sync(),
    }
}

/// Opens the file, provided that syncfs(2) on it is reliable and is expected to be fast.
fn open_if_suitable(
    path: &Path,
    tolerated_bytes: u64,
) -> io::Result<Option<(fs::File, fs::Metadata)>> {
    let dirty = dirty_bytes()?;
    if !*KERNEL_REPORTS_ERRORS || !DirtyPages::lock().allow_sync(dirty, tolerated_bytes, real_now())
    {
        return Ok(None);
    }
    let file = fs::File::open(path)?;
    let metadata = file.metadata()?;
    let commits_everything = FILE_SYSTEMS.contains(&rustix::fs::fstatfs(&file)?.f_type);
    Ok(commits_everything.then_some((file, metadata)))
}

/// `release` is what `uname -r` prints.
fn reports_errors(release: &str) -> bool {
    let parts = release.split(|it: char| !it.is_ascii_digit());
    let mut numbers = parts.map_while(|it| it.parse::<u32>().ok());
    let version = numbers.next().zip(numbers.next());
    version.is_some_and(|it| it >= REPORTS_ERRORS_SINCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_trusted_from_linux_5_8_on() {
        for release in ["5.8.0\n", "5.8-rc1", "5.10.0-28-amd64", "6.1.0", "10.0.1"] {
            assert!(reports_errors(release), "{release}");
        }
        for release in [
            "5.7.19",
            "5.4.0-150-generic",
            "4.18.0-553.el8",
            "6",
            "v6.1",
            "",
        ] {
            assert!(!reports_errors(release), "{release}");
        }
    }
}
