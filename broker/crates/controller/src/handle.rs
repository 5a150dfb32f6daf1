//! The `Controller` handle that every node has. It forwards requests to the active controller, and
//! publishes metadata images.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Deref;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::ListenAddress;
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::{BrokerRegistration, MetadataImage, PreviousShutdown};
use corelog_peer::{Call, Endpoint, LinkError, Peers};
use corelog_protocol::{BrokerId, ShardId};
use corelog_runtime::{Event, Instant, Notify, Task, now, oneshot, queue, sleep, spawn, timeout};
use corelog_telemetry::metrics::ControllerStats;
use futures_util::FutureExt;
use futures_util::future::{Either, LocalBoxFuture, select};

use super::active::not_a_member_message;
use super::applied::AppliedOffsets;
use super::automation::ActionLog;
use super::balancing::Balancing;
use super::calls::{
    ChangeVoters, Execute, ExecuteResponse, HeartbeatResponse, Register, ViewCluster,
};
use super::clock::Agreement;
use super::confirmations::Confirmations;
use super::decide::{ControllerConfig, deletion_disabled, outcome_below_feature_level};
use super::disk_waits::DiskWaits;
use super::event_loop::{BATCH_EVENTS_MAX, ControllerEvent, EventLoop, EventResult, QueuedEvent};
use super::health::SelfCheck;
use super::measuring::Measuring;
use super::node::{IDENTIFY_TIMEOUT, JoinError, LocalNode, StartupWait};
use super::quorum::{Quorum, Role};
use super::sessions::Sessions;
use super::store::MetadataError;

/// How long a command waits for an active controller; enough for several elections on fast disks.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a command waits for the controller's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to keep waiting for a deposed controller, which still responds to commands that it had
/// committed.
const DEPOSED_GRACE_PERIOD: Duration = Duration::from_millis(500);
/// The delay before the same controller is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A shared handle, confined to the metadata thread.
#[derive(Clone)]
pub struct Controller(Rc<Shared>);

pub struct Shared {
    pub(super) local_node: Rc<LocalNode>,
    pub(super) peers: Rc<Peers>,
    pub(super) quorum: Quorum,
    pub(super) sessions: Rc<RefCell<Sessions>>,
    pub(super) decided: Rc<Cell<ControllerStats>>,
    pub(super) actions: Rc<ActionLog>,
    pub(super) balancing: Balancing,
    pub(super) measuring: Rc<Measuring>,
    /// Notified when a session changes.
    pub(super) sessions_changed: Notify,
    pub(super) applied: AppliedOffsets,
    /// The controller's last heartbeat response.
    pub(super) last_response: Cell<Option<HeartbeatResponse>>,
    /// The sender of `last_response`, while it keeps responding as the controller.
    pub(super) responding_controller: Cell<Option<BrokerId>>,
    /// The sender of `last_response` leads another quorum under this cluster's id.
    pub(super) has_foreign_controller: Cell<bool>,
    /// Notified when the controller responds to a heartbeat.
    pub(super) response_received: Notify,
    /// The nodes to which the last heartbeat failed, and why.
    pub(super) unreachable_voters: RefCell<BTreeMap<BrokerId, LinkError>>,
    pub(super) confirmations: RefCell<Confirmations>,
    /// Notified when a voter responds to a heartbeat.
    pub(super) confirmation_received: Notify,
    pub(super) disk_waits: RefCell<DiskWaits>,
    pub(super) self_check: SelfCheck,
    pub(super) clock: RefCell<Agreement>,
    /// Notified when a heartbeat is about to report a fault, or the metadata [is
    /// outdated](Controller::is_outdated).
    pub(super) fault_reported: Notify,
    /// Once set, heartbeats ask for the broker to be fenced.
    pub(super) is_shutting_down: Event,
    /// When a new cluster's first broker registered, if this node was the controller.
    pub(super) bootstrapped_at: Cell<Option<Instant>>,
    /// The `/health` message if a listed node belongs to another cluster.
    pub(super) other_cluster: RefCell<Option<String>>,
    /// The `/health` message if startup found that unreplicated partitions have lost records.
    pub(super) lost_records: RefCell<Option<String>>,
    jobs: RefCell<Option<queue::Sender<QueuedEvent>>>,
    event_loop: RefCell<Option<Task<()>>>,
    /// Background tasks. They hold references to the controller until it is closed.
    tasks: RefCell<Vec<Task<()>>>,
    is_stopping: Cell<bool>,
}

