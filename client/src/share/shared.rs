//! The state of one run, which the caller's task shares with the background thread.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_protocol::native::{AcknowledgeType, TopicPartitions};
use corelog_protocol::{ErrorCode, TopicId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::ShareConsumer;
use super::locks::{Locks, RecordId};
use crate::cluster::{Cluster, Node};
use crate::config::ShareSettings;
use crate::error::GroupError;
use crate::record::ConsumerRecord;

/// The consumer fetches ahead as many records as it has handled within this time. Quick jobs then
/// share a round trip, and slow jobs stay available to other members.
const PREFETCH_TIME: Duration = Duration::from_millis(500);

pub(super) struct Shared {
    pub(super) settings: ShareSettings,
    pub(super) topics: BTreeSet<String>,
    pub(super) member_id: String,
    /// Its connections close with the run, which ends their sessions.
    pub(super) cluster: Arc<Cluster>,
    pub(super) wake_run: Notify,
    pub(super) wake_router: Notify,
    state: Mutex<State>,
    /// Wakes the sessions.
    changes: watch::Sender<()>,
    phase: watch::Sender<Phase>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Fetching,
    /// The member leaves its group. Its sessions only acknowledge and renew.
    Draining,
    /// The sessions send their last acknowledgements, and release all other records.
    Closing,
}

pub(super) struct State {
    pub(super) phase: Phase,
    /// The first error that is not retriable.
    pub(super) error: Option<GroupError>,
    /// Why an acknowledgement failed while the run was ending.
    pub(super) unconfirmed: Option<GroupError>,
    /// When the caller's task last ran.
    pub(super) active_at: Instant,
    pub(super) assignment: Vec<TopicPartitions>,
    pub(super) routes: HashMap<Node, Vec<TopicPartitions>>,
    pub(super) topic_names: HashMap<TopicId, Arc<str>>,
    /// The latest metadata version that is known to name a wrong leader.
    pub(super) stale_version: u64,
    /// The requests in flight that may acquire records.
    pub(super) fetches: usize,
    /// Set from a refused renewal to the next successful one. Waiting records may then lose their
    /// locks, so for slow jobs the shards are asked in turn, and this counts the turns.
    turn: Option<usize>,
    /// The shards whose last fetch had records.
    backlogs: HashSet<Node>,
    locks: HashMap<Node, Locks>,
    waiting: VecDeque<(Ticket, ConsumerRecord)>,
    waiting_bytes: usize,
    running: usize,
    limit: usize,
    /// When the handlers that finished last were started.
    recent_starts: VecDeque<Instant>,
    max_poll_records: usize,
    max_bytes: usize,
}

/// Names one lock on a record.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    pub(super) node: Node,
    pub(super) id: RecordId,
    pub(super) number: u64,
}

