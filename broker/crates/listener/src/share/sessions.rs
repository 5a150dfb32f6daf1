//! Finds a request's share session, and checks its epoch.
//!
//! As in Kafka, a session ends with the connection that opened it, but a request on another
//! connection may use it. The opening connection owns the session, so its requests do not lock the
//! broker's index. A request takes the session out of its slot while it runs.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use corelog_protocol::{ErrorCode, ShardId};
use corelog_runtime::Notify;
use corelog_shard::Router;
use corelog_shard::share::{SessionPermit, ShareSession};
use corelog_types::{ApiError, GroupId, MemberId};

use crate::flow::FlowControl;

pub(crate) const OPENING_EPOCH: i32 = 0;
pub(crate) const CLOSING_EPOCH: i32 = -1;

/// The index of a broker's share sessions, which all shards share.
#[derive(Default)]
pub struct ShareSessions(Mutex<HashMap<SessionKey, Weak<SessionSlot>>>);

impl fmt::Debug for ShareSessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareSessions").finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SessionKey {
    pub(super) node: SessionNode,
    pub(super) group: GroupId,
    pub(super) member: MemberId,
}

/// A member has one session with each of these in a broker.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum SessionNode {
    /// A broker is several nodes only with `kafka.shard.listeners`.
    Kafka(i32),
    Native(ShardId),
}

pub(crate) struct SessionSlot {
    key: SessionKey,
    index: Arc<ShareSessions>,
    state: Mutex<State>,
    /// The slot outlives its session, until its connection closes or opens another.
    _memory: SessionPermit,
}

enum State {
    Idle {
        session: Box<ShareSession>,
        next_epoch: i32,
    },
    InUse,
    Ended,
}

impl SessionSlot {
    fn has_ended(&self) -> bool {
        matches!(*lock(&self.state), State::Ended)
    }

    fn take(self: Arc<Self>, epoch: i32) -> Result<(Box<ShareSession>, SessionGuard), ApiError> {
        let mut state = lock(&self.state);
        let previous = match std::mem::replace(&mut *state, State::InUse) {
            State::Idle {
                session,
                next_epoch,
            } if epoch == next_epoch || epoch == CLOSING_EPOCH => {
                drop(state);
                return Ok((session, SessionGuard(Some(self))));
            }
            other => other,
        };
        *state = previous;
        let message = match *state {
            State::Idle { next_epoch, .. } => {
                format!("the share session expects epoch {next_epoch}, not {epoch}")
            }
            State::InUse => "the share session's previous request is still running".to_owned(),
            State::Ended => return Err(not_found()),
        };
        Err(ApiError::new(ErrorCode::InvalidShareSessionEpoch, message))
    }
}

impl Drop for SessionSlot {
    fn drop(&mut self) {
        let mut index = lock(&self.index.0);
        // A newer session may have the key by now.
        if index
            .get(&self.key)
            .is_some_and(|it| it.strong_count() == 0)
        {
            index.remove(&self.key);
        }
    }
}

/// Marks a session as in use. Dropping the guard ends the session.
pub(super) struct SessionGuard(Option<Arc<SessionSlot>>);

impl SessionGuard {
    /// Keeps the session for the request after that of `epoch`, unless it was replaced meanwhile.
    pub(super) fn put_back(mut self, session: Box<ShareSession>, epoch: i32) {
        let slot = self.0.take().expect("only this method empties the guard");
        let mut state = lock(&slot.state);
        if matches!(*state, State::InUse) {
            let next_epoch = epoch.checked_add(1).unwrap_or(1);
            *state = State::Idle {
                session,
                next_epoch,
            };
        }
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(slot) = &self.0 {
            *lock(&slot.state) = State::Ended;
        }
    }
}

/// The sessions that one connection has opened. It takes one word until it is used.
#[derive(Default)]
pub(crate) struct OwnedSessions(OnceCell<Box<Owned>>);

#[derive(Default)]
struct Owned {
    slots: RefCell<Vec<Arc<SessionSlot>>>,
    closing: Notify,
}

impl OwnedSessions {
    /// Takes the session for a request of `epoch`, or opens it.
    pub(super) fn take(
        &self,
        router: &Router,
        index: &Arc<ShareSessions>,
        key: &SessionKey,
        epoch: i32,
    ) -> Result<(Box<ShareSession>, SessionGuard), ApiError> {
        let mut slots = self.get().slots.borrow_mut();
        let indexed = || lock(&index.0).get(key).and_then(Weak::upgrade);
        if epoch != OPENING_EPOCH {
            let own = slots.iter().find(|it| it.key == *key && !it.has_ended());
            return own
                .cloned()
                .or_else(indexed)
                .ok_or_else(not_found)?
                .take(epoch);
        }
        // Unlike in Kafka, the old session's locks end. A client that starts over has dropped its
        // acknowledgements, as franz-go does whenever it joins a new coordinator.
        if let Some(replaced) = indexed() {
            *lock(&replaced.state) = State::Ended;
        }
        slots.retain(|it| !it.has_ended());
        slots.shrink_to_fit();
        let session = Box::new(router.open_share_session(key.group.clone())?);
        let slot = Arc::new(SessionSlot {
            key: key.clone(),
            index: Arc::clone(index),
            state: Mutex::new(State::InUse),
            _memory: session.base_permit(),
        });
        lock(&index.0).insert(key.clone(), Arc::downgrade(&slot));
        slots.push(Arc::clone(&slot));
        Ok((session, SessionGuard(Some(slot))))
    }

    /// Completes once the connection is closing. `flow` wakes only the connection's task, and not
    /// its requests, so the connection calls [`OwnedSessions::wake_waiting_fetches`].
    pub(super) async fn closing(&self, flow: &FlowControl) {
        while !flow.is_closing() {
            self.get().closing.notified().await;
        }
    }

    pub(crate) fn wake_waiting_fetches(&self) {
        if let Some(owned) = self.0.get() {
            owned.closing.notify_waiters();
        }
    }

    /// Gives up the sessions. They end unless another connection imports them.
    pub(crate) fn export(&self) -> Vec<Arc<SessionSlot>> {
        self.0.get().map(|it| it.slots.take()).unwrap_or_default()
    }

    pub(crate) fn import(&self, slots: Vec<Arc<SessionSlot>>) {
        if !slots.is_empty() {
            self.get().slots.replace(slots);
        }
    }

    fn get(&self) -> &Owned {
        self.0.get_or_init(Box::default)
    }
}

fn not_found() -> ApiError {
    ApiError::new(
        ErrorCode::ShareSessionNotFound,
        "the member has no share session here: a fetch of epoch 0 opens one",
    )
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