impl Deref for Controller {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Controller {
    pub(super) fn start(local_node: Rc<LocalNode>, peers: Rc<Peers>, quorum: Quorum) -> Self {
        let sessions = Sessions::new(local_node.config.broker_session_timeout, now());
        let sessions = Rc::new(RefCell::new(sessions));
        let (jobs, waiting) = queue::bounded(BATCH_EVENTS_MAX);
        let decided = Rc::default();
        let balancing = Balancing::new(Arc::clone(&local_node.config));
        let measuring = Rc::default();
        let actions = Rc::default();
        let event_loop = EventLoop {
            actions: Rc::clone(&actions),
            config: Arc::clone(&local_node.config),
            measuring: Rc::clone(&measuring),
            decided: Rc::clone(&decided),
            quorum: quorum.clone(),
            rules: ControllerConfig::from(&*local_node.config),
            sessions: Rc::clone(&sessions),
        };
        let this = Self(Rc::new(Shared {
            applied: AppliedOffsets::new(local_node.shards),
            local_node,
            peers,
            quorum,
            sessions,
            decided,
            actions,
            balancing,
            measuring,
            sessions_changed: Notify::new(),
            last_response: Cell::default(),
            responding_controller: Cell::default(),
            has_foreign_controller: Cell::new(false),
            response_received: Notify::new(),
            unreachable_voters: RefCell::default(),
            confirmations: RefCell::default(),
            confirmation_received: Notify::new(),
            disk_waits: RefCell::default(),
            self_check: SelfCheck::default(),
            clock: RefCell::default(),
            fault_reported: Notify::new(),
            is_shutting_down: Event::new(),
            bootstrapped_at: Cell::default(),
            other_cluster: RefCell::default(),
            lost_records: RefCell::default(),
            jobs: RefCell::new(Some(jobs)),
            event_loop: RefCell::new(Some(spawn(event_loop.take(waiting)))),
            tasks: RefCell::default(),
            is_stopping: Cell::new(false),
        }));
        this.learn_addresses(None, &this.image());
        this.spawn_background(this.clone().watch_sessions());
        this.spawn_background(this.clone().watch_comparisons());
        this.spawn_background(this.clone().balance());
        this
    }

    /// Spawns a task that runs until [`Controller::close`].
    pub(super) fn spawn_background(&self, task: impl Future<Output = ()> + 'static) {
        self.tasks.borrow_mut().push(spawn(task));
    }

    /// The latest image. It is committed, and durable on this node.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.quorum.image()
    }

    /// Calls `publish` with the current image and then with newer ones. It must not block.
    pub fn publish(&self, publish: impl Fn(Arc<MetadataImage>) + 'static) {
        self.publish_boxed(Box::new(publish));
    }

    #[inline(never)]
    fn publish_boxed(&self, publish: Box<dyn Fn(Arc<MetadataImage>)>) {
        let (this, mut watch) = (self.clone(), self.quorum.watch());
        let mut last = self.image();
        publish(Arc::clone(&last));
        self.spawn_background(async move {
            loop {
                watch.changed().await;
                let image = this.image();
                if !Arc::ptr_eq(&image, &last) {
                    this.learn_addresses(Some(&last), &image);
                    publish(Arc::clone(&image));
                    last = image;
                }
            }
        });
    }

    /// A new registration overrides a known address. One loaded at startup does not, since it may
    /// be older than `cluster.nodes`.
    pub(super) fn learn_addresses(&self, old: Option<&MetadataImage>, new: &MetadataImage) {
        for broker in new.brokers.values() {
            let is_new = old.is_some_and(|old| {
                let before = old.brokers.get(&broker.id);
                before.is_none_or(|it| it.incarnation != broker.incarnation)
            });
            if is_new || self.peers.address(broker.id).is_none() {
                self.peers.learn(broker.id, broker.peer_address());
            }
        }
    }

    /// A shard reports that it has applied the image at `offset`.
    pub fn record_applied(&self, shard: ShardId, offset: i64) {
        self.applied.report(shard, offset);
    }

