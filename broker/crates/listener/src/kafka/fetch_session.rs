//! Incremental fetch sessions (KIP-227).
//!
//! Each connection has at most one session, which ends with it. A client whose session is gone gets
//! FETCH_SESSION_ID_NOT_FOUND and starts a new one. So there is no session cache or eviction, only
//! a limit on partitions. A request reads only those that are not [idle](super::fetch_idle).

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::FetchRequest;
use corelog_protocol::kafka::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use corelog_protocol::{ErrorCode, IsolationLevel, TopicId};
use corelog_replica::partition::Partition;
use corelog_runtime::{Instant, Semaphore, now};
use corelog_shard::Reader;

use super::fetch_idle::IdleSet;

/// Larger fetches get no session.
const PARTITIONS_MAX: usize = 64 * 1024;

/// How many of a session's last partitions are searched before a request is indexed.
const RECENT_PARTITIONS: usize = 8;

/// The epochs of full fetches: 0 creates a session, -1 closes it or uses none.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The one session that a connection may have.
#[derive(Default)]
pub(super) struct FetchSessions(Option<Session>);

struct Session {
    id: i32,
    next_epoch: i32,
    names_topics_by_id: bool,
    /// The active partitions. Those that returned records move to the end, for fairness.
    partitions: Vec<CachedPartition>,
    idle: IdleSet,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct CachedPartition {
    /// Empty where the topic is named by its id.
    pub(super) topic: Arc<str>,
    pub(super) topic_id: TopicId,
    pub(super) from: FetchPartition,
    /// The offsets in the last response.
    pub(super) sent_offsets: Option<SentOffsets>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SentOffsets {
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
}

/// A request, resolved against its session.
#[derive(Debug)]
pub(super) struct Fetch {
    /// 0 if there is no session.
    pub(super) session_id: i32,
    /// Whether unchanged partitions are omitted from the response.
    pub(super) is_incremental: bool,
    /// The partitions to read, in the order of the session's active ones.
    pub(super) partitions: Vec<CachedPartition>,
}

pub(super) type Key = (Arc<str>, TopicId, i32);

impl CachedPartition {
    pub(super) fn key(&self) -> Key {
        (Arc::clone(&self.topic), self.topic_id, self.from.partition)
    }
}

impl FetchSessions {
    /// Resolves a request, creating, updating or closing the session. `new_id` allocates a session
    /// id.
    ///
    /// # Errors
    /// A session error, after which the client sends a full fetch.
    pub(super) fn begin(
        &mut self,
        request: &FetchRequest<'_>,
        names_topics_by_id: bool,
        new_id: impl FnOnce() -> i32,
    ) -> Result<Fetch, ErrorCode> {
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if self
                .0
                .as_ref()
                .is_some_and(|it| it.id == request.session_id)
            {
                self.0 = None;
            }
            let partitions: Vec<_> = request
                .topics
                .iter()
                .flat_map(partitions_of_topic)
                .collect();
            let is_kept = request.session_epoch == INITIAL_EPOCH
                && !partitions.is_empty()
                && partitions.len() <= PARTITIONS_MAX;
            let session_id = if is_kept { new_id() } else { 0 };
            if is_kept {
                self.0 = Some(Session {
                    id: session_id,
                    next_epoch: 1,
                    names_topics_by_id,
                    partitions: partitions.clone(),
                    idle: IdleSet::default(),
                });
            }
            return Ok(Fetch {
                session_id,
                is_incremental: false,
                partitions,
            });
        }
        let session = self
            .0
            .as_mut()
            .filter(|session| session.id == request.session_id)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.names_topics_by_id != names_topics_by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        session.forget(&request.forgotten_topics_data);
        if !session.update_recent(&request.topics) {
            session.take(request.topics.iter().flat_map(partitions_of_topic));
        }
        if session.partitions.len() + session.idle.len() > PARTITIONS_MAX {
            self.0 = None;
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(Fetch {
            session_id: session.id,
            is_incremental: true,
            partitions: session.partitions.clone(),
        })
    }

    /// Caches the offsets sent for each of the [`Fetch`]'s partitions; the flag says whether it
    /// returned records. A sessionless fetch leaves the session unchanged.
    pub(super) fn sent_offsets(
        &mut self,
        fetch: &Fetch,
        mut partitions: impl Iterator<Item = (Option<SentOffsets>, bool)>,
    ) {
        let Some(session) = self.session_of(fetch) else {
            return;
        };
        if let [only] = &mut session.partitions[..] {
            only.sent_offsets = partitions.next().unwrap_or_default().0;
            return;
        }
        let had_records = |partition: &mut CachedPartition| {
            let (sent_offsets, had_records) = partitions.next().unwrap_or_default();
            partition.sent_offsets = sent_offsets;
            had_records
        };
        let mut with_records: Vec<_> = session.partitions.extract_if(.., had_records).collect();
        session.partitions.append(&mut with_records);
    }

    /// Appends the idle partitions that have changed to `fetch`. Returns whether any remain idle.
    pub(super) fn activate_changed(
        &mut self,
        fetch: &mut Fetch,
        image: &Arc<MetadataImage>,
        isolation: IsolationLevel,
        reader: Option<&Reader>,
    ) -> bool {
        let Some(session) = self.session_of(fetch) else {
            return false;
        };
        let active = &mut session.partitions;
        let before = active.len();
        session.idle.move_changed(image, isolation, reader, active);
        fetch.partitions.extend_from_slice(&active[before..]);
        !session.idle.is_empty()
    }

    /// Ready when an idle partition has changed, or at `deadline`. May be ready early.
    pub(super) fn poll_changed(
        &mut self,
        context: &mut Context<'_>,
        deadline: Instant,
    ) -> Poll<()> {
        let session = self.0.as_mut().expect("requests run one at a time");
        session.idle.poll_changed(context, deadline)
    }

    /// Stops reading the partitions for which `replica_if_idle` returns a replica.
    pub(super) fn deactivate_idle(
        &mut self,
        fetch: &Fetch,
        permits: &Semaphore,
        replica_if_idle: impl Fn(&CachedPartition, Instant) -> Option<Rc<Partition>>,
    ) {
        let Some(Session {
            partitions, idle, ..
        }) = self.session_of(fetch)
        else {
            return;
        };
        // A single partition is cheaper to wait for directly.
        if partitions.len() + idle.len() <= 1 {
            return;
        }
        let now = now();
        partitions.retain(|cached| {
            !replica_if_idle(cached, now).is_some_and(|it| idle.insert(cached, &it, permits))
        });
        if partitions.capacity() > 4 * partitions.len().max(RECENT_PARTITIONS) {
            partitions.shrink_to_fit();
        }
    }

    fn session_of(&mut self, fetch: &Fetch) -> Option<&mut Session> {
        self.0.as_mut().filter(|it| it.id == fetch.session_id)
    }
}

impl Session {
    fn forget(&mut self, topics: &[ForgottenTopic<'_>]) {
        for topic in topics {
            let name: Arc<str> = Arc::from(topic.topic);
            for &partition in &topic.partitions {
                self.idle
                    .remove(&(Arc::clone(&name), topic.topic_id, partition));
            }
        }
        let forgotten: std::collections::HashSet<_> = topics
            .iter()
            .flat_map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|partition| (topic.topic, topic.topic_id, *partition))
            })
            .collect();
        if !forgotten.is_empty() {
            self.partitions
                .retain(|it| !forgotten.contains(&(&*it.topic, it.topic_id, it.from.partition)));
        }
    }

