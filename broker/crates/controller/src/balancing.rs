//! Runs the [`Balancer`] while this node is the active controller: has the load measured,
//! has a round planned, and submits its moves.

mod preview;
mod shards;
mod status;
mod votes;

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::Arc;

use corelog_balance::{
    BalanceSettings, Balancer, Evacuation, EvacuationPlan, Inputs, Measurements, Move, Round,
};
use corelog_config::BrokerConfig;
use corelog_metadata::command::{Command, Drain};
use corelog_metadata::{ActionKind, MetadataImage};
use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, beside, now, sleep_until};
use futures_util::future::select;

use self::preview::PreviewRequests;
use self::status::Status;
use self::votes::VoteMove;
use super::decide::{cancellations_for_pause, has_same_premises};
use super::event_loop::ControllerEvent;
use super::handle::Controller;
use super::quorum::Role;

/// While moves wait for copies, the controller looks this many times in an interval whether one
/// has completed. Otherwise four small replicas would take a whole interval.
const CHECKS_PER_INTERVAL: u32 = 30;

pub(super) struct Balancing {
    config: Arc<BrokerConfig>,
    /// An operator's reassignment may have taken the room of the last round's deferred moves.
    is_plan_outdated: Cell<bool>,
    previews: PreviewRequests,
    status: RefCell<Status>,
}

/// The last round's moves that have not started.
struct Deferred {
    planned_on: Inputs,
    moves: Vec<Move>,
}

impl Balancing {
    pub(super) fn new(config: Arc<BrokerConfig>) -> Self {
        Self {
            config,
            is_plan_outdated: Cell::new(false),
            previews: PreviewRequests::default(),
            status: RefCell::default(),
        }
    }

    fn inputs(&self, image: Arc<MetadataImage>, avoided: Vec<BrokerId>, began: Instant) -> Inputs {
        Inputs {
            settings: self.settings(&image),
            image,
            avoided,
            now: began.elapsed(),
        }
    }

    fn settings(&self, image: &MetadataImage) -> BalanceSettings {
        BalanceSettings::of(&self.config, image)
    }
}

impl Controller {
    /// Measures the load for a command that places replicas. Plans a drain or removal on another
    /// thread, so that it delays no heartbeat or election.
    pub(super) async fn event_for(&self, command: Command) -> ControllerEvent {
        self.measure_for(&command).await;
        let evacuation = match command {
            Command::Drain {
                broker,
                drain: Drain::Replicas,
                ..
            } => Evacuation::Drain(broker),
            Command::UnregisterBroker { id, .. } => Evacuation::Removal(id),
            Command::Reassign {
                validate_only: false,
                ..
            } => {
                self.balancing.is_plan_outdated.set(true);
                return ControllerEvent::Command(command);
            }
            _ => return ControllerEvent::Command(command),
        };
        let (image, inputs) = (
            self.image(),
            self.measuring.placer_inputs(&self.sessions.borrow()),
        );
        match beside(move || EvacuationPlan::new(image, &inputs, evacuation)).await {
            Ok(plan) => ControllerEvent::Planned(command, Arc::new(plan)),
            Err(_) => ControllerEvent::Command(command),
        }
    }

    pub(super) async fn balance(self) {
        let mut watch = self.quorum.watch();
        loop {
            match self.quorum.role() {
                role @ Role::Leader { .. } if self.has_load_to_measure() => {
                    let began = now();
                    let measuring = self.measure_on_request(began);
                    select(pin!(self.balance_while(role, began)), pin!(measuring)).await;
                    self.measuring.end_term();
                    self.balancing.previews.waiting.borrow_mut().clear();
                    self.balancing.status.borrow_mut().clear();
                }
                _ => watch.changed().await,
            }
        }
    }

    /// A single broker without topics sets no timer.
    fn has_load_to_measure(&self) -> bool {
        let image = self.image();
        image.brokers.len() > 1 || image.partition_count() > 0
    }

    async fn balance_while(&self, role: Role, began: Instant) {
        let (balancing, mut watch) = (&self.balancing, self.quorum.watch());
        let mut balancer = Balancer::default();
        let interval = || balancing.settings(&self.image()).interval;
        let (mut round_due, mut check_due) = (began + interval(), began);
        let mut deferred = None;
        while self.quorum.role() == role && self.has_load_to_measure() {
            balancer.observe(&self.image(), began.elapsed());
            if now() >= round_due {
                deferred = self.run_round(&mut balancer, began).await;
                round_due = now() + interval();
            } else if let Some(deferred) = deferred.as_mut().filter(|_| now() >= check_due) {
                self.start_deferred(&mut balancer, deferred, began).await;
            } else if !balancing.previews.waiting.borrow().is_empty() {
                self.serve_previews(&balancer, began).await;
                continue;
            } else {
                let next = (deferred.as_ref()).map_or(round_due, |_| round_due.min(check_due));
                let (changed, asked) =
                    (pin!(watch.changed()), balancing.previews.arrived.notified());
                select(select(changed, asked), pin!(sleep_until(next))).await;
                continue;
            }
            deferred.take_if(|it| it.moves.is_empty());
            check_due = now() + interval() / CHECKS_PER_INTERVAL;
        }
    }