    /// Waits until every shard has applied `offset`. Returns false if the broker shuts down first.
    #[inline(never)]
    pub fn applied_by_all(&self, offset: i64) -> LocalBoxFuture<'_, bool> {
        Box::pin(self.applied.by_all(offset))
    }

    /// No other node is a member, or is listed to become one.
    pub fn is_alone(&self) -> bool {
        self.quorum.members().nodes.len() == 1 && !self.local_node.config.lists_other_nodes()
    }

    /// According to the controller's last heartbeat response.
    pub(super) fn is_removed_from_quorum(&self) -> bool {
        self.last_response.get().is_some_and(|it| !it.is_member)
    }

    /// The cause and the remedy, if the node [is removed](Controller::is_removed_from_quorum).
    pub(super) fn why_not_a_member(&self) -> String {
        if !self.has_foreign_controller.get() {
            return not_a_member_message(self.local_node.config.broker_id);
        }
        "the controllers have lost their metadata, and formed a new cluster under the same id. Keep this data \
         directory, which holds its partitions and a copy of the metadata. Give the controllers their old \
         directories back, or run `corelog cluster recover` on that copy: see \"Lost controllers\" in \
         broker/docs/faults.md"
            .to_owned()
    }

    /// Whether this node is the active controller, as far as it knows.
    pub fn is_active(&self) -> bool {
        matches!(self.quorum.role(), Role::Leader { .. })
    }

    /// The active controller, if this node knows of one.
    pub(super) fn active_controller(&self) -> Option<BrokerId> {
        match self.quorum.role() {
            Role::Leader { .. } => Some(self.local_node.config.broker_id),
            Role::Follower(leader) => leader,
        }
    }

    pub(super) fn address_of(&self, broker: BrokerId) -> Option<ListenAddress> {
        match broker == self.local_node.config.broker_id {
            true => Some(self.local_node.address.clone()),
            false => self.peers.address(broker),
        }
    }

    /// Executes a command, and waits until every shard of this broker has applied its effect.
    #[inline(never)]
    pub fn execute(
        &self,
        command: Command,
    ) -> LocalBoxFuture<'_, Result<Outcome, ControllerError>> {
        Box::pin(self.execute_unboxed(command))
    }

    async fn execute_unboxed(&self, command: Command) -> Result<Outcome, ControllerError> {
        if let Some(outcome) =
            outcome_below_feature_level(&self.local_node.config, &self.image(), &command)
        {
            return Ok(outcome);
        }
        if let Command::DeleteTopics { topics } = &command
            && !self.local_node.config.delete_topic_enable
        {
            return Ok(deletion_disabled(&self.image(), topics));
        }
        let ExecuteResponse { outcome, offset } = self.commit(command).await?;
        match self.applied.by_all(offset).await {
            true => Ok(outcome),
            false => Err(ControllerError::Stopping),
        }
    }

    /// An image with all records that were committed before this call. It waits for no shard.
    #[inline(never)]
    pub fn latest_image(&self) -> LocalBoxFuture<'_, Result<Arc<MetadataImage>, ControllerError>> {
        Box::pin(async move {
            // The controller answers an empty command once a majority has confirmed that it leads.
            let empty = Command::RecordRemoteLogs { steps: Vec::new() };
            self.commit(empty).await.map(|_| self.image())
        })
    }

    /// Has the controller decide a command, and waits until this node's image has its effect.
    async fn commit(&self, command: Command) -> Result<ExecuteResponse, ControllerError> {
        let (call, began) = (Execute { command }, now());
        let response = loop {
            match self.ask(&call, || self.decide(call.command.clone())).await {
                // Safe to retry: at worst a block of ids goes unused.
                Err(ControllerError::Unanswered)
                    if call.command == Command::AllocateProducerIds
                        && began.elapsed() < self.controller_timeout()
                        && !self.is_stopping.get() =>
                {
                    sleep(RETRY_INTERVAL).await;
                }
                response => break response?,
            }
        };
        let arrived = self.until(|image| image.offset >= response.offset);
        let arrived = timeout(self.controller_timeout(), arrived).await;
        arrived.map_err(|_| ControllerError::Unanswered)?;
        Ok(response)
    }

    /// Executes a command if this node is the active controller, without waiting for the shards, as
    /// during the startup of a [standalone](Controller::is_alone) broker.
    #[inline(never)]
    pub fn execute_standalone(
        &self,
        command: Command,
    ) -> LocalBoxFuture<'_, Result<Outcome, ControllerError>> {
        Box::pin(async move {
            let done = self.submit(ControllerEvent::Command(command)).await?;
            Ok(done.outcome.expect("a command has an outcome"))
        })
    }

    /// Registers a [standalone](Controller::is_alone) broker. It leads all its partitions in new
    /// epochs.
    #[inline(never)]
    pub fn register_standalone(
        &self,
        broker: BrokerRegistration,
    ) -> LocalBoxFuture<'_, Result<(), JoinError>> {
        Box::pin(async move {
            let done = self
                .submit(ControllerEvent::RegisterStandalone(broker))
                .await;
            let failed = |error| MetadataError::from(io::Error::other(error));
            Ok(done.map(drop).map_err(failed)?)
        })
    }

    /// Registers this incarnation and returns once it is unfenced, which requires heartbeats to be
    /// running. Waits indefinitely for a controller.
    #[inline(never)]
    pub fn register<'a>(
        &'a self,
        broker: BrokerRegistration,
        last_runs: &'a [PreviousShutdown],
    ) -> LocalBoxFuture<'a, Result<(), JoinError>> {
        Box::pin(self.register_unboxed(broker, last_runs))
    }

    async fn register_unboxed(
        &self,
        broker: BrokerRegistration,
        last_runs: &[PreviousShutdown],
    ) -> Result<(), JoinError> {
        let (id, incarnation) = (broker.id, broker.incarnation);
        let mut waiting = StartupWait::new(&self.local_node);
        self.local_node
            .progress
            .wait("registering with the cluster".to_owned());
        let serves = |image: &MetadataImage| {
            let own = image.brokers.get(&id);
            own.is_some_and(|it| it.incarnation == incarnation && !it.fenced)
        };
        loop {
            let replaces = self.image().brokers.get(&id).map(|it| it.incarnation);
            let call = Register {
                node: self.quorum.node(),
                registration: broker.clone(),
                last_run: last_runs
                    .iter()
                    .copied()
                    .find(|it| Some(it.incarnation) == replaces),
                replaces,
            };
            let response = self.ask(&call, || self.handle_register(call.clone())).await;
            if let Some(error) = self.quorum.failed().now_or_never() {
                return Err(error.into());
            }
            match response {
                Ok(()) => {
                    waiting.report_progress("catching up with the cluster".to_owned());
                    // Registering again is a no-op, unless the registration was removed meanwhile.
                    if timeout(self.controller_timeout(), self.until(serves))
                        .await
                        .is_ok()
                    {
                        return Ok(());
                    }
                }
                // A removed node hears from the controller only through heartbeat responses.
                Err(_) if self.is_removed_from_quorum() => {
                    return Err(JoinError::Refused(self.why_not_a_member()));
                }
                Err(ControllerError::NoController) => waiting.pause(self.why_no_controller()).await,
                Err(error) => waiting.after(error).await?,
            }
        }
    }

    #[inline(never)]
    pub fn change_voters(
        &self,
        change: VoterChange,
    ) -> LocalBoxFuture<'_, Result<(), ControllerError>> {
        Box::pin(async move {
            let call = ChangeVoters(change);
            self.ask(&call, || self.set_vote(call.0.clone())).await
        })
    }

    /// The controller's view if it responds, otherwise this node's.
    #[inline(never)]
    pub fn view(&self) -> LocalBoxFuture<'_, ClusterView> {
        Box::pin(async move {
            if let Role::Follower(Some(leader)) = self.quorum.role() {
                let asked = self.peers.call(
                    leader,
                    Endpoint::Metadata,
                    &ViewCluster {},
                    IDENTIFY_TIMEOUT,
                );
                if let Ok(view) = asked.await {
                    return view;
                }
            }
            self.local_view()
        })
    }

    fn controller_timeout(&self) -> Duration {
        self.quorum.allow_for_disks(CONTROLLER_TIMEOUT)
    }

    /// Sends `call` to the active controller, or runs `here` if this node is active.
    async fn ask<T, C, F>(&self, call: &C, here: impl Fn() -> F) -> Result<T, ControllerError>
    where
        C: Call<Answer = Result<T, ControllerError>>,
        F: Future<Output = C::Answer>,
    {
        let (began, mut watch) = (now(), self.quorum.watch());
        loop {
            // With a failed metadata log, this node would never see the effect.
            if let Some(error) = self.quorum.failed().now_or_never() {
                let message = error.to_string();
                return Err(ControllerError::Storage { message });
            }
            let response = match self.quorum.role() {
                Role::Leader { .. } => here().await,
                Role::Follower(Some(leader)) => self.call_remote_controller(leader, call).await,
                Role::Follower(None) => Err(ControllerError::NoController),
            };
            match response {
                Err(ControllerError::NoController)
                    if began.elapsed() < self.controller_timeout() && !self.is_stopping.get() =>
                {
                    let _ = timeout(RETRY_INTERVAL, watch.changed()).await;
                }
                response => return response,
            }
        }
    }

    async fn call_remote_controller<T, C>(
        &self,
        leader: BrokerId,
        call: &C,
    ) -> Result<T, ControllerError>
    where
        C: Call<Answer = Result<T, ControllerError>>,
    {
        let asked = self.peers.call(
            leader,
            Endpoint::Metadata,
            call,
            self.quorum.allow_for_disks(RESPONSE_TIMEOUT),
        );
        let deposed = async {
            let mut watch = self.quorum.watch();
            while self.active_controller() == Some(leader) {
                watch.changed().await;
            }
            sleep(DEPOSED_GRACE_PERIOD).await;
        };
        match select(pin!(asked), pin!(deposed)).await {
            Either::Left((Ok(Err(ControllerError::Stopping)), _)) => {
                Err(ControllerError::NoController)
            }
            Either::Left((Ok(response), _)) => response,
            Either::Left((Err(error), _)) if !error.may_have_arrived() => {
                Err(ControllerError::NoController)
            }
            Either::Left((Err(_), _)) | Either::Right(_) => Err(ControllerError::Unanswered),
        }
    }

    /// Queues an event for this node's event loop, and waits for the result.
    pub(super) async fn submit(
        &self,
        work: ControllerEvent,
    ) -> Result<EventResult, ControllerError> {
        let jobs = self.jobs.borrow().clone();
        let jobs = jobs.ok_or(ControllerError::Stopping)?;
        let (reply, response) = oneshot::channel();
        let sent = jobs.send(QueuedEvent { work, reply }).await;
        sent.map_err(|_| ControllerError::Stopping)?;
        // A sender held across the await would keep the event loop alive at shutdown.
        drop(jobs);
        response.await.map_err(|_| ControllerError::Stopping)?
    }

    pub async fn until(&self, holds: impl Fn(&MetadataImage) -> bool) {
        self.until_boxed(&holds).await;
    }

    #[inline(never)]
    fn until_boxed<'a>(
        &'a self,
        holds: &'a dyn Fn(&MetadataImage) -> bool,
    ) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let mut watch = self.quorum.watch();
            while !holds(&self.image()) {
                watch.changed().await;
            }
        })
    }

    /// Resolves when the metadata log fails. Returns the error if its files have disappeared and a
    /// restart would copy them from other nodes.
    #[inline(never)]
    pub fn lost_files(&self) -> LocalBoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let error = self.quorum.failed().await;
            let can_rejoin = self.local_node.config.lists_other_nodes();
            (self.quorum.has_lost_files() && can_rejoin).then(|| error.to_string())
        })
    }

    /// From now on, commands fail instead of waiting for an election.
    pub fn begin_shutdown(&self) {
        self.is_stopping.set(true);
    }

    /// Finishes the queued events, accepts no more, and closes the log. Commands that still wait
    /// for a shard fail with [`ControllerError::Stopping`].
    #[inline(never)]
    pub fn close(&self) -> LocalBoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(async move {
            self.begin_shutdown();
            self.jobs.take();
            self.tasks.take();
            self.applied.close();
            if let Some(event_loop) = self.event_loop.take() {
                event_loop.await;
            }
            self.quorum.close().await
        })
    }
}

#[cfg(test)]
mod tests;