impl Shared {
    pub(super) fn new(consumer: &ShareConsumer, limit: usize) -> Self {
        let state = State {
            phase: Phase::Fetching,
            error: None,
            unconfirmed: None,
            active_at: Instant::now(),
            assignment: Vec::new(),
            routes: HashMap::new(),
            topic_names: HashMap::new(),
            stale_version: 0,
            fetches: 0,
            turn: None,
            backlogs: HashSet::new(),
            locks: HashMap::new(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            running: 0,
            limit,
            recent_starts: VecDeque::new(),
            max_poll_records: consumer.settings.max_poll_records,
            max_bytes: consumer.settings.fetch_max_bytes as usize,
        };
        Self {
            settings: consumer.settings.clone(),
            topics: consumer.topics.clone(),
            member_id: uuid::Uuid::new_v4().to_string(),
            cluster: consumer.cluster.with_own_connections(),
            wake_run: Notify::new(),
            wake_router: Notify::new(),
            state: Mutex::new(state),
            changes: watch::Sender::default(),
            phase: watch::Sender::new(Phase::Fetching),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn changed(&self) {
        self.changes.send_replace(());
    }

    pub(super) fn watch_changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// A run never returns to an earlier phase.
    pub(super) fn enter(&self, phase: Phase) {
        let mut state = self.state();
        state.phase = state.phase.max(phase);
        self.phase.send_replace(state.phase);
        self.changed();
        self.wake_run.notify_one();
    }

    pub(super) async fn until(&self, phase: Phase) {
        drop(self.phase.subscribe().wait_for(|it| *it >= phase).await);
    }

    pub(super) fn fail(&self, error: GroupError) {
        self.state().error.get_or_insert(error);
        self.enter(Phase::Draining);
    }

    pub(super) fn refused(
        &self,
        action: &'static str,
        code: ErrorCode,
        message: String,
    ) -> GroupError {
        GroupError::Refused {
            group: self.settings.group_id.clone(),
            action,
            code,
            message,
        }
    }
}

impl State {
    pub(super) fn locks(&mut self, node: Node) -> &mut Locks {
        self.locks.entry(node).or_default()
    }

    pub(super) fn waiting_records(&self) -> usize {
        self.waiting.len()
    }

    /// The records and bytes that a session should ask for. The shards that have a backlog divide
    /// the records among them. Any other shard gets a small part, in case records arrive.
    pub(super) fn wanted_from(&mut self, node: Node, now: Instant) -> (u32, u32) {
        self.recent_starts.retain(|it| now - *it < PREFETCH_TIME);
        let ahead = self.recent_starts.len();
        let held = self.waiting.len() + self.running;
        let records = self.limit.saturating_add(ahead).saturating_sub(held);
        let bytes = self.max_bytes.saturating_sub(self.waiting_bytes);
        // The broker may send whole batches, however few of their records are wanted.
        if records < (ahead / 2).max(1) || bytes == 0 {
            return (0, 0);
        }
        if let Some(turn) = self.turn.as_mut().filter(|_| ahead == 0) {
            let place = self.routes.keys().filter(|it| **it < node).count();
            if self.fetches > 0 || place != *turn % self.routes.len() {
                return (0, 0);
            }
            *turn = place + 1;
        }
        self.backlogs.retain(|it| self.routes.contains_key(it));
        let shards = match self.backlogs.contains(&node) {
            true => self.backlogs.len(),
            false => self.routes.len(),
        };
        let part = |all: usize| u32::try_from(all.div_ceil(shards)).unwrap_or(u32::MAX);
        (part(records).min(self.max_poll_records as u32), part(bytes))
    }

    pub(super) fn takes_turns(&self) -> bool {
        self.turn.is_some()
    }

    pub(super) fn set_renewable(&mut self, is_renewable: bool) {
        self.turn = (!is_renewable).then(|| self.turn.unwrap_or(0));
    }

    pub(super) fn set_backlog(&mut self, node: Node, has_records: bool) {
        match has_records {
            true => self.backlogs.insert(node),
            false => self.backlogs.remove(&node),
        };
    }

    pub(super) fn push(&mut self, ticket: Ticket, record: ConsumerRecord) {
        self.waiting_bytes += bytes_of(&record);
        self.waiting.push_back((ticket, record));
    }

    /// Skips the records whose locks have ended.
    pub(super) fn start_next(&mut self) -> Option<(Ticket, ConsumerRecord)> {
        loop {
            let (ticket, record) = self.waiting.pop_front()?;
            self.waiting_bytes -= bytes_of(&record);
            if self.locks(ticket.node).holds(ticket.id, ticket.number) {
                self.running += 1;
                return Some((ticket, record));
            }
        }
    }

    /// Returns false if the record's lock has ended.
    pub(super) fn finish(
        &mut self,
        ticket: Ticket,
        outcome: AcknowledgeType,
        started: Instant,
    ) -> bool {
        self.running -= 1;
        if self.recent_starts.len() == self.max_poll_records {
            self.recent_starts.pop_front();
        }
        self.recent_starts.push_back(started);
        self.locks(ticket.node)
            .finish(ticket.id, ticket.number, outcome)
    }

    /// While the run goes on, it gets such a record again.
    pub(super) fn note_unconfirmed(&mut self, error: GroupError) {
        if self.phase != Phase::Fetching {
            self.unconfirmed.get_or_insert(error);
        }
    }
}

fn bytes_of(record: &ConsumerRecord) -> usize {
    let headers = record.headers.iter();
    let values = headers.clone().map(|it| &it.value);
    let parts = [&record.key, &record.value].into_iter().chain(values);
    let header_keys: usize = headers.map(|it| it.key.len()).sum();
    header_keys + parts.flatten().map(|it| it.len()).sum::<usize>()
}
