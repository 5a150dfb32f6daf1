//! `--tiered`: the S3 server, the settings that leave most records only there, and the evidence
//! that they were read from there.

use std::cell::Cell;
use std::path::{self, Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fmt, fs};

use anyhow::{Context, Result, ensure};
use corelog_embedded::broker_metrics::Samples;
use corelog_harness::S3Server;
use corelog_testbed::quantity::Thousands;
use rand::rngs::StdRng;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::VerifyPlan;
use crate::faults::{FaultKind, Faults};

/// How long the reader of old records reads before it goes to other offsets.
pub(crate) const SEEK_INTERVAL: Duration = Duration::from_secs(2);
/// How long local retention may take after the last upload: many of its checks.
const DELETING: Duration = Duration::from_secs(10);

/// Active segments are uploaded too, and the cache is as small as it can be.
const BROKER_SETTINGS: &str = "\
log.retention.check.interval.ms = 500
log.segment.delete.delay.ms = 0
remote.copy.max.lag.ms = 1500
remote.log.memory.bytes = \"16 MiB\"
";
/// Segments are small at any rate. Local retention is by size, so that the replicas keep some
/// batches to be compared.
const TOPIC_CONFIGS: [(&str, &str); 3] = [
    ("remote.storage.enable", "true"),
    ("segment.ms", "2000"),
    ("local.retention.bytes", "16384"),
];

pub(super) struct RemoteStore {
    server: S3Server,
    /// As they were before the final read.
    offsets: Cell<OffsetCounts>,
}

/// Sums over the partitions of the tiered topic.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct OffsetCounts {
    /// Records and transaction markers.
    offsets: u64,
    /// Those whose segments all replicas have deleted. The final read got them from the store.
    offsets_only_in_store: u64,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct TieredReport {
    #[serde(flatten)]
    counts: OffsetCounts,
    /// By each broker since its last start.
    downloaded_bytes: u64,
}

/// What the workload's topic needs besides its own settings. Nothing without `--tiered`.
pub(crate) fn tiered_topic_configs(plan: &VerifyPlan) -> &[(&str, &str)] {
    if plan.is_tiered() {
        &TOPIC_CONFIGS
    } else {
        &[]
    }
}

/// The absolute path of SeaweedFS's program.
pub(super) fn find_weed(given: Option<&Path>) -> Result<PathBuf> {
    let found = match given {
        Some(file) => {
            ensure!(file.is_file(), "--weed {}: no such file", file.display());
            file.to_owned()
        }
        None => env::split_paths(&env::var_os("PATH").unwrap_or_default())
            .map(|dir| dir.join("weed"))
            .find(|file| file.is_file())
            .context(
                "--tiered needs SeaweedFS, and `weed` is not on PATH: install it (conda-forge has \
                 it as `seaweedfs`), or name it with --weed FILE",
            )?,
    };
    Ok(path::absolute(found)?)
}

impl RemoteStore {
    /// Blocks until the server stores objects.
    pub(super) fn start(weed: &Path, folder: &Path) -> Result<Self> {
        let server = S3Server::start_in(weed, &path::absolute(folder)?);
        let what = || format!("cannot start {} as an S3 server", weed.display());
        Ok(Self {
            server: server.with_context(what)?,
            offsets: Cell::default(),
        })
    }

    /// Lines for each broker's configuration file. With keys given, a broker looks for no others.
    pub(super) fn settings(&self) -> String {
        let S3Server {
            endpoint,
            bucket,
            access_key_id,
            secret_access_key,
            ..
        } = &self.server;
        format!(
            "{BROKER_SETTINGS}remote.log.storage.url = \"s3://{bucket}/verify\"\n\
             remote.log.storage.options = \"endpoint={endpoint},allow_http=true,region=us-east-1,\
             access_key_id={access_key_id},secret_access_key={secret_access_key}\"\n"
        )
    }

    pub(super) fn ensure_alive(&self) -> Result<()> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.server.pid));
        let is_alive = stat.is_ok_and(|it| !it.contains(") Z "));
        ensure!(is_alive, "the S3 server has ended by itself");
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        self.ensure_alive()?;
        let pid = Pid::from_raw(self.server.pid.try_into()?).context("the S3 server's pid")?;
        kill_process(pid, signal).context("cannot send the S3 server a signal")
    }
}

