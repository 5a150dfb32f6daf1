//! Since when the machine has kept what was written.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crc32c::{crc32c, crc32c_append};
use rustix::fs::{AtFlags, CWD, StatxFlags, major, minor, statx};

/// `STATX_MNT_ID_UNIQUE`, since Linux 6.8: a mount's number is never used again.
const UNIQUE_MOUNT: StatxFlags = StatxFlags::from_bits_retain(0x4000);

/// Another number for each start of the machine and each time that the file system of `folder` was
/// mounted: a copy of the disk that somebody put in its place may lack what was not flushed. `None` where
/// the kernel does not tell.
pub(super) fn since(folder: &Path) -> Option<u32> {
    let id = fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let id = id.trim_ascii();
    let mounted = file_system(folder).or_else(|| mount(folder))?;
    (!id.is_empty()).then(|| crc32c_append(crc32c(id), &mounted.to_le_bytes()))
}

/// The number of the kernel's folder about the file system, which is made anew when a disk is mounted, and not
/// when a container or a service gets a view of its own.
fn file_system(folder: &Path) -> Option<u64> {
    let device = name_of(fs::metadata(folder).ok()?.dev())?;
    let mut folders = ["ext4", "xfs"].iter().map(|name| {
        let about = Path::new("/sys/fs").join(name).join(&device);
        Some(fs::metadata(about).ok()?.ino())
    });
    folders.find_map(|found| found)
}

/// What the kernel calls a block device, such as `vda1`.
pub(super) fn name_of(device: u64) -> Option<OsString> {
    let link = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    Some(fs::read_link(link).ok()?.file_name()?.to_owned())
}

fn mount(folder: &Path) -> Option<u64> {
    let found = statx(CWD, folder, AtFlags::empty(), UNIQUE_MOUNT).ok()?;
    (found.stx_mask & UNIQUE_MOUNT.bits() != 0).then_some(found.stx_mnt_id)
}