    /// A single broker has only its shards to balance.
    async fn run_round(&self, balancer: &mut Balancer, began: Instant) -> Option<Deferred> {
        self.balancing.is_plan_outdated.set(false);
        let (inputs, measurements) = self.measure_round(began).await?;
        if inputs.image.brokers.len() < 2 {
            self.balancing.status.borrow_mut().clear();
            self.balance_shards(balancer, &inputs, measurements).await;
            self.balancing.status.borrow_mut().rounds += 1;
            return None;
        }
        let planned = self.plan_round(balancer, &inputs, Arc::clone(&measurements));
        let (mut round, vote) = planned.await;
        // The loads of the shards are about to change otherwise.
        if round.moves.is_empty() {
            self.balance_shards(balancer, &inputs, measurements).await;
        }
        if self.automation().paused_until.is_some() {
            // These could not be cancelled safely when the pause began.
            round.moves = cancellations_for_pause(&inputs.image);
            round.deferred.clear();
        }
        // The event loop drops the moves if a pause begins or a switch changes before they start.
        self.start_moves(balancer, round.moves, &inputs, began)
            .await;
        if let Some(vote) = vote
            && self.automation().allows(ActionKind::Vote)
            && self.move_vote(&vote).await
        {
            self.actions.record(ActionKind::Vote, vote.to_string());
        }
        (self.balancing.status.borrow_mut()).record_round(round.waiting, round.unmet);
        Some(Deferred {
            planned_on: inputs,
            moves: round.deferred,
        })
    }

    async fn measure_round(&self, began: Instant) -> Option<(Inputs, Arc<Measurements>)> {
        let offset = self.image().offset;
        self.measuring.refresh().await;
        let measurements = self.measuring.latest();
        // The image must not be newer than the reports, nor older than the balancer has seen.
        let image = Arc::clone(measurements.image().filter(|it| it.offset >= offset)?);
        let avoided = self.sessions.borrow().demotions.avoided(now());
        Some((self.balancing.inputs(image, avoided, began), measurements))
    }

    /// Changes nothing but `balancer`.
    async fn plan_round(
        &self,
        balancer: &mut Balancer,
        inputs: &Inputs,
        measurements: Arc<Measurements>,
    ) -> (Round, Option<VoteMove>) {
        let mut round = if inputs.is_active() {
            // Planning many partitions would delay this thread's heartbeats.
            let (mut next, inputs) = (balancer.clone(), inputs.clone());
            let planned = beside(move || (next.round(&inputs, measurements), next)).await;
            match planned {
                Ok((round, next)) => {
                    *balancer = next;
                    round
                }
                Err(error) => Round {
                    waiting: Some(format!(
                        "the controller cannot start a thread to plan: {error}"
                    )),
                    ..Round::default()
                },
            }
        } else {
            balancer.round(inputs, measurements)
        };
        let (vote, unmet) = self.plan_vote(&round.dead, &round.stable).await;
        round.unmet.extend(unmet);
        (round, vote)
    }

    /// Gives up all of them once their plan is outdated.
    async fn start_deferred(
        &self,
        balancer: &mut Balancer,
        deferred: &mut Deferred,
        began: Instant,
    ) {
        let Deferred { planned_on, moves } = deferred;
        let avoided = self.sessions.borrow().demotions.avoided(now());
        let inputs = self.balancing.inputs(self.image(), avoided, began);
        if self.balancing.is_plan_outdated.get()
            || inputs.avoided != planned_on.avoided
            || !has_same_premises(&inputs.image, &planned_on.image)
        {
            return moves.clear();
        }
        let startable = balancer.take_startable(&inputs, moves);
        self.start_moves(balancer, startable, planned_on, began)
            .await;
    }

    /// What fails here is planned again in the next round.
    async fn start_moves(
        &self,
        balancer: &mut Balancer,
        moves: Vec<Move>,
        planned_on: &Inputs,
        began: Instant,
    ) {
        if moves.is_empty() {
            return;
        }
        let event = ControllerEvent::Balance {
            planned_on: Arc::clone(&planned_on.image),
            moves: moves.clone(),
        };
        let decided = self.submit(event).await;
        // Even after an error, the moves may have been stored.
        balancer.observe_moves(&self.image(), &moves, began.elapsed());
        if decided.is_ok_and(|it| it.has_changed) {
            self.record_moves(&moves);
        }
    }
}
