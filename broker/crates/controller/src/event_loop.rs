//! The controller's event loop: processes the queued events as one batch, which becomes one log
//! entry.
//!
//! Each event sees the effects of earlier ones, in a private image that is dropped with the batch.
//! No response is sent before the entry is committed. A batch without changes waits until a
//! majority confirms that this node is still the leader.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use corelog_balance::{EvacuationPlan, Move, PlacerInputs, SlotChange};
use corelog_config::BrokerConfig;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::{
    ActionKind, Automation, BrokerRegistration, FeatureLevels, MetadataImage, MetadataRecord,
};
use corelog_protocol::{BrokerId, ErrorCode, TopicId};
use corelog_runtime::{now, oneshot, queue, random_u64, unix_millis};
use corelog_telemetry::metrics::ControllerStats;

use super::automation::{ActionLog, describe_session_action};
use super::calls::Register;
use super::decide::brokers::{self, RegistrationError};
use super::decide::{
    ControllerConfig, change_in_sync, change_planned_slots, decide, demote, elect_by_majority,
    end_single_replica_recoveries, expels_a_successor, grow_internal_topics, rebalance,
    reconcile_demotion, start_planned_moves,
};
use super::measuring::Measuring;
use super::quorum::{ProposeError, Quorum, Role};
use super::sessions::{SessionAction, Sessions};
use super::{election_stats, warnings};

/// The queue's capacity, and the largest batch. Senders wait while the queue is full.
pub(super) const BATCH_EVENTS_MAX: usize = 64;

pub(super) enum ControllerEvent {
    Command(Command),
    /// A drain of replicas, or a removal.
    Planned(Command, Arc<EvacuationPlan>),
    Register(Register),
    /// Registers the cluster's only member, unfenced.
    RegisterStandalone(BrokerRegistration),
    /// Applies the session actions that are due when the event is processed.
    Sessions,
    /// Clears the recovering state of single-replica partitions, if all brokers have seen it.
    EndRecoveries,
    /// Ends the log comparisons that lack only a minority of the ELR.
    ElectByMajority,
    /// Starts or cancels those of the moves that still fit the image.
    Balance {
        planned_on: Arc<MetadataImage>,
        moves: Vec<Move>,
    },
    /// Makes those of the changes that still fit the image.
    BalanceShards {
        planned_on: Arc<MetadataImage>,
        changes: Vec<SlotChange>,
    },
}

pub(super) struct QueuedEvent {
    pub work: ControllerEvent,
    pub reply: oneshot::Sender<Result<EventResult, ControllerError>>,
}

pub(super) struct EventResult {
    /// Set for commands only.
    pub outcome: Option<Outcome>,
    /// The image's offset after the batch.
    pub offset: i64,
    pub has_changed: bool,
}

pub(super) struct EventLoop {
    pub actions: Rc<ActionLog>,
    pub config: Arc<BrokerConfig>,
    pub decided: Rc<Cell<ControllerStats>>,
    pub measuring: Rc<Measuring>,
    pub quorum: Quorum,
    pub rules: ControllerConfig,
    pub sessions: Rc<RefCell<Sessions>>,
}

/// The batch's records so far, and an image to which they are applied lazily.
struct PendingEntry<'a> {
    image: Cow<'a, MetadataImage>,
    records: Vec<MetadataRecord>,
    /// How many of `records` are applied to `image`.
    applied: usize,
    /// Logged after the commit.
    actions: Vec<SessionAction>,
    /// Added to the last actions after the commit.
    descriptions: Vec<(ActionKind, String)>,
}