    /// Updates fetch positions without allocating. Returns false at the first partition that is not
    /// among the last [`RECENT_PARTITIONS`].
    fn update_recent(&mut self, topics: &[FetchTopic<'_>]) -> bool {
        for topic in topics {
            for from in &topic.partitions {
                let key = (from.partition, topic.topic_id, topic.topic);
                let mut recent = self.partitions.iter_mut().rev().take(RECENT_PARTITIONS);
                match recent.find(|it| (it.from.partition, it.topic_id, &*it.topic) == key) {
                    Some(partition) => partition.from.clone_from(from),
                    None => return false,
                }
            }
        }
        true
    }

    /// Adds partitions, or updates their fetch positions.
    fn take(&mut self, asked: impl Iterator<Item = CachedPartition>) {
        let mut asked: HashMap<Key, CachedPartition> = asked.map(|it| (it.key(), it)).collect();
        // Positions change for the partitions that returned records, and those are last.
        for partition in self.partitions.iter_mut().rev() {
            if asked.is_empty() {
                return;
            }
            if let Some(changed) = asked.remove(&partition.key()) {
                partition.from = changed.from;
            }
        }
        let mut new: Vec<_> = asked.into_values().collect();
        new.sort_by_key(CachedPartition::key);
        for partition in &mut new {
            let idle = self.idle.remove(&partition.key());
            partition.sent_offsets = idle.and_then(|it| it.sent_offsets);
        }
        self.partitions.append(&mut new);
    }
}

fn partitions_of_topic(topic: &FetchTopic<'_>) -> impl Iterator<Item = CachedPartition> {
    let name: Arc<str> = Arc::from(topic.topic);
    let topic_id = topic.topic_id;
    topic.partitions.iter().map(move |from| CachedPartition {
        topic: Arc::clone(&name),
        topic_id,
        from: from.clone(),
        sent_offsets: None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn request(
        (session_id, session_epoch): (i32, i32),
        partitions: &[(i32, i64)],
        forgotten: &[i32],
    ) -> FetchRequest<'static> {
        let partition = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            ..Default::default()
        };
        FetchRequest {
            session_id,
            session_epoch,
            topics: vec![FetchTopic {
                topic: "orders",
                partitions: partitions.iter().map(partition).collect(),
                ..Default::default()
            }],
            forgotten_topics_data: vec![ForgottenTopic {
                topic: "orders",
                partitions: forgotten.to_vec(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn positions(fetch: &Fetch) -> Vec<(i32, i64)> {
        let partitions = fetch.partitions.iter();
        partitions
            .map(|it| (it.from.partition, it.from.fetch_offset))
            .collect()
    }

    fn begun() -> FetchSessions {
        let mut sessions = FetchSessions::default();
        let request = request((0, 0), &[(0, 10), (1, 20), (2, 30)], &[]);
        let fetch = sessions.begin(&request, false, || 77).unwrap();
        assert_eq!((fetch.session_id, fetch.is_incremental), (77, false));
        sessions
    }

    fn step(sessions: &mut FetchSessions, request: &FetchRequest<'_>) -> Result<Fetch, ErrorCode> {
        sessions.begin(request, false, || unreachable!("no session is begun"))
    }

    #[test]
    fn an_incremental_fetch_lists_only_what_changed() {
        let mut sessions = begun();
        let fetch = step(&mut sessions, &request((77, 1), &[(1, 25), (3, 0)], &[0])).unwrap();
        assert!(fetch.is_incremental);
        assert_eq!(positions(&fetch), [(1, 25), (2, 30), (3, 0)]);
        let fetch = step(&mut sessions, &request((77, 2), &[], &[])).unwrap();
        assert_eq!(positions(&fetch), [(1, 25), (2, 30), (3, 0)]);
    }

    #[test]
    fn partitions_that_returned_records_are_fetched_last_next_time() {
        let mut sessions = begun();
        let sent_offsets = Some(SentOffsets {
            high_watermark: 5,
            last_stable_offset: 5,
            log_start_offset: 0,
        });
        let fetch = step(&mut sessions, &request((77, 1), &[], &[])).unwrap();
        let marks = [(sent_offsets, true), (None, false), (sent_offsets, false)];
        sessions.sent_offsets(&fetch, marks.into_iter());
        let fetch = step(&mut sessions, &request((77, 2), &[], &[])).unwrap();
        assert_eq!(positions(&fetch), [(1, 20), (2, 30), (0, 10)]);
        assert_eq!(fetch.partitions[2].sent_offsets, sent_offsets);
    }

    #[test]
    fn a_sessionless_fetch_keeps_the_existing_session() {
        let mut sessions = begun();
        let alone = request((0, -1), &[(9, 5)], &[]);
        let fetch = sessions.begin(&alone, false, || 78).unwrap();
        assert_eq!(positions(&fetch), [(9, 5)]);
        sessions.sent_offsets(&fetch, [(None, true)].into_iter());
        let fetch = step(&mut sessions, &request((77, 1), &[], &[])).unwrap();
        assert_eq!(positions(&fetch), [(0, 10), (1, 20), (2, 30)]);
    }

    #[test]
    fn an_incremental_fetch_with_the_wrong_session_or_epoch_is_rejected() {
        let mut sessions = begun();
        let rejected = |sessions: &mut FetchSessions, id, epoch| {
            step(sessions, &request((id, epoch), &[], &[])).unwrap_err()
        };
        assert_eq!(
            rejected(&mut sessions, 77, 2),
            ErrorCode::InvalidFetchSessionEpoch
        );
        assert_eq!(
            rejected(&mut sessions, 78, 1),
            ErrorCode::FetchSessionIdNotFound
        );
        let by_id = sessions.begin(&request((77, 1), &[], &[]), true, || 1);
        assert_eq!(by_id.unwrap_err(), ErrorCode::FetchSessionTopicIdError);
    }

    #[test]
    fn a_final_request_ends_the_session() {
        let mut sessions = begun();
        let fetch = step(&mut sessions, &request((77, -1), &[(0, 1)], &[])).unwrap();
        assert_eq!((fetch.session_id, fetch.is_incremental), (0, false));
        assert_eq!(
            step(&mut sessions, &request((77, 1), &[], &[])).unwrap_err(),
            ErrorCode::FetchSessionIdNotFound
        );
    }
}
