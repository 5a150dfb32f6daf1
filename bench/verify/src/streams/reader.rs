//! Reads the output topics at `read_committed`.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use corelog_client::{
    Admin, ClientConfig, Consumer, ConsumerRecord, PartitionIndex, TopicPartition,
};

use super::PROGRESS_TIMEOUT;
use super::application::OUTPUTS;
use super::model::{Results, Row};
use crate::faults::{FaultKind, Faults};
use crate::{CHECK_INTERVAL, ensure_not_interrupted};

pub(super) struct Reader {
    consumer: Consumer,
    pub(super) results: Results,
}

impl Reader {
    pub(super) async fn new(config: &ClientConfig, partitions: i32) -> Result<Self> {
        let config = config
            .clone()
            .set("isolation.level", "read_committed")
            .set("auto.offset.reset", "earliest");
        let mut consumer = Consumer::new(&config)
            .await
            .context("cannot start the reader")?;
        let all = (0..partitions).flat_map(|index| {
            OUTPUTS.map(|topic| TopicPartition::new(topic, PartitionIndex::new(index)))
        });
        consumer.assign(&Vec::from_iter(all)).await?;
        Ok(Self {
            consumer,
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

    /// When nobody writes any more.
    pub(super) async fn read_to_the_end(
        &mut self,
        config: &ClientConfig,
        faults: &mut Faults,
    ) -> Result<()> {
        self.wait_for_transactions(config, faults).await?;
        let began = Instant::now();
        for (partition, end) in self
            .consumer
            .end_offsets(&self.consumer.assignment())
            .await?
        {
            while self.consumer.position(&partition)? < Some(end) {
                ensure!(
                    began.elapsed() < PROGRESS_TIMEOUT,
                    "the reader of {partition} does not reach offset {end}"
                );
                self.poll().await?;
            }
        }
        Ok(())
    }

    /// Waits until no topic has an open transaction, including changelogs and the group's offsets.
    async fn wait_for_transactions(
        &self,
        config: &ClientConfig,
        faults: &mut Faults,
    ) -> Result<()> {
        let (admin, uncommitted) = (Admin::new(config).await?, Consumer::new(config).await?);
        let topics = admin.list_topics().await?;
        let names: Vec<&str> = topics.iter().map(|it| it.name.as_str()).collect();
        let mut open = Vec::new();
        for (name, listed) in names.iter().zip(admin.list_partitions(&names).await?) {
            open.extend(
                listed?
                    .iter()
                    .map(|it| TopicPartition::new(*name, it.partition)),
            );
        }
        let began = Instant::now();
        while !open.is_empty() && began.elapsed() < PROGRESS_TIMEOUT {
            ensure_not_interrupted()?;
            let stable = self.consumer.end_offsets(&open).await?;
            let ends = uncommitted.end_offsets(&open).await?;
            open.retain(|partition| stable.get(partition) != ends.get(partition));
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        for partition in open {
            faults.note(FaultKind::Hanging, || format!("in {partition}"));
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
