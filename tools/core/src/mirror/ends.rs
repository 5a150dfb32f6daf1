//! Compares where the logs of the two clusters end. It asks both, and no copier.

use std::collections::HashMap;

use anyhow::Context;
use corelog_client::{
    Admin, ErrorCode, Mirror, Offset, OffsetQuery, PartitionIndex, TopicPartition,
};
use futures_util::future::LocalBoxFuture;

use super::offsets::{Offsets, SourceTopics, copied_ends, own_offsets};
use super::problem::{Problem, Stop};
use super::source::metadata::SourceTopic;
use super::source::topics::OffsetSpec;
use super::source::{Source, SourceError};
use super::state_topic::read_at_source;
use super::{Millis, now, partitions_of};

pub struct Ends {
    /// No offset of the source is older.
    pub at: Millis,
    pub source_topics: SourceTopics,
    /// In the order of the mirrors.
    pub topics: Vec<TopicEnds>,
}

pub enum TopicEnds {
    /// The source's partitions. There are none if the source of a promoted topic was deleted.
    Known(Vec<PartitionEnds>),
    Unknown(String),
    /// The source's topic is not the one that the mirror copies.
    Unrelated(Problem),
}

pub struct PartitionEnds {
    pub partition: TopicPartition,
    /// Where this cluster's copy of the source's records ends.
    pub copied: Offset,
    /// The source's log start offset, last stable offset, high watermark and log end offset.
    pub start: Offset,
    pub stable: Offset,
    pub end: Offset,
    pub written: Offset,
    /// The offsets that this cluster lacks. A read-only mirror will skip those that the source has deleted.
    pub lag: u64,
}

/// What the source's topic is to a promoted topic.
#[derive(Clone, Copy, PartialEq)]
pub enum Relation {
    Origin,
    /// It was made a mirror of the promoted topic, and may have been promoted in turn.
    Successor,
    /// It has only the same name.
    Recreated,
}

impl Relation {
    pub fn of(mirror: &Mirror, source: &SourceTopic) -> Self {
        // A mirror's leader epochs are far above those of its source.
        match mirror.promoted_epoch {
            Some(promoted) if source.highest_epoch() > promoted => Self::Successor,
            _ if source.has_id(mirror.source_topic_id) => Self::Origin,
            _ => Self::Recreated,
        }
    }
}

/// `promoted_ends` has the stored ends of promoted topics, by name. The brokers are asked for the others.
pub fn compare<'a>(
    source: &'a Source,
    admin: &'a Admin,
    mirrors: &'a [Mirror],
    promoted_ends: &'a HashMap<String, Vec<Offset>>,
) -> LocalBoxFuture<'a, anyhow::Result<Ends>> {
    Box::pin(async move {
        let (at, names) = (
            now(),
            Vec::from_iter(mirrors.iter().map(|it| it.name.as_str())),
        );
        let metadata = source.metadata(Some(&names)).await;
        let source_topics = SourceTopics::new(metadata.context("cannot read the source")?);
        let (mut partitions, mut successors, mut asked) = (Vec::new(), Vec::new(), Vec::new());
        let mut copied = Offsets::new();
        for mirror in mirrors {
            let topic = source_topics.0.get(mirror.name.as_str());
            let topic = topic.ok_or(SourceError::Invalid("too few topics"))?;
            partitions.extend(source_partitions(topic));
            match (Relation::of(mirror, topic), promoted_ends.get(&mirror.name)) {
                (Relation::Origin, None) => asked.push(mirror.clone()),
                (Relation::Origin, Some(ends)) => {
                    copied.extend(partitions_of(mirror).zip(ends.iter().copied().map(Ok)))
                }
                (Relation::Successor, _) => successors.push(mirror),
                (Relation::Recreated, _) => {}
            }
        }
        // The cluster that follows is asked first, so an intact leader is never behind it.
        copied.extend(copied_ends(admin, &asked).await);
        let mut listed = Vec::new();
        for spec in [
            OffsetSpec::Earliest,
            OffsetSpec::LastStable,
            OffsetSpec::Latest,
            OffsetSpec::LogEnd,
        ] {
            listed.push(source_topics.offsets(source, &partitions, spec).await);
        }
        if !successors.is_empty() {
            copied.extend(
                agreed_with_successors(source, admin, &successors, &source_topics, &listed[2])
                    .await,
            );
        }
        let topics = mirrors.iter().map(|mirror| {
            let topic = &source_topics.0[mirror.name.as_str()];
            TopicEnds::new(mirror, source.cluster_id(), topic, &copied, &listed)
        });
        let topics = topics.collect();
        Ok(Ends {
            at,
            source_topics,
            topics,
        })
    })
}

