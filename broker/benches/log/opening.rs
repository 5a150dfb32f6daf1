//! Startup time with many partitions and much data, without journal replay.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use corelog_broker::log::LogConfig;
use corelog_broker::runtime::{launch_shard, now, sleep};

use crate::fixture::{dirty, open, temp_dir};
use crate::shard_options;

/// The arguments with which this program calls itself, so that its memory is that of one
/// measurement alone.
pub(crate) const OPEN: &str = "open-again";
pub(crate) const APPEND: &str = "append-again";

const PARTITIONS: i32 = 10_000;
const BYTES_EACH: u64 = 10_000_000;

pub(crate) fn run() -> anyhow::Result<String> {
    let folder = temp_dir()?;
    let root = folder.path().to_owned();
    let create = root.clone();
    launch_shard(shard_options(), move || create_all(create))?.join()??;
    // Before the files become sparse: an append allocates the holes of its segment.
    let appended = in_child(APPEND, &root)?;
    for partition in 0..PARTITIONS {
        // Leave unused preallocated space, as a crash does.
        let name = format!("data/topic-{partition}/{:020}.log", 0);
        let path = root.join(name);
        let file = OpenOptions::new().write(true).open(&path);
        let file = file.with_context(|| format!("open {}", path.display()))?;
        file.set_len(BYTES_EACH)?;
    }
    Ok(format!("opening: {}; {appended}", in_child(OPEN, &root)?))
}

fn in_child(name: &str, root: &Path) -> anyhow::Result<String> {
    let this = std::env::current_exe()?;
    let output = Command::new(this).arg(name).arg(root).output()?;
    anyhow::ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

async fn create_all(root: PathBuf) -> anyhow::Result<()> {
    let fixture = open(root, PARTITIONS, LogConfig::default()).await?;
    dirty(&fixture.logs).await?;
    fixture.shard.close().await?;
    Ok(())
}

/// Runs the measurement that `name` stands for, in the child process.
pub(crate) fn measure(name: &str, root: PathBuf) -> anyhow::Result<()> {
    let report = match name {
        OPEN => launch_shard(shard_options(), move || time_opening(root))?,
        _ => launch_shard(shard_options(), move || memory_after_appends(root))?,
    };
    println!("{}", report.join()??);
    Ok(())
}

async fn time_opening(root: PathBuf) -> anyhow::Result<String> {
    let start = now();
    let _logs = open(root, PARTITIONS, LogConfig::default()).await?;
    Ok(format!(
        "{PARTITIONS} partitions with {} GB in {:.2} s, {} MiB resident",
        PARTITIONS as u64 * BYTES_EACH / 1_000_000_000,
        (now() - start).as_secs_f64(),
        resident_mebibytes()?,
    ))
}

async fn memory_after_appends(root: PathBuf) -> anyhow::Result<String> {
    let fixture = open(root, PARTITIONS, LogConfig::default()).await?;
    dirty(&fixture.logs).await?;
    fixture.shard.checkpoint_now().await?;
    sleep(Duration::from_millis(100)).await;
    let used = resident_mebibytes()?;
    let open_files = fixture.shard.stats().open_files;
    fixture.shard.close().await?;
    Ok(format!(
        "{used} MiB after a record to each and a checkpoint, {open_files} files open"
    ))
}

fn resident_mebibytes() -> anyhow::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.and_then(|line| line.split_whitespace().next());
    let kibibytes: u64 = kibibytes
        .context("no VmRSS in /proc/self/status")?
        .parse()?;
    Ok(kibibytes >> 10)
}
