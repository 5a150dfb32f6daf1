//! The partitions of a Kafka fetch session or sessionless fetch, as the client names them.
//!
//! This maps topics and indexes to the slots of a [`FetchSession`]. Names and rights are resolved
//! once for each topic and metadata image.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::fetch::{self, ForgottenTopic};
use corelog_protocol::{ErrorCode, FetchPartition, LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelog_replica::partition::FetchOutcome;
use corelog_security::Operation;
use corelog_shard::{FetchParams, FetchSession, Reader, Reservation, Router};

use super::topic_list::TopicList;
use crate::access::Access;

/// The memory of a topic, without its name.
const TOPIC_BYTES: usize = 384;

/// A partition's position and outcome, or why it is not in the session.
pub(super) type PartitionResult = Result<(FetchPartition, FetchOutcome), ErrorCode>;

pub(super) struct FetchPartitions {
    session: FetchSession,
    pub(super) names_topics_by_id: bool,
    /// By the bytes of the name or id.
    topics: BTreeMap<Box<[u8]>, Rc<Topic>>,
    topic_bytes: usize,
    slots: Vec<Option<CachedPartition>>,
    free_slots: Vec<usize>,
    /// The slots that are not in `session`, because their topic, index or offset is invalid.
    rejected: BTreeSet<usize>,
    /// The slots in the order of the last full request.
    order: Vec<usize>,
    full_requests: u64,
    /// What the topics were resolved against.
    image: Weak<Arc<MetadataImage>>,
}

pub(super) struct Topic {
    /// Empty where the topic is named by its id.
    pub(super) name: Box<str>,
    pub(super) id: TopicId,
    resolved: Cell<Result<TopicId, ErrorCode>>,
    slots: RefCell<BTreeMap<i32, usize>>,
}

pub(super) struct CachedPartition {
    pub(super) topic: Rc<Topic>,
    pub(super) from: fetch::FetchPartition,
    /// The offsets in the last response.
    pub(super) sent_offsets: Cell<Option<SentOffsets>>,
    /// The last full request that named it.
    full_request: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SentOffsets {
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
}

/// A session's partitions on their way to another shard.
pub(super) struct MigratedPartitions {
    names_topics_by_id: bool,
    topics: Vec<MigratedTopic>,
}

struct MigratedTopic {
    name: Box<str>,
    id: TopicId,
    partitions: Vec<(fetch::FetchPartition, Option<SentOffsets>)>,
}

impl FetchPartitions {
    pub(super) fn new(router: &Router, names_topics_by_id: bool) -> Box<Self> {
        Box::new(Self {
            session: FetchSession::new(router),
            names_topics_by_id,
            topics: BTreeMap::new(),
            topic_bytes: 0,
            slots: Vec::new(),
            free_slots: Vec::new(),
            rejected: BTreeSet::new(),
            order: Vec::new(),
            full_requests: 0,
            image: Rc::downgrade(&router.image()),
        })
    }

    pub(super) fn export(&self) -> MigratedPartitions {
        let partition = |slot: &usize| {
            let cached = self.slots[*slot].as_ref()?;
            Some((cached.from.clone(), cached.sent_offsets.get()))
        };
        let topics = self.topics.values().map(|topic| MigratedTopic {
            name: topic.name.clone(),
            id: topic.id,
            partitions: topic
                .slots
                .borrow()
                .values()
                .filter_map(partition)
                .collect(),
        });
        MigratedPartitions {
            names_topics_by_id: self.names_topics_by_id,
            topics: topics.collect(),
        }
    }

    pub(super) fn import(migrated: MigratedPartitions, access: &Access) -> Box<Self> {
        let mut this = Self::new(access.router(), migrated.names_topics_by_id);
        for MigratedTopic {
            name,
            id,
            partitions,
        } in migrated.topics
        {
            let topic = this.topic(&name, id);
            this.resolve(&topic, access);
            for (from, sent_offsets) in partitions {
                let slot = this.set(&topic, &from);
                let cached = this.slots[slot].as_ref().expect("it was just set");
                cached.sent_offsets.set(sent_offsets);
            }
        }
        this
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free_slots.len()
    }

    pub(super) fn slots(&self) -> usize {
        self.slots.len()
    }

    /// See [`FetchSession::reserve`].
    pub(super) fn reserve(&mut self) -> Reservation {
        self.session.reserve(self.slots.len(), self.topic_bytes)
    }

    /// Applies a full request. As in Kafka, the last position of a repeated partition counts.
    pub(super) fn replace(&mut self, topics: &TopicList<fetch::FetchPartition>, access: &Access) {
        self.full_requests += 1;
        let mut named = 0;
        self.for_each_named(topics, access, |this, topic, from| {
            // A client without a session repeats most of its last request.
            let slot = match this.order.get(named) {
                Some(&slot) if this.holds(slot, topic, from) => slot,
                _ => this.set(topic, from),
            };
            let cached = this.slots[slot].as_mut().expect("it was just set");
            if std::mem::replace(&mut cached.full_request, this.full_requests) != this.full_requests
            {
                match this.order.get_mut(named) {
                    Some(place) => *place = slot,
                    None => this.order.push(slot),
                }
                named += 1;
                this.session.move_to_back(slot);
            }
        });
        self.order.truncate(named);
        if named < self.len() {
            for slot in 0..self.slots.len() {
                if self.slots[slot]
                    .as_ref()
                    .is_some_and(|it| it.full_request != self.full_requests)
                {
                    self.remove(slot);
                }
            }
        }
    }

    /// Applies an incremental request.
    pub(super) fn update(
        &mut self,
        topics: &TopicList<fetch::FetchPartition>,
        forgotten: &[ForgottenTopic<'_>],
        access: &Access,
    ) {
        for named in forgotten {
            let Some(topic) = self
                .topics
                .get(self.key(named.topic, &named.topic_id))
                .cloned()
            else {
                continue;
            };
            for index in &named.partitions {
                let slot = topic.slots.borrow().get(index).copied();
                if let Some(slot) = slot {
                    self.remove(slot);
                }
            }
        }
        self.for_each_named(topics, access, |this, topic, from| {
            this.set(topic, from);
        });
    }

    /// Resolves all topics again if the metadata has changed. Rights thus apply also to partitions
    /// that a request does not name.
    pub(super) fn check_topics(&mut self, access: &Access) {
        let router = access.router();
        let image = router.image();
        if Rc::as_ptr(&image) == self.image.as_ptr() {
            return;
        }
        self.image = Rc::downgrade(&image);
        for topic in self.topics.values().cloned().collect::<Vec<_>>() {
            self.resolve(&topic, access);
        }
    }

    /// See [`FetchSession::fetch`]. A rejected partition ends the wait.
    ///
    /// Calls `visit` as [`Self::for_each`] does, after the wait.
    pub(super) async fn fetch(
        &mut self,
        mut params: FetchParams,
        reader: Option<&Reader>,
        is_incremental: bool,
        mut visit: impl FnMut(&CachedPartition, PartitionResult),
    ) {
        if !self.rejected.is_empty() {
            params.max_wait = std::time::Duration::ZERO;
        }
        self.session.set_reader(reader);
        let visit_slot: &mut dyn FnMut(usize, FetchOutcome) = &mut |slot, outcome| {
            let cached = self.slots[slot].as_ref().expect("the slot is in use");
            visit(cached, cached.position().map(|it| (it, outcome)));
        };
        let visit_early = is_incremental.then_some(visit_slot);
        let outcomes = self.session.fetch_visiting(params, visit_early).await;
        self.for_each(outcomes, is_incremental, visit);
    }

    /// Visits a fetch's outcomes and the rejected partitions. For a full response it also visits
    /// the unchanged ones, all in the request's order.
    fn for_each(
        &self,
        mut outcomes: Vec<(usize, FetchOutcome)>,
        is_incremental: bool,
        mut visit: impl FnMut(&CachedPartition, PartitionResult),
    ) {
        let mut visit = |slot: usize, outcome: Option<FetchOutcome>| {
            let cached = self.slots[slot].as_ref().expect("the slot is in use");
            let with_outcome = |position| {
                let outcome = outcome.or_else(|| self.session.unchanged(slot));
                (
                    position,
                    outcome.expect("a valid partition is in the session"),
                )
            };
            visit(cached, cached.position().map(with_outcome));
        };
        let mut changed = outcomes.drain(..);
        if is_incremental {
            changed
                .by_ref()
                .for_each(|(slot, outcome)| visit(slot, Some(outcome)));
            self.rejected.iter().for_each(|slot| visit(*slot, None));
        } else {
            for &slot in &self.order {
                let is_next = changed.as_slice().first().is_some_and(|it| it.0 == slot);
                visit(
                    slot,
                    if is_next {
                        changed.next().map(|it| it.1)
                    } else {
                        None
                    },
                );
            }
        }
        debug_assert!(changed.len() == 0, "they have the request's order");
        drop(changed);
        self.session.recycle(outcomes);
    }

    /// Resolves a request's topics, and visits their partitions.
    fn for_each_named(
        &mut self,
        topics: &TopicList<fetch::FetchPartition>,
        access: &Access,
        mut visit: impl FnMut(&mut Self, &Rc<Topic>, &fetch::FetchPartition),
    ) {
        for (name, id, partitions) in topics.iter().filter(|it| !it.2.is_empty()) {
            let topic = self.topic(name, id);
            // Also if it is known, so that the audit log sees every denial.
            self.resolve(&topic, access);
            for from in partitions {
                visit(self, &topic, from);
            }
        }
    }

    fn topic(&mut self, name: &str, id: TopicId) -> Rc<Topic> {
        let key = self.key(name, &id);
        if let Some(topic) = self.topics.get(key) {
            return Rc::clone(topic);
        }
        let topic = Rc::new(Topic {
            name: name.into(),
            id,
            resolved: Cell::new(Err(ErrorCode::UnknownTopicOrPartition)),
            slots: RefCell::default(),
        });
        self.topic_bytes += topic.bytes();
        self.topics.insert(key.into(), Rc::clone(&topic));
        topic
    }

    fn key<'a>(&self, name: &'a str, id: &'a TopicId) -> &'a [u8] {
        match self.names_topics_by_id {
            true => id.as_bytes(),
            false => name.as_bytes(),
        }
    }

    fn resolve(&mut self, topic: &Topic, access: &Access) {
        let resolved = access.router().with_image(|image| {
            let found = match &*topic.name {
                "" => access.topic_by_id(image, Operation::Read, topic.id),
                name => access.topic_by_name(image, Operation::Read, name),
            };
            found.map(|it| it.id)
        });
        if topic.resolved.replace(resolved) != resolved {
            for &slot in topic.slots.borrow().values() {
                self.update_session(slot);
            }
        }
    }

    /// Whether `slot` has this partition, at this position.
    fn holds(&self, slot: usize, topic: &Rc<Topic>, from: &fetch::FetchPartition) -> bool {
        let cached = self.slots[slot].as_ref();
        cached.is_some_and(|it| Rc::ptr_eq(&it.topic, topic) && it.from == *from)
    }

    fn set(&mut self, topic: &Rc<Topic>, from: &fetch::FetchPartition) -> usize {
        let slot = *topic
            .slots
            .borrow_mut()
            .entry(from.partition)
            .or_insert_with(|| {
                self.free_slots.pop().unwrap_or_else(|| {
                    self.slots.push(None);
                    self.slots.len() - 1
                })
            });
        match &mut self.slots[slot] {
            Some(cached) if cached.from == *from => return slot,
            Some(cached) => cached.from.clone_from(from),
            vacant => {
                *vacant = Some(CachedPartition {
                    topic: Rc::clone(topic),
                    from: from.clone(),
                    sent_offsets: Cell::new(None),
                    full_request: 0,
                });
            }
        }
        self.update_session(slot);
        slot
    }

    fn update_session(&mut self, slot: usize) {
        match self.slots[slot].as_ref().map(CachedPartition::position) {
            Some(Ok(position)) => {
                self.session.set(slot, position);
                self.rejected.remove(&slot);
            }
            Some(Err(_)) => {
                self.session.remove(slot);
                self.rejected.insert(slot);
            }
            None => {
                self.session.remove(slot);
                self.rejected.remove(&slot);
            }
        }
    }

    fn remove(&mut self, slot: usize) {
        let CachedPartition { topic, from, .. } =
            self.slots[slot].take().expect("the slot is in use");
        self.free_slots.push(slot);
        self.update_session(slot);
        let mut slots = topic.slots.borrow_mut();
        slots.remove(&from.partition);
        if slots.is_empty() {
            self.topics.remove(self.key(&topic.name, &topic.id));
            self.topic_bytes -= topic.bytes();
        }
    }
}

impl Topic {
    fn bytes(&self) -> usize {
        TOPIC_BYTES + 2 * self.name.len()
    }
}

impl CachedPartition {
    /// Fails if the topic is unknown or denied, or the index or offset is negative.
    fn position(&self) -> Result<FetchPartition, ErrorCode> {
        let from = &self.from;
        Ok(FetchPartition {
            topic_id: self.topic.resolved.get()?,
            partition: PartitionIndex::try_from(from.partition)
                .map_err(|_| ErrorCode::UnknownTopicOrPartition)?,
            leader_epoch: LeaderEpoch::from_sentinel(from.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch::from_sentinel(from.last_fetched_epoch),
            fetch_offset: Offset::try_from(from.fetch_offset)
                .map_err(|_| ErrorCode::OffsetOutOfRange)?,
            max_bytes: u32::try_from(from.partition_max_bytes).unwrap_or(0).max(1),
        })
    }
}
