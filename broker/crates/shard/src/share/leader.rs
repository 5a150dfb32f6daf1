//! One share-partition on the shard that leads its partition, from its load until it is unloaded.

use std::cell::{Cell, LazyCell, OnceCell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::{Rc, Weak};

use corelog_config::ShareGroupConfig;
use corelog_coordinator::share::{Holder, SharePartition};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use corelog_replica::partition::{
    FetchHandle, FetchListener, ListenerState, Partition, PartitionChange, ReadFrom, not_leader,
};
use corelog_runtime::{Alarm, Instant, Notify, Semaphore, now, spawn};
use corelog_types::{ApiError, GroupId, TopicPartition};
use futures_util::future::select;

use super::ShareGroups;
use super::attachments::Attachments;
use super::batches::ReadSizes;
use super::dead_letters::DroppedLetters;
use super::extracts::Extracts;
use super::limits::MemoryPermit;
use super::metrics::{Warning, log_warning};
use super::reports::{Report, SessionHandle};
use super::storing::Writes;
use crate::Router;
use crate::routing::router::PartitionLocation;

/// About the memory of a share-partition with its two tasks, without its runs.
const BASE_BYTES: usize = 4 << 10;

pub(super) struct SharePartitionLeader {
    pub(super) router: Router,
    pub(super) group: GroupId,
    pub(super) id: TopicPartition,
    pub(super) epoch: LeaderEpoch,
    pub(super) partition: Rc<Partition>,
    pub(super) config: RefCell<ShareGroupConfig>,
    /// Empty until it is loaded.
    pub(super) state: OnceCell<RefCell<SharePartition>>,
    pub(super) attachments: RefCell<Attachments>,
    pub(super) writes: Writes,
    pub(super) is_sending_dead_letters: Cell<bool>,
    pub(super) dropped_letters: Cell<Option<DroppedLetters>>,
    pub(super) fetch_handle: RefCell<FetchHandle>,
    /// Held during a read. Concurrent fetches would all read the records that only one can get.
    pub(super) read_turn: Semaphore,
    /// The offset of the last read, if it has started a download from the object store.
    pub(super) awaited_download: Cell<Option<Offset>>,
    pub(super) read_sizes: Cell<ReadSizes>,
    pub(super) extracts: RefCell<Extracts>,
    /// When the task that watches the locks and the leadership wakes next.
    watch_deadline: Cell<Option<Instant>>,
    wake_watcher: Notify,
    is_unloaded: Cell<bool>,
    memory: RefCell<MemoryPermit>,
}

impl Router {
    /// The partition, if this shard has begun to lead it.
    pub(super) fn led_partition(
        &self,
        id: TopicPartition,
    ) -> Result<(Rc<Partition>, LeaderEpoch), ApiError> {
        match self.find(id) {
            PartitionLocation::Local(partition) => match partition.epoch_if_leader() {
                Some(epoch) if partition.led_log(epoch).is_some() => Ok((partition, epoch)),
                _ => Err(partition
                    .describe()
                    .result
                    .err()
                    .unwrap_or_else(leader_changed)),
            },
            PartitionLocation::NotLeader(leader) => Err(not_leader(leader)),
            PartitionLocation::Unavailable(error) => Err(error),
            // It has moved since the session asked.
            PartitionLocation::OtherShard(_) => Err(leader_changed()),
        }
    }
}

impl ShareGroups {
    /// Releases the records of a session that has closed.
    pub(super) fn detach_everywhere(&self, session: &SessionHandle) {
        let leaders = self.leaders.borrow();
        let of_group = leaders.get(&session.group);
        let of_group = of_group.map(|it| Vec::from_iter(it.values().cloned()));
        drop(leaders);
        for leader in of_group.unwrap_or_default() {
            leader.detach(session.holder);
        }
    }
}

impl SharePartitionLeader {
    /// Finds the share-partition, or begins to load it.
    pub(super) fn find_or_start(
        router: &Router,
        group: &GroupId,
        id: TopicPartition,
    ) -> Result<Rc<Self>, ApiError> {
        let groups = &router.shard.share_groups;
        if let Some(leader) = groups.leader(group, id).filter(|it| it.is_serving()) {
            return Ok(leader);
        }
        let (partition, epoch) = router.led_partition(id)?;
        partition.check_lease()?;
        let memory = groups.memory.admit(BASE_BYTES);
        let memory = memory
            .inspect_err(|error| groups.warn(router, group, id, Warning::Unavailable, error))?;
        let leader = Rc::new_cyclic(|this| Self {
            router: router.clone(),
            group: group.clone(),
            id,
            epoch,
            fetch_handle: FetchHandle::new(&partition, Rc::new(Listener(this.clone())), 0).into(),
            partition,
            config: groups.config_of(group, &router.image()).into(),
            state: OnceCell::new(),
            attachments: RefCell::default(),
            writes: Writes::default(),
            is_sending_dead_letters: Cell::new(false),
            dropped_letters: Cell::new(None),
            read_turn: Semaphore::new(1),
            awaited_download: Cell::new(None),
            read_sizes: Cell::default(),
            extracts: RefCell::default(),
            watch_deadline: Cell::new(None),
            wake_watcher: Notify::new(),
            is_unloaded: Cell::new(false),
            memory: memory.into(),
        });
        // A handle reports changes from its first read on.
        let nothing = leader.read_command(leader.read_end(), 0);
        drop(
            leader
                .fetch_handle
                .borrow_mut()
                .try_read(ReadFrom::Leader, &nothing),
        );
        let mut leaders = groups.leaders.borrow_mut();
        leaders
            .entry(group.clone())
            .or_default()
            .insert(id, Rc::clone(&leader));
        spawn(Rc::clone(&leader).watch()).detach();
        spawn(Rc::clone(&leader).load_and_write()).detach();
        Ok(leader)
    }

    pub(super) fn groups(&self) -> &ShareGroups {
        &self.router.shard.share_groups
    }

    /// Unloads the share-partition if its leader epoch has ended.
    pub(super) fn is_serving(&self) -> bool {
        if self.partition.led_log(self.epoch).is_none() {
            self.unload(None);
        }
        !self.is_unloaded.get()
    }

    /// Ends all locks. Changes that are not written yet are still tried: the coordinator takes them
    /// unless another leader has loaded the state.
    pub(super) fn unload(&self, error: Option<&ApiError>) {
        if self.is_unloaded.replace(true) {
            return;
        }
        let mut leaders = self.groups().leaders.borrow_mut();
        let of_group = leaders
            .get_mut(&self.group)
            .expect("it is listed until now");
        of_group.remove(&self.id);
        if of_group.is_empty() {
            leaders.remove(&self.group);
        }
        for session in self.attachments.take().sessions() {
            self.report(session, error);
        }
        self.wake_watcher.notify_waiters();
        self.writes.wake_writer();
    }

    /// Unloads the share-partition, and tells its sessions and the operator why.
    pub(super) fn fail(&self, error: &ApiError) {
        self.warn(Warning::Unavailable, error);
        self.unload(Some(error));
    }

    pub(super) fn warn(&self, warning: Warning, error: &ApiError) {
        self.groups()
            .warn(&self.router, &self.group, self.id, warning, error);
    }

    pub(super) fn log_warning(&self, text: &str) {
        log_warning(&self.router, &self.group, self.id, text);
    }

    /// Changes the state if it is loaded, and has the change written.
    pub(super) fn change(&self, change: &mut dyn FnMut(&mut SharePartition)) {
        let Some(state) = self.state.get() else {
            return;
        };
        let before = state.borrow().revision();
        change(&mut state.borrow_mut());
        if state.borrow().revision() > before {
            self.writes.request();
        }
        self.charge_memory();
    }

    pub(super) fn charge_memory(&self) {
        let runs = self.state.get().map_or(0, |state| {
            let state = state.borrow();
            self.extracts
                .borrow_mut()
                .forget_below(state.start_offset());
            state.heap_bytes()
        });
        let charged = self.memory.borrow_mut().resize(BASE_BYTES + runs);
        if let Err(error) = charged {
            self.fail(&error);
        }
    }

    /// Must follow the start or the renewal of a lock.
    pub(super) fn watch_locks_from(&self, time: Instant) {
        let end = time + self.config.borrow().record_lock_duration;
        if self.watch_deadline.get().is_none_or(|it| end < it) {
            self.wake_watcher.notify_waiters();
        }
    }

    /// The session no longer fetches from this partition.
    pub(super) fn forget(&self, holder: Holder) {
        match self
            .state
            .get()
            .is_some_and(|it| it.borrow().has_locks_of(holder))
        {
            true => self.attachments.borrow_mut().dequeue(holder),
            false => self.detach(holder),
        }
    }

    fn detach(&self, holder: Holder) {
        if self.attachments.borrow_mut().remove(holder) {
            self.change(&mut |state| {
                state.release(holder);
            });
            self.offer_records();
            self.writes.wake_writer();
        }
    }

    pub(super) fn locked_records(&self) -> i64 {
        (self.state.get()).map_or(0, |it| it.borrow().locked_records())
    }

    /// Where a fetch would find records now.
    pub(super) fn next_offset(&self) -> Option<Offset> {
        let next = self.state.get()?.borrow().next_offset()?;
        (next < self.read_end() && self.awaited_download.get() != Some(next)).then_some(next)
    }

    fn read_end(&self) -> Offset {
        let offsets = self.partition.offsets();
        match self.config.borrow().isolation_level {
            IsolationLevel::ReadUncommitted => offsets.high_watermark,
            IsolationLevel::ReadCommitted => offsets.last_stable_offset,
        }
    }

    /// An estimate of what is readable from an offset on.
    pub(super) fn bytes_from(&self, from: Offset) -> usize {
        match self.partition.led_log(self.epoch) {
            Some((log, _)) if log.log_start_offset() <= from => {
                log.bytes_from(from)
                    .saturating_sub(log.bytes_from(self.read_end())) as usize
            }
            _ => usize::MAX,
        }
    }

    /// If there are records, reports to the queued sessions in order until one fetch is woken. A
    /// session without a waiting fetch does not count, because its member may be busy for minutes.
    pub(super) fn offer_records(&self) {
        let mut attachments = self.attachments.borrow_mut();
        if attachments.has_queue()
            && let Some(from) = self.next_offset()
        {
            let bytes = LazyCell::new(|| self.bytes_from(from));
            let has_bytes = |min_bytes| min_bytes <= 1 || min_bytes <= *bytes;
            while let Some(session) = attachments.pop_queued(&has_bytes) {
                if self.report(session, None) {
                    break;
                }
            }
        }
    }

    pub(super) fn report(&self, session: &SessionHandle, error: Option<&ApiError>) -> bool {
        let (id, error) = (self.id, error.cloned());
        session.report(&self.router.shard, Report { id, error })
    }

    /// Ends expired locks, and follows the leadership and the group's settings.
    async fn watch(self: Rc<Self>) {
        let mut alarm = Alarm::default();
        while self.is_serving() {
            let woken = pin!(self.wake_watcher.notified());
            let new_image = pin!(self.router.shard.metadata.changed());
            let config = self.groups().config_of(&self.group, &self.router.image());
            self.change(&mut |state| {
                state.configure((&config).into());
                let expired = state.expire(now()).unsigned_abs();
                self.groups().metrics.locks_expired.add(expired);
                self.watch_deadline.set(state.next_deadline());
            });
            self.config.replace(config);
            if self.partition.check_lease().is_err() {
                // Their fetches fail, and the members look for the new leader.
                while let Some(session) = self.attachments.borrow_mut().pop_queued(&|_| true) {
                    self.report(session, None);
                }
            }
            self.offer_records();
            let due = poll_fn(|context| alarm.poll_until(context, self.watch_deadline.get()));
            select(select(woken, new_image), due).await;
        }
    }
}

/// Tells the log's cache that this reader has gone.
impl Drop for SharePartitionLeader {
    fn drop(&mut self) {
        let unused = FetchHandle::new(&self.partition, Rc::new(Listener(Weak::new())), 0);
        self.fetch_handle.replace(unused).close();
    }
}

struct Listener(Weak<SharePartitionLeader>);

impl FetchListener for Listener {
    fn on_change(&self, _: u64, change: &PartitionChange<'_>) -> ListenerState {
        match self.0.upgrade() {
            Some(leader) if change.invalidates() => {
                leader.awaited_download.set(None);
                leader.wake_watcher.notify_waiters();
                leader.offer_records();
            }
            Some(leader) => leader.offer_records(),
            None => {}
        }
        ListenerState::Listening
    }
}

pub(super) fn leader_changed() -> ApiError {
    ApiError::new(
        ErrorCode::NotLeaderOrFollower,
        "the partition's leader is changing: try again",
    )
}