impl Cluster {
    pub(super) async fn pause_store(&self, random: &mut StdRng) -> Result<()> {
        let store = self.store.as_ref().context("no store")?;
        store.signal(Signal::STOP)?;
        self.last(random, "pause of the store").await;
        store.signal(Signal::CONT)
    }

    /// Call between the load and the final read. Waits until all of `topic` is uploaded, and for a
    /// while until most of it has left the disks. Does nothing without `--tiered`.
    pub(crate) async fn wait_until_tiered(&self, topic: &str) -> Result<()> {
        let Some(store) = &self.store else {
            return Ok(());
        };
        let mut uploaded_at = None;
        let what = format!("all of {topic} is in the store");
        self.wait_until(&what, async || {
            let Some(counts) = self.counts_if_uploaded(topic).await else {
                return false;
            };
            store.offsets.set(counts);
            2 * counts.offsets_only_in_store > counts.offsets
                || uploaded_at.get_or_insert_with(Instant::now).elapsed() > DELETING
        })
        .await
    }

    /// `None` while records await their upload, or a replica is behind or does not answer.
    async fn counts_if_uploaded(&self, topic: &str) -> Option<OffsetCounts> {
        let remote = self.admin.describe_remote_logs(&[topic]).await.ok()?;
        let local = self
            .admin
            .describe_replica_logs(Some(&[topic]))
            .await
            .ok()?;
        let ranges = &remote.topics.first()?.partitions;
        let mut counts = OffsetCounts::default();
        for partition in &local.topics.first()?.partitions {
            let logs = || partition.logs.iter();
            let local_start = logs().map(|it| it.log_start_offset).min()?;
            let end = logs().map(|it| it.log_end_offset).max()?;
            let range = ranges.iter().find(|it| it.index == partition.index)?;
            let at_the_end = logs().filter(|it| it.log_end_offset == end).count();
            if range.end_offset < end || at_the_end < partition.replicas.len() {
                return None;
            }
            counts.offsets += u64::try_from(end.get()).ok()?;
            counts.offsets_only_in_store += u64::try_from(local_start.get()).ok()?;
        }
        Some(counts)
    }

    /// Call after the final read, while the brokers run.
    pub(super) async fn report_tiering(&self, faults: &mut Faults) -> Result<Option<TieredReport>> {
        let Some(store) = &self.store else {
            return Ok(None);
        };
        let mut report = TieredReport {
            counts: store.offsets.get(),
            downloaded_bytes: 0,
        };
        for node in &self.nodes {
            let http = node.lock().await.http();
            let samples = spawn_blocking(move || Samples::fetch(http)).await??;
            report.downloaded_bytes += samples.sum("corelog_remote_fetch_bytes_total") as u64;
        }
        report.check(faults);
        Ok(Some(report))
    }
}

impl TieredReport {
    fn check(&self, faults: &mut Faults) {
        for (count, what) in [
            (
                self.counts.offsets_only_in_store,
                "no segment was deleted on all replicas: raise --rate or --duration",
            ),
            (self.downloaded_bytes, "nothing was read from the store"),
        ] {
            if count == 0 {
                faults.note(FaultKind::NotTested, || what.to_owned());
            }
        }
    }
}

impl fmt::Display for TieredReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} of {} offsets only in the store at the final read; {} bytes downloaded since the \
             brokers' last starts",
            Thousands(self.counts.offsets_only_in_store),
            Thousands(self.counts.offsets),
            Thousands(self.downloaded_bytes)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_deleted_no_segment_or_downloaded_nothing_fails() {
        for (offsets_only_in_store, downloaded_bytes, is_good) in
            [(5, 100, true), (0, 100, false), (5, 0, false)]
        {
            let counts = OffsetCounts {
                offsets: 9,
                offsets_only_in_store,
            };
            let mut faults = Faults::default();
            TieredReport {
                counts,
                downloaded_bytes,
            }
            .check(&mut faults);
            assert_eq!(faults.is_empty(), is_good);
        }
    }
}
