//! A loop-mounted file system for one broker, which can fill up, become read-only or lose its
//! device without affecting the host.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::prerequisites::run_or_skip;

/// An ext4 file system on a loop device. Unmounted when dropped: brokers on it must have ended.
pub(crate) struct SmallDisk {
    folder: TempDir,
}

impl SmallDisk {
    /// Mounts a new file system of this many mebibytes. `None`, with a note, where this process may
    /// not mount; the simulated disk of `log::tests` then is all that fills up and fails.
    pub(crate) fn mount(mebibytes: u64) -> Option<Self> {
        let dir = TempDir::new().unwrap();
        Self::mount_image(dir, mebibytes, Path::new("image"))
    }

    /// As [`SmallDisk::mount`], with the device's blocks on another disk, which holds fewer: when
    /// that is full, this one's device fails.
    pub(crate) fn mount_on(thin: &SmallDisk, mebibytes: u64) -> Option<Self> {
        let image = thin.path().join("image");
        Self::mount_image(TempDir::new().unwrap(), mebibytes, &image)
    }

    fn mount_image(folder: TempDir, mebibytes: u64, image: &Path) -> Option<Self> {
        let image = folder.path().join(image);
        let disk = Self { folder };
        std::fs::create_dir(disk.path()).unwrap();
        File::create(&image)
            .unwrap()
            .set_len(mebibytes << 20)
            .unwrap();
        let mut format = Command::new("mkfs.ext4");
        run_or_skip(format.args(["-q", "-m", "0"]).arg(&image))?;
        let mut mount = Command::new("mount");
        mount.args(["-o", "loop,errors=remount-ro"]);
        run_or_skip(mount.args([&image, &disk.path()]))?;
        Some(disk)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join("disk")
    }

    fn filler(&self) -> PathBuf {
        self.path().join("filler")
    }

    /// Fills the disk, leaving `kibibytes` free.
    pub(crate) fn fill_but(&self, kibibytes: usize) {
        let mut filler = File::options()
            .create(true)
            .append(true)
            .open(self.filler())
            .unwrap();
        let mut piece = 1 << 20;
        while piece >= 512 {
            match filler.write_all(&vec![0xF1; piece]) {
                Ok(()) => {}
                Err(_full) => piece /= 2,
            }
        }
        let length = filler.metadata().unwrap().len();
        let kept = length.saturating_sub((kibibytes as u64) << 10);
        filler.set_len(kept).unwrap();
        // The fsync resolves delayed allocations.
        filler.sync_all().unwrap();
    }

    /// Frees the space taken by `fill_but`.
    pub(crate) fn free_space(&self) {
        std::fs::remove_file(self.filler()).unwrap();
        File::open(self.path()).unwrap().sync_all().unwrap();
    }

    /// Triggers a file system error, which remounts it read-only as a device failure would.
    pub(crate) fn make_read_only(&self) {
        let source = Command::new("findmnt")
            .args(["-no", "SOURCE"])
            .arg(self.path())
            .output()
            .unwrap();
        let source = String::from_utf8(source.stdout).unwrap();
        let device = source.trim().trim_start_matches("/dev/");
        let trigger = format!("/sys/fs/ext4/{device}/trigger_fs_error");
        std::fs::write(trigger, "a test of the broker").unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Nothing is mounted where mounting was rejected.
        drop(
            Command::new("umount")
                .args(["-q", "-l"])
                .arg(self.path())
                .output(),
        );
    }
}