impl EventLoop {
    /// Runs until all senders are dropped.
    pub(super) async fn take(self, mut waiting: queue::Receiver<QueuedEvent>) {
        while let Some(first) = waiting.recv().await {
            let others = std::iter::from_fn(|| waiting.try_recv());
            let jobs: Vec<QueuedEvent> = [first]
                .into_iter()
                .chain(others)
                .take(BATCH_EVENTS_MAX)
                .collect();
            match self.batch(&jobs).await {
                // Retry one by one: an event that a full disk rejects must not block a deletion
                // that frees space.
                Err(ControllerError::Storage { .. }) if jobs.len() > 1 => {
                    for job in jobs {
                        let jobs = vec![job];
                        let result = self.batch(&jobs).await;
                        respond(jobs, result);
                    }
                }
                result => respond(jobs, result),
            }
        }
    }

    /// Returns one result per event, or one error for the whole batch.
    async fn batch(
        &self,
        jobs: &[QueuedEvent],
    ) -> Result<Vec<Result<EventResult, ControllerError>>, ControllerError> {
        let Role::Leader { term } = self.quorum.role() else {
            return Err(ControllerError::NoController);
        };
        let image = self.quorum.image();
        let mut draft = PendingEntry {
            image: Cow::Borrowed(&image),
            records: Vec::new(),
            applied: 0,
            actions: Vec::new(),
            descriptions: Vec::new(),
        };
        let mut decided = Vec::new();
        for job in jobs {
            let before = draft.records.len();
            let outcome = self.decide(&mut draft, &job.work);
            decided.push((outcome, draft.records.len() > before));
        }
        let offset = match &draft.records[..] {
            [] => {
                let confirmed = self.quorum.confirm(term).await;
                confirmed.map_err(|_| ControllerError::NoController)?;
                image.offset
            }
            records => {
                let proposed = self.quorum.propose(term, image.offset, records);
                let changed = proposed.await?;
                self.decided
                    .update(|so_far| election_stats::add_changes(so_far, &image, &changed));
                for warning in warnings::of(records, &changed) {
                    tracing::warn!("{warning}");
                }
                changed.offset
            }
        };
        draft.actions.iter().for_each(log_action);
        for (kind, what) in draft.descriptions {
            self.actions.record(kind, what);
        }
        let done = |(outcome, has_changed): (Result<_, ControllerError>, bool)| {
            Ok(EventResult {
                outcome: outcome?,
                offset,
                has_changed,
            })
        };
        Ok(decided.into_iter().map(done).collect())
    }

    fn decide(
        &self,
        draft: &mut PendingEntry<'_>,
        work: &ControllerEvent,
    ) -> Result<Option<Outcome>, ControllerError> {
        let image = draft.image()?;
        // An earlier event of this batch may have begun a pause.
        let automation = Automation::of(&self.config, image, unix_millis());
        self.sessions.borrow_mut().set_automation(automation);
        let records = match work {
            ControllerEvent::Command(Command::ChangeInSync { proposals }) => {
                let sessions = self.sessions.borrow();
                let (suspects, avoided) = (
                    sessions.suspect_leaders(),
                    sessions.demotions.avoided(now()),
                );
                let decision = change_in_sync(image, proposals, |it| {
                    expels_a_successor(image, it, &suspects, &avoided)
                });
                draft.records.extend(decision.records);
                return Ok(Some(decision.outcome));
            }
            ControllerEvent::Command(command) | ControllerEvent::Planned(command, _) => {
                let (members, mut loads) = (self.members_for(command), self.loads());
                if let ControllerEvent::Planned(_, plan) = work {
                    loads.plan = Some(Arc::clone(plan));
                }
                let decision = decide(&self.rules, image, &loads, &members, command, &mut || {
                    new_topic_id(image)
                });
                draft.records.extend(decision.records);
                return Ok(Some(decision.outcome));
            }
            ControllerEvent::Register(call) => self.register(draft, call)?,
            ControllerEvent::RegisterStandalone(broker) => {
                brokers::register_standalone(image, broker.clone())
            }
            ControllerEvent::EndRecoveries
                if self.sessions.borrow().all_have_applied(image, image.offset) =>
            {
                end_single_replica_recoveries(image)
            }
            ControllerEvent::EndRecoveries => Vec::new(),
            ControllerEvent::ElectByMajority => elect_by_majority(image),
            ControllerEvent::Balance { planned_on, moves } => {
                start_planned_moves(image, planned_on, moves)
            }
            ControllerEvent::BalanceShards {
                planned_on,
                changes,
            } => change_planned_slots(image, planned_on, changes),
            ControllerEvent::Sessions => {
                let actions = self.sessions.borrow_mut().due_actions(image, now());
                return self.apply_actions(draft, actions).map(|()| None);
            }
        };
        draft.records.extend(records);
        Ok(None)
    }

