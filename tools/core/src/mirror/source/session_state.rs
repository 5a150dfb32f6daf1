//! What the broker knows of a fetch session (KIP-227), so that a request names only the changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use corelog_client::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use corelog_collections::DynSort;
use corelog_protocol::kafka::messages::FetchRequest;
use corelog_protocol::kafka::messages::fetch::{
    FetchPartition, FetchTopic, FetchableTopicResponse, ForgottenTopic,
};

use super::fetch::FetchPosition;

/// The session epoch of a request that names all partitions, and replaces the session.
const FULL: i32 = 0;

#[derive(Default)]
pub(super) struct SessionState {
    id: i32,
    epoch: i32,
    by_id: bool,
    partitions: BTreeMap<TopicPartition, Entry>,
    /// The partitions that were set or forgotten since the last response, as the broker has them.
    changed: BTreeMap<TopicPartition, Option<FetchPosition>>,
    /// The name of each topic id, and the number of its partitions.
    topics: HashMap<Option<TopicId>, (Arc<str>, usize)>,
    responses: u64,
}

struct Entry {
    position: FetchPosition,
    /// The number of responses when the position last changed.
    changed_at: u64,
}

impl SessionState {
    pub(super) fn set(&mut self, partition: &TopicPartition, position: FetchPosition) {
        if self
            .partitions
            .get(partition)
            .is_some_and(|it| it.position == position)
        {
            return;
        }
        self.forget(partition);
        let known = *self.changed.entry(partition.clone()).or_insert(None);
        if known.is_some_and(|it| it.topic_id != position.topic_id) {
            self.restart();
        }
        self.topics
            .entry(position.topic_id)
            .or_insert_with(|| (Arc::clone(&partition.topic), 0))
            .1 += 1;
        self.partitions.insert(
            partition.clone(),
            Entry {
                position,
                changed_at: self.responses,
            },
        );
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        let Some((partition, Entry { position, .. })) = self.partitions.remove_entry(partition)
        else {
            return;
        };
        self.changed.entry(partition).or_insert(Some(position));
        match self.topics.get_mut(&position.topic_id) {
            Some((_, count)) if *count > 1 => *count -= 1,
            _ => drop(self.topics.remove(&position.topic_id)),
        }
    }

    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn restart(&mut self) {
        self.epoch = FULL;
    }

    pub(super) fn is_incremental(&self) -> bool {
        self.epoch != FULL
    }

    pub(super) fn by_id(&self) -> bool {
        self.by_id
    }

    /// Returns whether the next request names topics by id. A session cannot mix ids and names.
    pub(super) fn choose_naming(&mut self, broker_takes_ids: bool) -> bool {
        let by_id = broker_takes_ids && !self.topics.contains_key(&None);
        if by_id != self.by_id {
            self.by_id = by_id;
            self.restart();
        }
        by_id
    }

