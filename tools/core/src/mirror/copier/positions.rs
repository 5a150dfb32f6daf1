//! Resumes suspended partitions: finds their leaders at the source, and both clusters' offsets.

use std::collections::HashMap;
use std::time::Duration;

use corelog_client::{
    AdminError, ErrorCode, MirrorAppend, MirrorAppended, Offset, ProducerDescription,
    TopicPartition,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use super::Copier;
use super::partition::{Fault, Log, target_fault};
use super::topic::Topic;
use crate::mirror::offsets::{Offsets, SourceTopics};
use crate::mirror::problem::Stop;
use crate::mirror::records::{self, Compared, FirstDifference};
use crate::mirror::source::topics::OffsetSpec;
use crate::mirror::state::State;
use crate::output;

/// Partitions that fail at about the same time share a round of requests.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// Rounds overlap, so that a silent broker delays only the partitions of one round.
const MAX_ROUNDS: usize = 4;

/// What the source has answered, and what that made the copier ask the target.
struct SourceLogs {
    topics: SourceTopics,
    starts: Offsets,
    ends: Offsets,
    /// The producers of each mirror that ends below its source's start.
    overtaken: HashMap<TopicPartition, Result<Vec<ProducerDescription>, AdminError>>,
    /// Of the last records, where the source itself does not reveal that they differ.
    compared: HashMap<TopicPartition, FirstDifference>,
}

pub(super) async fn run(copier: &Copier<'_>) {
    let mut rounds = FuturesUnordered::new();
    loop {
        let (now, mut due, mut has_waiting) = (Instant::now(), Vec::new(), false);
        for (name, topic, it) in copier.topics.borrow().partitions() {
            if it.leader.is_none() && !it.is_resuming.get() {
                has_waiting = true;
                if rounds.len() < MAX_ROUNDS && it.retry_at.is_none_or(|time| time <= now) {
                    it.is_resuming.set(true);
                    due.push(MirrorAppend::new(name, topic.mirror.id, it.mirror.end));
                }
            }
        }
        if !due.is_empty() {
            rounds.push(resume(copier, due));
        }
        tokio::select! {
            Some(()) = rounds.next() => {}
            () = sleep(ROUND_INTERVAL), if has_waiting => {}
            () = copier.positions_due.notified(), if !has_waiting => {}
        }
    }
}

async fn resume(copier: &Copier<'_>, probes: Vec<MirrorAppend>) {
    let mirrors = copier.admin.mirror_append(&probes).await;
    let logs = async {
        // Whoever appended up to those ends had stored the batches' epochs before.
        copier.state.refresh().await?;
        let partitions = Vec::from_iter(probes.iter().map(|it| it.partition.clone()));
        let mut names = Vec::from_iter(partitions.iter().map(|it| &*it.topic));
        names.dedup();
        let topics = copier.source_topics(Some(&names)).await?;
        let (starts, ends) = tokio::join!(
            topics.offsets(&copier.source, &partitions, OffsetSpec::Earliest),
            topics.offsets(&copier.source, &partitions, OffsetSpec::Latest),
        );
        let overtaken = partitions.iter().zip(&mirrors).filter(|(name, mirror)| {
            has_end(mirror)
                && mirror.end_offset > Offset::ZERO
                && matches!(starts[*name], Ok(start) if start > mirror.end_offset)
        });
        let overtaken = Vec::from_iter(overtaken.map(|it| it.0.clone()));
        let overtaken = match overtaken.is_empty() {
            true => HashMap::new(),
            false => Box::pin(copier.admin.describe_producers(&overtaken)).await?,
        };
        let doubted = partitions
            .iter()
            .zip(&mirrors)
            .filter(|it| has_end(it.1))
            .filter_map(|(name, mirror)| {
                let known = copier.topics.borrow();
                let topic = known.by_name.get(&name.topic)?;
                let id = topic.mirror.source_topic_id;
                let is_doubted = topics.has_id(&name.topic, id)
                    && (id.is_zero() || copier.source.hides_divergence());
                let (start, end) = (starts[name].clone().ok()?, ends[name].clone().ok()?);
                let compared = Compared::new(
                    name.clone(),
                    start.max(mirror.log_start_offset)..end.min(mirror.end_offset),
                    topic.delete_retention.is_some(),
                );
                is_doubted.then(|| compared.last_few())
            });
        let doubted = Vec::from_iter(doubted);
        let compared = records::compare(&copier.source, &topics, &copier.admin, &doubted).await;
        Ok(SourceLogs {
            compared: doubted
                .into_iter()
                .map(|it| it.partition)
                .zip(compared)
                .collect(),
            topics,
            starts,
            ends,
            overtaken,
        })
    };
    let logs = logs.await.map_err(|it| output::chain(&it));

    let (mut topics, state) = (copier.topics.borrow_mut(), copier.state.get());
    for (probe, mirror) in probes.iter().zip(&mirrors) {
        if let Some(topic) = topics.get(&probe.partition, probe.topic_id)
            && topic.partition(&probe.partition).is_resuming.take()
        {
            let logs = logs.as_ref().map_err(|it| Fault::from(it.clone()));
            if let Err(fault) =
                logs.and_then(|it| it.resume(topic, &probe.partition, mirror, &state))
            {
                copier.fail(topic, &probe.partition, fault);
            }
        }
    }
    copier.partitions_changed();
}

fn has_end(probed: &MirrorAppended) -> bool {
    matches!(probed.error, ErrorCode::None | ErrorCode::OffsetOutOfRange)
}

impl SourceLogs {
    fn resume(
        &self,
        topic: &mut Topic,
        name: &TopicPartition,
        probed: &MirrorAppended,
        state: &State,
    ) -> Result<(), Fault> {
        if !has_end(probed) {
            return Err(target_fault(probed));
        }
        let mirror = Log {
            start: probed.log_start_offset,
            end: probed.end_offset,
        };
        let source = Log {
            start: self.starts[name].clone()?,
            end: self.ends[name].clone()?,
        };
        if !self
            .topics
            .has_id(&name.topic, topic.mirror.source_topic_id)
        {
            return Err("the topic has another id at the source".to_owned().into());
        }
        if let Some(compared) = self.compared.get(name)
            && let Some(offset) = compared.as_ref().map_err(output::chain)?
        {
            return Err(Fault::Stop(Stop::Diverged(*offset)));
        }
        let id = topic.mirror.id;
        let partition = topic.partition(name);
        partition.locate(mirror, source)?;
        if let Some(producers) = self.overtaken.get(name) {
            let producers = producers.as_ref().map_err(ToString::to_string)?;
            let open = producers.iter().filter(|it| it.open_since.is_some());
            partition.search_markers(open.map(|it| (it.producer_id, it.producer_epoch)).collect());
        }
        partition.leader = self
            .topics
            .partition(name)
            .and_then(|it| Some((it.leader?, it.leader_epoch)));
        let stored = [
            state.report(id).map(|it| it.caught_up_at),
            state
                .epoch_below(id, name.partition, mirror.end)
                .map(|it| it.caught_up_at),
        ];
        partition.caught_up_at = stored
            .into_iter()
            .flatten()
            .fold(partition.caught_up_at, Ord::max);
        let has_common_batch = partition.overlaps_source() && !partition.is_empty();
        // Another copier may have pruned the epoch of this end, but only after storing a later one.
        topic.is_unverified |= has_common_batch
            && !self.compared.contains_key(name)
            && state.epoch_below(id, name.partition, Offset::MAX).is_none();
        Ok(())
    }
}
