//! Asks both clusters for the offsets of many partitions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_client::{Admin, BrokerId, Mirror, Offset, OffsetQuery, TopicId, TopicPartition};
use futures_util::future::{LocalBoxFuture, join_all};

use super::partitions_of;
use super::source::Source;
use super::source::metadata::{SourceMetadata, SourcePartition, SourceTopic};
use super::source::topics::OffsetSpec;

/// A silent broker delays the partitions of the others by this much.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Has an entry for each partition that was asked for.
pub type Offsets = HashMap<TopicPartition, Result<Offset, String>>;

/// The source's topics by name.
pub struct SourceTopics(pub HashMap<Arc<str>, SourceTopic>);

impl SourceTopics {
    pub fn new(metadata: SourceMetadata) -> Self {
        Self(
            metadata
                .topics
                .into_iter()
                .map(|it| (Arc::clone(&it.name), it))
                .collect(),
        )
    }

    pub(super) fn has_id(&self, name: &str, id: TopicId) -> bool {
        self.0.get(name).is_some_and(|it| it.has_id(id))
    }

    pub(super) fn partition(&self, partition: &TopicPartition) -> Option<&SourcePartition> {
        self.0
            .get(&partition.topic)?
            .partitions
            .get(partition.partition.get() as usize)
    }

    pub fn offsets<'a>(
        &self,
        source: &'a Source,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> LocalBoxFuture<'a, Offsets> {
        let mut offsets = Offsets::with_capacity(partitions.len());
        let mut by_leader: HashMap<BrokerId, Vec<TopicPartition>> = HashMap::new();
        for partition in partitions.iter().cloned() {
            match self.partition(&partition).and_then(|it| it.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push(partition),
                None => {
                    let error = match self.0.get(&partition.topic).and_then(|it| it.error) {
                        Some(code) => format!("the source does not describe the topic: {code}"),
                        None => "a partition has no leader at the source".to_owned(),
                    };
                    offsets.insert(partition, Err(error));
                }
            }
        }
        let asking = by_leader.into_iter().map(move |(leader, led)| async move {
            let listed = match tokio::time::timeout(
                LEADER_TIMEOUT,
                source.offsets(leader, &led, spec),
            )
            .await
            {
                Ok(Ok(listed)) => listed
                    .into_iter()
                    .map(|it| it.map_err(|it| it.to_string()))
                    .collect(),
                Ok(Err(error)) => vec![Err(error.to_string()); led.len()],
                Err(_) => {
                    vec![Err(format!("broker {leader} of the source does not answer")); led.len()]
                }
            };
            led.into_iter().zip(listed)
        });
        Box::pin(async move {
            offsets.extend(join_all(asking).await.into_iter().flatten());
            offsets
        })
    }
}

/// Where the copied and committed records of each partition end.
pub fn copied_ends<'a>(admin: &'a Admin, mirrors: &[Mirror]) -> LocalBoxFuture<'a, Offsets> {
    let (mut read_only, mut promoted) = (Vec::new(), Vec::new());
    for mirror in mirrors {
        match mirror.promoted_epoch {
            None => read_only.extend(partitions_of(mirror)),
            Some(_) => promoted.push(mirror.clone()),
        }
    }
    Box::pin(async move {
        let mut ends = own_offsets(admin, &read_only, OffsetQuery::Latest).await;
        for (partition, end) in admin.mirror_ends(&promoted).await {
            ends.insert(partition, end.map_err(|it| it.to_string()));
        }
        ends
    })
}

/// This cluster's log start offsets or high watermarks.
pub async fn own_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    query: OffsetQuery,
) -> Offsets {
    let queries = Vec::from_iter(partitions.iter().map(|it| (it.clone(), query)));
    let listed = admin.list_offsets_each(&queries).await.into_iter();
    let offsets = listed.map(|(partition, listed)| {
        let offset = listed.map(|it| it.map(|it| it.offset).unwrap_or_default());
        (partition, offset.map_err(|it| it.to_string()))
    });
    offsets.collect()
}

/// The offsets of all of a mirror's partitions, by index.
pub fn of_mirror(offsets: &Offsets, mirror: &Mirror) -> Result<Vec<Offset>, String> {
    partitions_of(mirror)
        .map(|it| offsets[&it].clone())
        .collect()
}
