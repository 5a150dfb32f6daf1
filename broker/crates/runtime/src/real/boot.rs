//! Detects reboots and remounts, after which unsynced writes may be missing.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crc32c::{crc32c, crc32c_append};
use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

/// `STATX_MNT_ID_UNIQUE` (Linux 6.8): a mount id that is never reused.
const UNIQUE_MOUNT: StatxFlags = StatxFlags::from_bits_retain(0x4000);

/// An id that changes on every reboot and on every mount of the directory's file system. Mounts
/// matter because a disk swapped for its snapshot may lack unsynced writes. `None` if the kernel
/// does not provide one.
pub(super) fn since(dir: &Path) -> Option<u32> {
    let id = fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let id = id.trim_ascii();
    let mounted = file_system(dir).or_else(|| mount(dir))?;
    (!id.is_empty()).then(|| crc32c_append(crc32c(id), &mounted.to_le_bytes()))
}

/// The inode of the file system's sysfs directory. It changes when the disk is mounted, but not
/// when a container or service gets its own mount namespace.
fn file_system(dir: &Path) -> Option<u64> {
    let device = name_of(fs::metadata(dir).ok()?.dev())?;
    let mut dirs = ["ext4", "xfs"].iter().map(|name| {
        let about = Path::new("/sys/fs").join(name).join(&device);
        Some(fs::metadata(about).ok()?.ino())
    });
    dirs.find_map(|found| found)
}

/// The kernel's name for a block device, such as `vda1`.
pub(super) fn name_of(device: u64) -> Option<OsString> {
    let link = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    Some(fs::read_link(link).ok()?.file_name()?.to_owned())
}

fn mount(dir: &Path) -> Option<u64> {
    let found = statx(CWD, dir, AtFlags::empty(), UNIQUE_MOUNT).ok()?;
    (found.stx_mask & UNIQUE_MOUNT.bits() != 0).then_some(found.stx_mnt_id)
}