/// A successor has only this cluster's records, up to where it was promoted in turn.
async fn agreed_with_successors(
    source: &Source,
    admin: &Admin,
    mirrors: &[&Mirror],
    topics: &SourceTopics,
    source_ends: &Offsets,
) -> Offsets {
    let partitions = Vec::from_iter(mirrors.iter().flat_map(|it| partitions_of(it)));
    let mut ends = own_offsets(admin, &partitions, OffsetQuery::Latest).await;
    let state = read_at_source(source).await;
    for (partition, end) in &mut ends {
        let id = topics.0[&partition.topic].id.unwrap_or_default();
        let Ok(own) = *end else { continue };
        *end = match &state {
            Ok(state) => {
                let promotion = state
                    .as_ref()
                    .and_then(|it| it.mirrors.get(&id)?.promotion.as_ref());
                let promoted =
                    promotion.and_then(|it| it.ends.get(partition.partition.get() as usize));
                Ok(promoted.map_or(own, |it| own.min(*it)))
            }
            Err(_) if matches!(source_ends.get(partition), Some(Ok(theirs)) if *theirs > own) => {
                Ok(own)
            }
            Err(error) => Err(format!("{error:#}")),
        };
    }
    ends
}

fn source_partitions(topic: &SourceTopic) -> impl Iterator<Item = TopicPartition> {
    let indexes = (0..topic.partitions.len() as i32).map(PartitionIndex::new);
    indexes.map(|it| TopicPartition::new(topic.name.clone(), it))
}

impl TopicEnds {
    fn new(
        mirror: &Mirror,
        cluster_id: &str,
        topic: &SourceTopic,
        copied: &Offsets,
        listed: &[Offsets],
    ) -> Self {
        let (is_read_only, relation) =
            (mirror.promoted_epoch.is_none(), Relation::of(mirror, topic));
        let problem = match mirror.source_cluster_id == cluster_id {
            _ if mirror.is_being_reversed() => Some(Problem::being_reversed()),
            true => Problem::of_source_topic(mirror, topic).filter(|_| is_read_only),
            false => Some(Problem::other_cluster(
                &mirror.source_cluster_id,
                cluster_id,
            )),
        };
        match (problem, topic.error) {
            (Some(problem), _) => return Self::Unrelated(problem),
            (_, Some(ErrorCode::UnknownTopicOrPartition)) => return Self::Known(Vec::new()),
            (_, Some(code)) => {
                return Self::Unknown(format!("the source does not describe the topic: {code}"));
            }
            _ if is_read_only && topic.partitions.len() < mirror.partitions as usize => {
                return Self::Unknown(
                    "it has fewer partitions at the source; add them there".to_owned(),
                );
            }
            _ => {}
        }
        let partitions = source_partitions(topic).map(|partition| {
            let of = |offsets: &Offsets| {
                let offset = offsets.get(&partition).cloned().unwrap_or(Ok(Offset::ZERO));
                offset.map_err(|it| format!("partition {}: {it}", partition.partition))
            };
            let (copied, start, end, written) = (
                of(copied)?,
                of(&listed[0])?,
                of(&listed[2])?,
                of(&listed[3])?,
            );
            if copied > end && relation == Relation::Origin {
                // The end may also be a deposed leader's.
                return Err(Stop::Diverged(end).problem(partition.partition).to_string());
            }
            let skips = is_read_only || relation == Relation::Recreated;
            let lag =
                end.max(written)
                    .distance_from(if skips { copied.max(start) } else { copied });
            let (stable, lag) = (of(&listed[1])?, lag.max(0).unsigned_abs());
            Ok(PartitionEnds {
                partition,
                copied,
                start,
                stable,
                end,
                written,
                lag,
            })
        });
        partitions
            .collect::<Result<_, _>>()
            .map_or_else(Self::Unknown, Self::Known)
    }

    pub fn partitions(&self) -> &[PartitionEnds] {
        match self {
            Self::Known(partitions) => partitions,
            Self::Unknown(_) | Self::Unrelated(_) => &[],
        }
    }

    /// The offsets that the source has and this cluster lacks.
    pub fn lag(&self) -> Option<u64> {
        let lags = self.partitions().iter().map(|it| it.lag);
        matches!(self, Self::Known(_)).then(|| lags.fold(0, u64::saturating_add))
    }
}

impl PartitionEnds {
    /// Why the partition of a read-only mirror cannot be promoted without a loss.
    pub fn obstacle(&self) -> Option<String> {
        let Self {
            partition,
            copied,
            stable,
            end,
            written,
            ..
        } = self;
        if end < written {
            Some(format!(
                "{partition} has records from offset {end} on that the source has not replicated yet; check its followers"
            ))
        } else if stable < end {
            Some(format!(
                "a transaction is open at offset {stable} of {partition} at the source; let it end or time out"
            ))
        } else if copied < end {
            Some(format!(
                "{partition} is copied up to offset {copied} of {end}; `corelog mirror status` shows whether it advances"
            ))
        } else {
            None
        }
    }
}