    /// An unfenced previous incarnation is fenced together with the brokers that died with it.
    fn register(
        &self,
        draft: &mut PendingEntry<'_>,
        call: &Register,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let (image, id) = (draft.image()?, call.registration.id);
        brokers::check_incarnation(image, &call.registration, call.replaces)?;
        super::decide::tiering::check_joining(&self.rules, image, id)?;
        let register = |image: &MetadataImage| {
            brokers::register(image, call.registration.clone(), call.last_run)
        };
        let records = register(image)?;
        let Some(replaced) = image
            .brokers
            .get(&id)
            .filter(|it| !it.fenced && !records.is_empty())
        else {
            return Ok(records);
        };
        self.sessions.borrow_mut().record_replaced(replaced, now());
        let mut fences = self.sessions.borrow_mut().due_actions(image, now());
        fences.retain(|it| it.fenced_broker().is_some());
        if self.sessions.borrow().awaited().is_some() {
            let message = "waiting for the controller to learn which other brokers are running";
            return Err(ControllerError::refused(
                ErrorCode::NotController,
                message.to_owned(),
            ));
        }
        if fences.len() == 1 {
            return Ok(records);
        }
        self.apply_actions(draft, fences)?;
        Ok(register(draft.image()?)?)
    }

    /// Fences first, and in one change: a broker that left an ISR on its own would miss the ELR.
    fn apply_actions(
        &self,
        draft: &mut PendingEntry<'_>,
        actions: Vec<SessionAction>,
    ) -> Result<(), ControllerError> {
        let fenced: Vec<_> = actions
            .iter()
            .filter_map(SessionAction::fenced_broker)
            .collect();
        let records = brokers::fence(draft.image()?, &fenced);
        draft.records.extend(records);
        actions
            .into_iter()
            .try_for_each(|action| self.apply_action(draft, action))
    }

    fn apply_action(
        &self,
        draft: &mut PendingEntry<'_>,
        action: SessionAction,
    ) -> Result<(), ControllerError> {
        let records = match action {
            SessionAction::Fence { .. } => Vec::new(),
            SessionAction::Unfence(broker) => {
                let records = brokers::unfence(draft.image()?, broker);
                draft.records.extend(records);
                grow_internal_topics(&self.rules, draft.image()?, &self.loads())
            }
            SessionAction::StoreDemotion {
                broker,
                ref demotion,
            } => {
                let (id, demotion) = (broker, demotion.clone());
                draft
                    .records
                    .push(MetadataRecord::BrokerDemoted { id, demotion });
                reconcile_demotion(draft.image()?, broker)
            }
            SessionAction::Demote { ref demotion, .. } => {
                self.sessions.borrow_mut().demotions.record_moves(
                    draft.image()?,
                    demotion.broker,
                    now(),
                );
                demote(draft.image()?, demotion)
            }
            SessionAction::ForgetDeletedTopics { through_offset } => {
                vec![MetadataRecord::DeletedTopicsForgotten { through_offset }]
            }
            SessionAction::Rebalance => {
                self.sessions.borrow_mut().record_rebalance(now());
                rebalance(
                    draft.image()?,
                    &self.sessions.borrow().demotions.avoided(now()),
                )
            }
        };
        let described = describe_session_action(&draft.image, &action, &records);
        draft.descriptions.extend(described);
        draft.records.extend(records);
        draft.actions.push(action);
        Ok(())
    }

    fn loads(&self) -> PlacerInputs {
        self.measuring.placer_inputs(&self.sessions.borrow())
    }

