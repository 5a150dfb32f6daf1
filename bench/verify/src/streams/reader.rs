//! Reads the output topics at `read_committed`.

use std::time::Instant;

use anyhow::{Context, Result};
use corelog_client::{Consumer, ConsumerRecord};

use super::application::OUTPUTS;
use super::model::{Results, Row};
use super::{PROGRESS_TIMEOUT, Run};
use crate::CHECK_INTERVAL;
use crate::cluster::Cluster;
use crate::reading::{FinalRead, consumer_at};
use crate::waiting::ensure_not_interrupted;

pub(super) struct Reader {
    consumer: Consumer,
    pub(super) results: Results,
}

impl Reader {
    pub(super) async fn new(run: &Run) -> Result<Self> {
        let config = run.config().set("isolation.level", "read_committed");
        let all = OUTPUTS.map(|topic| run.partitions(topic)).concat();
        Ok(Self {
            consumer: consumer_at(config, all.into_iter().map(|it| (it, 0))).await?,
            results: Results::default(),
        })
    }

    pub(super) async fn read_while(&mut self, goes_on: impl Fn() -> bool) -> Result<()> {
        while goes_on() {
            self.poll().await?;
        }
        Ok(())
    }

    /// Also returns when no more results come. The model then reports the missing ones.
    pub(super) async fn read_until(&mut self, is_done: impl Fn(&Results) -> bool) -> Result<()> {
        let mut moved = Instant::now();
        while !is_done(&self.results) && moved.elapsed() < PROGRESS_TIMEOUT {
            let before = self.results.len();
            self.poll().await?;
            if self.results.len() > before {
                moved = Instant::now();
            }
        }
        Ok(())
    }

    /// When nobody writes any more. No topic may keep an open transaction, including changelogs and
    /// the group's offsets.
    pub(super) async fn read_to_the_end(&mut self, run: &Run, cluster: &Cluster) -> Result<()> {
        let partitions = cluster.all_partitions().await?;
        let mut read = FinalRead::of_committed(run, &self.consumer, &partitions).await?;
        while read.goes_on(&self.consumer)? {
            self.poll().await?;
        }
        Ok(())
    }

    async fn poll(&mut self) -> Result<()> {
        ensure_not_interrupted()?;
        let records = match self.consumer.poll(CHECK_INTERVAL).await {
            Ok(records) => records,
            Err(error) if error.is_retriable() => return Ok(()),
            Err(error) => return Err(error).context("the reader failed"),
        };
        for record in &records {
            let (topic, row) =
                decode(record).with_context(|| format!("{record:?} is no result"))?;
            self.results.add(topic, row);
        }
        Ok(())
    }
}

fn decode(record: &ConsumerRecord) -> Option<(&'static str, Row)> {
    let topic = OUTPUTS.into_iter().find(|it| **it == *record.topic)?;
    let key = u64::from_be_bytes(record.key.as_deref()?.try_into().ok()?);
    let (first, second) = serde_json::from_slice(record.value.as_deref()?).ok()?;
    Some((topic, [key, first, second]))
}
