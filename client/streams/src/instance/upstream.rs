//! Finds how far stream time may go behind repartition topics: to the time of the slowest task
//! upstream. Otherwise the records of a worker that was killed would all come late.
//!
//! Times are read from the committed offsets, and the ends of the logs after them. So a task that
//! has read up to those ends has all that was sent before those times.

use std::collections::HashMap;
use std::time::Duration;

use corelog_client::{Offset, OffsetQuery, Timestamp, TopicPartition};
use tokio::time::Instant;

use super::{CommittedOffsets, Instance};
use crate::error::{StreamsError, retrying};
use crate::task::TaskMetadata;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Observation {
    /// For each sub-topology.
    pub(crate) holds: Vec<Hold>,
    /// The high watermark of every source partition.
    pub(crate) ends: HashMap<TopicPartition, Offset>,
}

/// The lesser one holds more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hold {
    At(Timestamp),
    /// Every task upstream has processed its input, and got none for `source.idle.ms`.
    Idle,
}

pub(super) async fn observe(instance: &Instance) -> Result<(), StreamsError> {
    let subtopologies = instance.topology.subtopologies();
    let sources = || subtopologies.iter().flat_map(|it| &it.sources);
    if !sources().any(|it| it.holds_time) {
        return Ok(());
    }
    let partitions =
        Vec::from_iter(sources().flat_map(|it| instance.topics.by_id[it.topic].all_partitions()));
    let mut observer = Observer {
        instance,
        committed: CommittedOffsets::new(),
        ends: HashMap::new(),
        asked_at: Instant::now(),
    };
    loop {
        let group = instance.settings.application_id();
        observer.asked_at = Instant::now();
        observer.committed = retrying(|| instance.admin.group_offsets(group)).await?;
        let ends = retrying(|| instance.list_offsets(&partitions, OffsetQuery::Latest)).await?;
        for (partition, end) in &ends {
            if observer
                .ends
                .get(partition)
                .is_none_or(|(before, _)| before != end)
            {
                observer
                    .ends
                    .insert(partition.clone(), (*end, Instant::now()));
            }
        }
        let holds = (0..subtopologies.len())
            .map(|it| observer.hold_on(it))
            .collect();
        instance.upstream.send_replace(Observation { holds, ends });
        tokio::time::sleep(INTERVAL).await;
    }
}

struct Observer<'a> {
    instance: &'a Instance,
    committed: CommittedOffsets,
    /// Each log's end, and when that was first seen.
    ends: HashMap<TopicPartition, (Offset, Instant)>,
    asked_at: Instant,
}

impl Observer<'_> {
    fn hold_on(&self, subtopology: usize) -> Hold {
        let sources = self.instance.topology.subtopologies()[subtopology]
            .sources
            .iter();
        let writers = sources
            .filter(|it| it.holds_time)
            .flat_map(|it| &it.writers);
        writers
            .map(|it| self.hold_by(*it))
            .fold(Hold::Idle, Hold::min)
    }

    fn hold_by(&self, writer: usize) -> Hold {
        // A task may be idle only because one further upstream is down.
        let inherited = self.hold_on(writer);
        let holds = self.instance.tasks_of(writer).map(|task| {
            let sources = self.instance.sources_of(task);
            if sources.iter().all(|it| self.is_idle(it)) {
                return inherited;
            }
            let committed = self.committed.get(&sources[0]);
            let time = committed.and_then(|it| TaskMetadata::parse(&it.metadata)?.time);
            Hold::At(time.unwrap_or(Timestamp::NONE))
        });
        holds.fold(Hold::Idle, Hold::min)
    }

    fn is_idle(&self, partition: &TopicPartition) -> bool {
        let (end, since) = self.ends[partition];
        self.committed
            .get(partition)
            .is_some_and(|it| it.offset >= end)
            && self.asked_at.duration_since(since) >= self.instance.settings.source_idle
    }
}
