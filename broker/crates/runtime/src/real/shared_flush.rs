//! Determines when an fsync of one file also makes writes to another durable.
//!
//! A device cache flush covers all writes that completed before it began (the kernel's
//! `writeback_cache_control`). On ext4, `fdatasync` always issues a flush that begins after the
//! call. That suffices for a direct write that changed no metadata.
//!
//! XFS flushes in the same way but is excluded, because `cp` may reflink a file at any time. The
//! next write then goes to new blocks, whose mapping only the file's own fsync persists. ext4 with
//! `fast_commit` is excluded too, because an fsync may join a commit whose flush has already begun.

use std::fs;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags, fstatfs, makedev, statx};

use super::super::fs::Device;
use super::boot::name_of;

/// From `linux/fs.h` and `linux/fiemap.h`.
const FS_IOC_FIEMAP: u32 = 0xC020_660B;
const FIEMAP_EXTENT_LAST: u32 = 1;
const EXTENTS_AT_ONCE: usize = 32;
const _: () = assert!(
    std::mem::offset_of!(Fiemap, extents) == 32,
    "the layout of `struct fiemap`"
);
const _: () = assert!(
    size_of::<Extent>() == 56,
    "the layout of `struct fiemap_extent`"
);

/// The device whose entire cache an fsync of this file flushes, if that is guaranteed and the file
/// really uses direct I/O.
pub(super) fn device_flushed_by(file: BorrowedFd<'_>) -> Option<Device> {
    let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    // With `data=journal`, ext4 accepts `O_DIRECT` and writes through the page cache.
    let is_direct =
        found.stx_mask & StatxFlags::DIOALIGN.bits() != 0 && found.stx_dio_offset_align > 0;
    let is_ext4 = fstatfs(file).ok()?.f_type == libc::EXT4_SUPER_MAGIC;
    (is_direct && is_ext4).then(|| Device(makedev(found.stx_dev_major, found.stx_dev_minor)))
}

/// Whether ext4 on this device has never attempted a fast commit. With the feature enabled,
/// startup's own fsyncs would have.
pub(super) fn has_no_fast_commits(device: Device) -> bool {
    let counts =
        name_of(device.0).map(|name| Path::new("/proc/fs/ext4").join(name).join("fc_info"));
    let counts = counts.and_then(|path| fs::read_to_string(path).ok());
    counts.is_some_and(|counts| counts.contains("\n0 commits\n0 ineligible\n"))
}

/// Whether the first `len` bytes have no holes or unwritten extents. Restoring a backup can leave
/// those in place of zeros.
#[expect(unsafe_code, reason = "only an ioctl tells")]
pub(super) fn is_written_in_place(file: BorrowedFd<'_>, len: u64) -> bool {
    let mut end = 0;
    while end < len {
        let mut map = Fiemap {
            start: end,
            length: len - end,
            extent_count: EXTENTS_AT_ONCE as u32,
            ..Fiemap::default()
        };
        // SAFETY: `map` has the layout of `struct fiemap`, followed by `extent_count` extents.
        let response = unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &mut map) };
        if response != 0 || map.found == 0 {
            return false;
        }
        for extent in map.extents.iter().take(map.found as usize) {
            if extent.start > end || extent.flags & !FIEMAP_EXTENT_LAST != 0 {
                return false;
            }
            end = extent.start + extent.length;
        }
    }
    true
}

#[repr(C)]
#[derive(Default)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    found: u32,
    extent_count: u32,
    reserved: u32,
    extents: [Extent; EXTENTS_AT_ONCE],
}

#[repr(C)]
#[derive(Default)]
struct Extent {
    start: u64,
    on_device: u64,
    length: u64,
    reserved: [u64; 2],
    flags: u32,
    padding: [u32; 3],
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::os::fd::AsFd;
    use std::os::unix::fs::FileExt;

    use rustix::fs::{FallocateFlags, fallocate};

    use super::*;

    #[test]
    fn blocks_that_were_never_written_are_not_written_in_place() {
        const HALF: usize = 1 << 20;
        const LEN: u64 = 2 * HALF as u64;
        // Next to the test binary, because the temporary directory may be a tmpfs.
        let program = std::env::current_exe().unwrap();
        let file = tempfile::tempfile_in(program.parent().unwrap()).unwrap();
        let write = |position| {
            file.write_all_at(&vec![0; HALF], position).unwrap();
            file.sync_all().unwrap();
        };
        write(HALF as u64);
        assert!(!is_written_in_place(file.as_fd(), LEN), "a hole");
        if device_flushed_by(file.as_fd()).is_some() {
            fallocate(&file, FallocateFlags::empty(), 0, LEN).unwrap();
            assert!(!is_written_in_place(file.as_fd(), LEN), "set aside");
            write(0);
            assert!(is_written_in_place(file.as_fd(), LEN));
        }
    }
}
