//! The workload of `--verify` and `--verify --cluster`, apart from their consumers: producers send
//! numbered records to one topic, and the `history` compares them with the final log.

mod producers;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{ClientConfig, Consumer, ConsumerRecord};
use corelog_testbed::leftovers;
use corelog_testbed::security::client_config;

use crate::faults::FaultKind;
use crate::history::{History, Moment, RecordId, Stream};
use crate::reading::{self, FinalRead};
use crate::rig::Rig;
use crate::waiting::{Deadline, ensure_not_interrupted};
use crate::{join, lock, place};

/// How long consumers may take to catch up after the load stops.
pub(crate) const CATCHING_UP: Duration = Duration::from_secs(60);
/// Poll timeout, which bounds how long a consumer takes to stop.
pub(crate) const POLL: Duration = Duration::from_millis(100);

pub(crate) type Run = crate::run::Run<Records>;

pub(crate) struct Records {
    history: Mutex<History>,
    counts: Mutex<Counts>,
}

/// What the clients count for the report.
#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) load_time: Duration,
    /// Batches sent again.
    pub(crate) retries: u64,
    pub(crate) rebalances: u64,
    pub(crate) commits: u64,
    pub(crate) commits_refused: u64,
    pub(crate) end_offset_responses: u64,
    pub(crate) committed_offset_responses: u64,
    /// Errors returned to consumers, by their kind.
    pub(crate) errors: BTreeMap<String, u64>,
}

impl Run {
    /// Creates the topic with these settings.
    pub(crate) async fn start(
        rig: &Rig<'_>,
        history: History,
        configs: &[(&str, &str)],
    ) -> Result<Arc<Self>> {
        let records = Records {
            history: Mutex::new(history),
            counts: Mutex::default(),
        };
        let run = Self::new(rig, client_config(&rig.servers), records);
        run.create_topic(&run.plan.topic, configs).await?;
        if rig.cluster.is_none() {
            leftovers::add(&rig.servers, &run.plan.topic);
        }
        Ok(run)
    }

    /// Produces and disturbs for the run's duration, or until SIGUSR1. Returns the final end offsets.
    pub(crate) async fn load(self: &Arc<Self>, rig: &Rig<'_>) -> Result<Vec<usize>> {
        let (duration, began) = (self.plan.duration, Instant::now());
        let mut enough = rig.enough.lock().await;
        let progress = &rig.progress;
        progress.step("producing, consuming and disturbing", duration);
        let producing = producers::start(self).await?;
        let loading = async {
            tokio::select! {
                () = self.sleep_unless_over(duration) => {}
                _ = enough.recv() => {}
            }
            ensure_not_interrupted()
        };
        match &rig.cluster {
            Some(cluster) => cluster.disturb(self, loading).await?,
            None => loading.await?,
        }
        self.end_load();
        self.counts().load_time = began.elapsed();

        progress.step("catching up and reading all", duration / 10);
        if let Some(cluster) = &rig.cluster {
            cluster.wait_until_in_sync().await?;
        }
        join(producing).await?;
        ensure!(
            self.acknowledged.load(Ordering::Relaxed) > 0,
            "no record was acknowledged, so nothing was verified"
        );
        if let Some(cluster) = &rig.cluster {
            cluster.wait_until_tiered(&self.plan.topic).await?;
        }
        let consumer = self.reader(self.config()).await?;
        let deadline = Deadline::after(CATCHING_UP);
        loop {
            let ends = reading::ends(&consumer, &self.partitions(&self.plan.topic)).await?;
            let is_early = self.history().is_acknowledged_beyond(&ends);
            if !is_early || !deadline.pause().await? {
                return Ok(ends);
            }
        }
    }

    /// Reads the final log into the history, and returns the number of records.
    pub(crate) async fn read_log(&self, ends: &[usize]) -> Result<u64> {
        let (mut consumer, mut count) = (self.reader(self.config()).await?, 0);
        let mut read = FinalRead::up_to(self.partitions(&self.plan.topic), ends.to_vec());
        while read.goes_on(&consumer)? {
            let records = consumer.poll(POLL).await.context("cannot read the log")?;
            let mut history = self.history();
            for record in &records {
                history.find(place(record), self.id_in(record), record.leader_epoch);
                count += 1;
            }
        }
        Ok(count)
    }

    /// A standalone consumer at the beginning of the topic.
    pub(crate) async fn reader(&self, config: ClientConfig) -> Result<Consumer> {
        let partitions = self.partitions(&self.plan.topic).into_iter();
        reading::consumer_at(config, partitions.zip(std::iter::repeat(0))).await
    }

    /// `None` unless every byte of the record is right.
    pub(crate) fn id_in(&self, record: &ConsumerRecord) -> Option<RecordId> {
        let stamp = self.payloads.check(record.value.as_deref()?)?;
        let has_key = || record.key.as_deref() == Some(key_name(stamp.producer).as_bytes());
        let stream = match self.is_keyed() {
            true => has_key().then_some(Stream::Key(stamp.producer))?,
            false => Stream::Producer(stamp.producer),
        };
        let number = stamp.sequence.try_into().ok()?;
        Some(RecordId { stream, number })
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.workload.history)
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.workload.counts)
    }

    pub(crate) fn now(&self) -> Moment {
        self.epoch.elapsed().into()
    }

    /// Adds a fault to the history, with its time.
    pub(crate) fn fault_now(&self, kind: FaultKind, what: impl std::fmt::Display) {
        let what = || format!("at {}: {what}", self.now());
        self.history().faults().note(kind, what);
    }

    /// Whether records are numbered by their key, rather than by their producer as in a cluster.
    fn is_keyed(&self) -> bool {
        self.plan.cluster.is_none()
    }
}

fn key_name(key: u32) -> String {
    format!("key-{key}")
}