    pub(super) fn request(&self) -> FetchRequest<'_> {
        let mut request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            ..Default::default()
        };
        let mut named = Vec::new();
        if self.epoch == FULL {
            // A broker that grants no session fills every response in the request's order. The
            // partitions that were served go last, so that none starves.
            named.extend(&self.partitions);
            named.dyn_sort_by_key(|it: &(&TopicPartition, &Entry)| it.1.changed_at);
        } else {
            for (partition, known) in &self.changed {
                match (self.partitions.get(partition), known) {
                    (Some(entry), _) => named.push((partition, entry)),
                    (None, Some(known)) => request.forgotten_topics_data.push(ForgottenTopic {
                        topic: &partition.topic,
                        topic_id: known.topic_id.unwrap_or_default(),
                        partitions: vec![partition.partition.get()],
                    }),
                    (None, None) => {}
                }
            }
        }
        for run in named.chunk_by(|a, b| {
            a.0.topic == b.0.topic && a.1.position.topic_id == b.1.position.topic_id
        }) {
            let partitions = run
                .iter()
                .map(|(partition, Entry { position, .. })| FetchPartition {
                    partition: partition.partition.get(),
                    current_leader_epoch: LeaderEpoch::to_sentinel(position.current_leader_epoch),
                    fetch_offset: position.offset.get(),
                    last_fetched_epoch: LeaderEpoch::to_sentinel(position.last_fetched_epoch),
                    partition_max_bytes: position.max_bytes,
                    ..Default::default()
                });
            let (first, entry) = run[0];
            request.topics.push(FetchTopic {
                topic: &first.topic,
                topic_id: entry.position.topic_id.unwrap_or_default(),
                partitions: partitions.collect(),
            });
        }
        request
    }

    /// The broker has accepted the request. `session_id` is 0 if it keeps no session.
    pub(super) fn acknowledge(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch = match session_id {
            0 => FULL,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
        self.changed.clear();
        self.responses += 1;
    }

    /// Names a partition of a response, if it is in the session.
    pub(super) fn resolve(
        &self,
        topic: &FetchableTopicResponse<'_>,
        index: i32,
    ) -> Option<TopicPartition> {
        let name = match self.by_id {
            true => Arc::clone(&self.topics.get(&Some(topic.topic_id))?.0),
            false => topic.topic.into(),
        };
        let partition = TopicPartition::new(name, PartitionIndex::from_sentinel(index)?);
        self.partitions
            .contains_key(&partition)
            .then_some(partition)
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::Offset;

    use super::*;

    fn partition(index: i32) -> TopicPartition {
        TopicPartition::new("orders", PartitionIndex::new(index))
    }

    fn at(offset: i64) -> FetchPosition {
        FetchPosition {
            topic_id: Some(TopicId::from_bytes([1; 16])),
            offset: Offset::new(offset),
            current_leader_epoch: None,
            last_fetched_epoch: None,
            max_bytes: 1,
        }
    }

    fn three_partitions(session_id: i32) -> SessionState {
        let mut state = SessionState::default();
        (0..3).for_each(|index| state.set(&partition(index), at(0)));
        assert!(state.choose_naming(true));
        state.acknowledge(session_id);
        state
    }

    /// The next request's epoch, named partitions and forgotten partitions.
    fn next(state: &SessionState) -> (i32, Vec<i32>, Vec<i32>) {
        let request = state.request();
        let named = request.topics.iter().flat_map(|it| &it.partitions);
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|it| &it.partitions);
        (
            request.session_epoch,
            named.map(|it| it.partition).collect(),
            forgotten.copied().collect(),
        )
    }

    #[test]
    fn a_request_in_a_session_names_only_the_changes() {
        let mut state = three_partitions(7);
        state.set(&partition(0), at(0));
        state.set(&partition(1), at(5));
        state.forget(&partition(2));
        state.set(&partition(3), at(0));
        state.forget(&partition(3));
        assert_eq!(next(&state), (1, vec![1], vec![2]));
        state.acknowledge(7);
        assert_eq!(next(&state), (2, vec![], vec![]));
    }

    #[test]
    fn without_a_session_the_served_partitions_go_last() {
        let mut state = three_partitions(0);
        state.set(&partition(0), at(5));
        assert_eq!(next(&state), (FULL, vec![1, 2, 0], vec![]));
    }

    #[test]
    fn a_recreated_topic_begins_a_new_session() {
        let mut state = three_partitions(7);
        (0..3).for_each(|index| state.forget(&partition(index)));
        let topic_id = Some(TopicId::from_bytes([2; 16]));
        state.set(&partition(0), FetchPosition { topic_id, ..at(0) });
        assert_eq!(next(&state), (FULL, vec![0], vec![]));
    }

    #[test]
    fn a_topic_without_an_id_makes_the_session_use_names() {
        let mut state = three_partitions(7);
        let old = TopicPartition::new("old", PartitionIndex::ZERO);
        state.set(
            &old,
            FetchPosition {
                topic_id: None,
                ..at(0)
            },
        );
        assert!(!state.choose_naming(true));
        assert_eq!(next(&state).0, FULL);
        state.forget(&old);
        assert!(state.choose_naming(true));
    }
}
