//! Standalone consumers, and their final read once nobody writes any more.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_client::{ClientConfig, Consumer, Offset, SeekTo, TopicPartition};

use crate::faults::FaultKind;
use crate::run::Run;
use crate::waiting::{Deadline, ensure_not_interrupted};

/// How long the final read may make no progress, and how long a transaction may stay open before it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A consumer of these partitions from these offsets. It resets no offset, so that truncation below
/// its position is an error.
pub(crate) async fn consumer_at(
    config: ClientConfig,
    places: impl IntoIterator<Item = (TopicPartition, u64)>,
) -> Result<Consumer> {
    let (partitions, offsets): (Vec<_>, Vec<_>) = places.into_iter().unzip();
    let consumer = Consumer::new(&config.set("auto.offset.reset", "none")).await;
    let mut consumer = consumer.context("cannot start a reader")?;
    consumer.assign(&partitions).await?;
    for (partition, offset) in partitions.iter().zip(offsets) {
        let at = SeekTo::Offset(Offset::new(offset.try_into()?));
        consumer.seek(partition, at).await?;
    }
    Ok(consumer)
}

/// The end offsets at the consumer's isolation level, in the order of `partitions`.
pub(crate) async fn ends(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<Vec<usize>> {
    let ends = consumer.end_offsets(partitions).await;
    let ends = ends.context("the leaders do not tell their ends")?;
    let end = |partition| usize::try_from(ends.get(partition)?.get()).ok();
    let ends: Option<_> = partitions.iter().map(end).collect();
    ends.context("a leader does not tell its end")
}

/// Tells a consumer how long to poll.
pub(crate) struct FinalRead {
    /// The partitions that are not read yet, with their end offsets.
    left: Vec<(TopicPartition, usize)>,
    /// The consumer's positions in those, and when they last changed.
    positions: Vec<usize>,
    moved: Instant,
}

impl FinalRead {
    pub(crate) fn up_to(partitions: Vec<TopicPartition>, ends: Vec<usize>) -> Self {
        Self {
            left: partitions.into_iter().zip(ends).collect(),
            positions: Vec::new(),
            moved: Instant::now(),
        }
    }

    /// For a `read_committed` consumer. First waits until `partitions` have no open transaction.
    pub(crate) async fn of_committed<W>(
        run: &Run<W>,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<Self> {
        let uncommitted = consumer_at(run.config(), []).await?;
        let deadline = Deadline::after(TIMEOUT);
        let (stable, all) = loop {
            let stable = ends(consumer, partitions).await?;
            let all = ends(&uncommitted, partitions).await?;
            if stable == all || !deadline.pause().await? {
                break (stable, all);
            }
        };
        for ((partition, stable), end) in partitions.iter().zip(stable).zip(all) {
            if stable != end {
                let what = || format!("{partition} is stable up to {stable} and ends at {end}");
                run.fault(FaultKind::Hanging, what);
            }
        }
        let assigned = consumer.assignment();
        let stable = ends(consumer, &assigned).await?;
        Ok(Self::up_to(assigned, stable))
    }

    /// Fails if the consumer is stuck.
    pub(crate) fn goes_on(&mut self, consumer: &Consumer) -> Result<bool> {
        ensure_not_interrupted()?;
        let position = |partition: &_| {
            let position = consumer.position(partition).ok().flatten();
            position.map_or(0, crate::position)
        };
        self.left.retain(|(it, end)| position(it) < *end);
        let positions = Vec::from_iter(self.left.iter().map(|(it, _)| position(it)));
        if positions != self.positions {
            (self.positions, self.moved) = (positions, Instant::now());
        }
        let Some((partition, end)) = self.left.first() else {
            return Ok(false);
        };
        ensure!(
            self.moved.elapsed() < TIMEOUT,
            "a reader of {partition} is stuck at offset {}, before the end offset {end}",
            position(partition)
        );
        Ok(true)
    }
}
