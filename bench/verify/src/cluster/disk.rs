//! A loop-mounted file system per broker, which can be frozen or filled without affecting the host.
//!
//! The mounts are in a private namespace, so they disappear however the run ends.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::fs::{FallocateFlags, fallocate};

const BLOCK: u64 = 4096;

/// Thaws the file system when stdin closes, which includes this process dying. A broker blocked on
/// a frozen file system cannot be killed.
const FREEZE: &str = r#"fsfreeze --freeze "$1" && { echo; read -r _; fsfreeze --unfreeze "$1"; }"#;

/// Proof that this thread has a private mount namespace. Threads started earlier do not see its
/// mounts.
pub(crate) struct MountNamespace(());

impl MountNamespace {
    pub(super) fn enter() -> Result<Self> {
        #[expect(unsafe_code, reason = "the standard library lacks this call")]
        // SAFETY: unshare(2) touches no memory of ours, and with this flag no file descriptor.
        if unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0 {
            return Err(io::Error::last_os_error())
                .context("--stall-every and --fill-every mount file systems: run them as root");
        }
        run(Command::new("mount").args(["--make-rprivate", "/"]))?;
        Ok(Self(()))
    }
}

pub(super) struct Disk {
    folder: PathBuf,
}

/// The disk takes writes again when this is dropped.
pub(super) struct Stalled(Child);

impl Disk {
    /// Makes the directory, with a new ext4 in it.
    pub(super) fn mount(_: &MountNamespace, folder: &Path, bytes: u64) -> Result<Self> {
        let image = folder.with_extension("image");
        let made = File::create(&image).and_then(|file| file.set_len(bytes));
        made.and_then(|()| fs::create_dir(folder))
            .with_context(|| format!("cannot make {}", image.display()))?;
        run(Command::new("mkfs.ext4")
            .args(["-q", "-m", "0"])
            .arg(&image))?;
        run(Command::new("mount")
            .args(["-o", "loop"])
            .args([&image, folder]))?;
        let folder = folder.to_owned();
        Ok(Self { folder })
    }

    pub(super) async fn stall(&self) -> Result<Stalled> {
        self.ensure_mounted()?;
        let child = Command::new("sh")
            .args(["-c", FREEZE, "freeze"])
            .arg(&self.folder)
            // Ctrl-C must not end it before it has thawed.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut stalled = Stalled(child.context("cannot start sh")?);
        let mut said = BufReader::new(stalled.0.stdout.take().context("sh has no output")?);
        let frozen = tokio::task::spawn_blocking(move || said.read_line(&mut String::new()));
        ensure!(
            frozen.await?? > 0,
            "cannot freeze {}",
            self.folder.display()
        );
        Ok(stalled)
    }

    pub(super) fn fill(&self) -> Result<()> {
        self.ensure_mounted()?;
        let filler = File::create(self.filler()).context("cannot fill a disk")?;
        let (mut length, mut step) = (0, BLOCK << 16);
        while step >= BLOCK {
            match fallocate(&filler, FallocateFlags::empty(), length, step) {
                Ok(()) => length += step,
                Err(rustix::io::Errno::NOSPC) => step /= 2,
                Err(error) => return Err(error).context("cannot fill a disk"),
            }
        }
        Ok(())
    }

    pub(super) fn free_space(&self) -> Result<()> {
        fs::remove_file(self.filler()).context("cannot make room on a disk")
    }

    fn filler(&self) -> PathBuf {
        self.folder.join("filler")
    }

    /// Guards against freezing or filling the host's file system.
    fn ensure_mounted(&self) -> Result<()> {
        let device = |path: &Path| fs::metadata(path).map(|it| it.dev());
        let is_own = device(&self.folder)? != device(&self.folder.join(".."))?;
        ensure!(is_own, "{} is not mounted any more", self.folder.display());
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = run(Command::new("umount").arg("--lazy").arg(&self.folder)) {
            tracing::warn!("{error:#}");
        }
    }
}

impl Drop for Stalled {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output();
    let output = output.with_context(|| format!("cannot start {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}", said.trim());
    Ok(())
}