    /// The quorum's members with the feature levels in their last heartbeats. Only `Finalize` needs
    /// them.
    fn members_for(&self, command: &Command) -> Vec<(BrokerId, Option<FeatureLevels>)> {
        if !matches!(command, Command::Finalize { .. }) {
            return Vec::new();
        }
        let (members, sessions) = (self.quorum.members(), self.sessions.borrow());
        let heard = |broker| {
            (
                broker,
                sessions.last(broker).map(|it| it.heartbeat.features),
            )
        };
        members.nodes.values().map(|it| heard(it.broker)).collect()
    }
}

impl PendingEntry<'_> {
    /// Applies the pending records. A batch of one event copies no image; a larger one copies each
    /// changed topic once.
    fn image(&mut self) -> Result<&MetadataImage, ControllerError> {
        for record in &self.records[self.applied..] {
            let applied = self.image.to_mut().apply_in_place(record);
            applied.map_err(|error| ControllerError::Storage {
                message: error.to_string(),
            })?;
            self.applied += 1;
        }
        Ok(&self.image)
    }
}

/// The change stands even if the caller has gone away.
fn respond(
    jobs: Vec<QueuedEvent>,
    result: Result<Vec<Result<EventResult, ControllerError>>, ControllerError>,
) {
    if let Err(error @ ControllerError::Storage { .. }) = &result {
        tracing::error!(%error, "a metadata change was rejected, because it could not be stored");
    }
    let results = result.unwrap_or_else(|error| jobs.iter().map(|_| Err(error.clone())).collect());
    assert_eq!(results.len(), jobs.len(), "one result per event");
    for (job, result) in jobs.into_iter().zip(results) {
        let _ = job.reply.send(result);
    }
}

fn log_action(action: &SessionAction) {
    match action {
        SessionAction::Fence { broker, reason } => {
            tracing::warn!("broker {broker} is fenced: {reason}")
        }
        SessionAction::Unfence(broker) => tracing::info!("broker {broker} serves"),
        SessionAction::StoreDemotion { broker, demotion } => match demotion {
            Some(it) => tracing::warn!(
                cause = it.cause.name(),
                probation_ms = it.probation_ms,
                "broker {broker} is demoted because {}",
                it.reason
            ),
            None => tracing::info!("broker {broker} is not demoted any more"),
        },
        SessionAction::Demote { demotion, reason } => tracing::warn!(
            forced = demotion.is_forced,
            "other replicas take over from broker {}: {reason}",
            demotion.broker
        ),
        SessionAction::ForgetDeletedTopics { .. } | SessionAction::Rebalance => {}
    }
}

/// An id that no existing or tombstoned topic has.
fn new_topic_id(image: &MetadataImage) -> TopicId {
    let mut drawn = std::iter::repeat_with(random_id);
    let free = drawn.find(|id| image.topic_by_id(*id).is_none() && !image.is_deleted(*id));
    free.expect("the iterator is infinite")
}

/// A random version 4 UUID whose text form does not start with `-`, which command lines would parse
/// as an option. Also used for cluster ids, which Kafka formats like topic ids.
pub(super) fn random_id() -> TopicId {
    loop {
        let random = (u128::from(random_u64()) << 64) | u128::from(random_u64());
        let uuid = uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid();
        let id = TopicId::from_uuid(uuid);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

impl From<ProposeError> for ControllerError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader => Self::NoController,
            ProposeError::Unknown => Self::Unanswered,
            ProposeError::Storage(error) => Self::Storage {
                message: error.to_string(),
            },
        }
    }
}

impl From<RegistrationError> for ControllerError {
    fn from(error: RegistrationError) -> Self {
        let code = match error {
            RegistrationError::IdInUse { .. } => ErrorCode::DuplicateBrokerRegistration,
            RegistrationError::StaleIncarnation { .. } => ErrorCode::NotController,
            _ => ErrorCode::InvalidRegistration,
        };
        Self::refused(code, error.to_string())
    }
}
