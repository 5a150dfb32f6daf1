//! Where the sync of one file makes writes to another durable.
//!
//! A device's flush covers all writes that ended before it began (the kernel's `writeback_cache_control`), and
//! on ext4 `fdatasync` always brings one that begins after the call. That is all a direct write needs if it
//! changed nothing but its bytes.
//!
//! XFS flushes the same way, and is left out: there `cp` may share a file's blocks with a copy at any time. The
//! next write then goes to new blocks, and only the file's own sync saves where they are. So is ext4 with
//! `fast_commit`, where a sync may join one that has begun its flush already.

use std::fs;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags, fstatfs, makedev, statx};

use super::super::fs::Device;
use super::boot::name_of;

/// As `linux/fs.h` and `linux/fiemap.h` have them.
const FS_IOC_FIEMAP: u32 = 0xC020_660B;
const FIEMAP_EXTENT_LAST: u32 = 1;
const EXTENTS_AT_ONCE: usize = 32;

/// The device whose whole cache a sync of this file flushes, where that is certain and writes go straight to it.
pub(super) fn device_flushed_by(file: BorrowedFd<'_>) -> Option<Device> {
    let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    // With `data=journal`, ext4 accepts `O_DIRECT` and writes through the page cache.
    let is_direct =
        found.stx_mask & StatxFlags::DIOALIGN.bits() != 0 && found.stx_dio_offset_align > 0;
    let is_ext4 = fstatfs(file).ok()?.f_type == libc::EXT4_SUPER_MAGIC;
    (is_direct && is_ext4).then(|| Device(makedev(found.stx_dev_major, found.stx_dev_minor)))
}

/// The ext4 on this device has never tried a fast commit. With that feature the start's own syncs were some.
pub(super) fn has_no_fast_commits(device: Device) -> bool {
    let counts =
        name_of(device.0).map(|name| Path::new("/proc/fs/ext4").join(name).join("fc_info"));
    let counts = counts.and_then(|path| fs::read_to_string(path).ok());
    counts.is_some_and(|counts| counts.contains("\n0 commits\n0 ineligible\n"))
}

/// Every block of the first `len` bytes was written before: none is a hole, or only set aside, as programs that
/// restore a backup leave those that are all zeros.
#[expect(unsafe_code, reason = "only an ioctl tells")]
pub(super) fn is_written_in_place(file: BorrowedFd<'_>, len: u64) -> bool {
    let mut end = 0;
    while end < len {
        let mut map = Map {
            start: end,
            length: len - end,
            room: EXTENTS_AT_ONCE as u32,
            ..Map::default()
        };
        // SAFETY: the map has the layout of `struct fiemap`, with as many extents behind it as it says.
        let answer = unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &mut map) };
        if answer != 0 || map.found == 0 {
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
struct Map {
    start: u64,
    length: u64,
    flags: u32,
    found: u32,
    room: u32,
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
        // Beside the test program: the folder for temporary files may be in memory.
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
