//! Resumes suspended partitions: finds their leaders at the source, and both clusters' offsets.

use std::time::Duration;

use corelog_client::{ErrorCode, MirrorAppend, MirrorAppended, TopicPartition};
use tokio::time::{Instant, sleep};

use super::Copier;
use super::partition::{Fault, Log, target_fault};
use super::topic::Topic;
use crate::mirror::offsets::{Offsets, SourceTopics};
use crate::mirror::source::topics::OffsetSpec;
use crate::mirror::state::State;
use crate::output;

/// Partitions that fail at about the same time share a round of requests.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);

/// What the source has answered.
struct SourceLogs {
    topics: SourceTopics,
    starts: Offsets,
    ends: Offsets,
}

pub(super) async fn run(copier: &Copier<'_>) {
    loop {
        let (now, mut due, mut has_suspended) = (Instant::now(), Vec::new(), false);
        for (name, topic, it) in copier
            .topics
            .borrow()
            .partitions()
            .filter(|it| it.2.leader.is_none())
        {
            has_suspended = true;
            if it.retry_at.is_none_or(|time| time <= now) {
                due.push(MirrorAppend::new(name, topic.mirror.id, it.mirror.end));
            }
        }
        if !due.is_empty() {
            resume(copier, &due).await;
        }
        match has_suspended {
            true => sleep(ROUND_INTERVAL).await,
            false => copier.positions_due.notified().await,
        }
    }
}

async fn resume(copier: &Copier<'_>, probes: &[MirrorAppend]) {
    let mirrors = copier.admin.mirror_append(probes).await;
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
        Ok(SourceLogs {
            topics,
            starts,
            ends,
        })
    };
    let logs = logs.await.map_err(|it| output::chain(&it));

    let (mut topics, state) = (copier.topics.borrow_mut(), copier.state.get());
    for (probe, mirror) in probes.iter().zip(&mirrors) {
        if let Some(topic) = topics.copying(&probe.partition, probe.topic_id) {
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

impl SourceLogs {
    fn resume(
        &self,
        topic: &mut Topic,
        name: &TopicPartition,
        probed: &MirrorAppended,
        state: &State,
    ) -> Result<(), Fault> {
        if !matches!(probed.error, ErrorCode::None | ErrorCode::OffsetOutOfRange) {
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
        if self.topics.id(&name.topic) != Some(topic.mirror.source_topic_id) {
            return Err("the topic has another id at the source".to_owned().into());
        }
        let id = topic.mirror.id;
        let partition = topic.partition(name);
        partition.locate(mirror, source)?;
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
        Ok(())
    }
}
