//! The active controller's rounds of balancing.
//!
//! No plan outlasts a round. Each round plans the whole cluster anew, and starts the moves as the
//! brokers can receive them. Times are durations since this node became the controller, so a wait
//! that began under an earlier one begins again.

mod cancellation;
mod dead;
mod pacing;
mod snapshot;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_metadata::{
    BALANCE_LEVEL, BalanceRule, Incarnation, MetadataImage, PartitionImage, Replicas, SLOTS_LEVEL,
    TopicImage, UnmetRule,
};
use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use self::dead::{outage, throttled_replacements};
use crate::cluster::BrokerState;
use crate::copies::Copies;
use crate::measurements::{Measurements, partitions_of};
use crate::planner::Planner;
use crate::settings::BalanceSettings;
use crate::slots::{ShardPlanner, SlotChange, may_have_busy_shard};

/// What the active controller remembers between rounds. Cheap to clone.
#[derive(Clone, Default, Debug)]
pub struct Balancer {
    /// Since when each broker has been fenced (`None`), or live in this incarnation.
    brokers: BTreeMap<BrokerId, (Option<Incarnation>, Duration)>,
    measurements: Arc<Measurements>,
    /// When each resting partition was last seen moving.
    moved_at: BTreeMap<TopicPartition, Duration>,
    /// When each resting partition got another slot.
    slot_changed_at: BTreeMap<TopicPartition, Duration>,
    copies: Copies,
    /// When a copy to each of these brokers was cancelled because it stood still.
    stalled_at: BTreeMap<BrokerId, Duration>,
}

/// What a decision is based on, beside the brokers' reports.
#[derive(Clone, Debug)]
pub struct Inputs {
    pub image: Arc<MetadataImage>,
    pub settings: BalanceSettings,
    /// The brokers that are unfit or on probation.
    pub avoided: Vec<BrokerId>,
    pub now: Duration,
}

#[derive(Default, Debug)]
pub struct Round {
    /// The reassignments to start or cancel now.
    pub moves: Vec<Move>,
    /// The moves that must wait, the most urgent first: see [`Balancer::take_startable`].
    pub deferred: Vec<Move>,
    /// The brokers that are to be replaced, as voters too.
    pub dead: Vec<BrokerId>,
    /// The brokers that have served for long enough to take a live node's vote.
    pub stable: Vec<BrokerId>,
    pub unmet: Vec<UnmetRule>,
    /// Why some or all rules are not applied yet.
    pub waiting: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    pub id: TopicPartition,
    pub from: Replicas,
    pub to: Replicas,
    pub rule: BalanceRule,
    /// Why this takes back a move of `rule`, if it does.
    pub cancelled_because: Option<String>,
}

impl Move {
    /// Whether the partition has, or is being moved to, the replicas of this move.
    fn is_shown_by(&self, image: &MetadataImage) -> bool {
        let found = image.partition(self.id.topic_id, self.id.partition);
        found.is_some_and(|(_, state)| state.target().eq(self.to.iter().copied()))
    }
}

impl Inputs {
    /// Whether [`Balancer::round`] will look at the brokers' reports.
    pub fn is_active(&self) -> bool {
        self.settings.is_enabled && self.image.feature_level >= BALANCE_LEVEL
    }

    fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &TopicImage, &PartitionImage)> {
        let topics = self.image.topics();
        topics.flat_map(|topic| partitions_of(topic).map(move |(id, state)| (id, &**topic, state)))
    }
}

impl Balancer {
    /// Call with each new image, so that a broker that restarts between two rounds is noticed.
    pub fn observe(&mut self, image: &MetadataImage, now: Duration) {
        self.brokers.retain(|id, _| image.brokers.contains_key(id));
        for broker in image.brokers.values() {
            let state = (!broker.fenced).then_some(broker.incarnation);
            let known = self.brokers.entry(broker.id).or_insert((state, now));
            if known.0 != state {
                *known = (state, now);
            }
        }
    }

    /// `measurements` must reflect the image.
    pub fn round(&mut self, inputs: &Inputs, measurements: Arc<Measurements>) -> Round {
        let (image, settings, now) = (&*inputs.image, &inputs.settings, inputs.now);
        self.observe(image, now);
        if !inputs.is_active() {
            (self.measurements, self.copies) = Default::default();
            let waiting = settings.is_enabled.then(|| {
                format!(
                    "nothing moves below feature level {BALANCE_LEVEL}: `corelog cluster upgrade --finalize` raises it"
                )
            });
            return Round {
                waiting,
                ..Round::default()
            };
        }
        self.measurements = measurements;
        self.update_backoffs(inputs);
        let mut round = Round {
            moves: self.cancellations(inputs),
            waiting: self.why_unstable(inputs, &self.measurements),
            ..Round::default()
        };
        let cluster = self.snapshot(inputs, &round.moves);
        let outage = outage(inputs, &cluster);
        let mut rules = Vec::from(BalanceRule::ALL);
        rules.retain(|rule| match rule {
            BalanceRule::Dead => outage.is_none(),
            BalanceRule::Full => true,
            BalanceRule::Racks | BalanceRule::Counts | BalanceRule::Leaders => {
                round.waiting.is_none()
            }
        });
        let dead = cluster.brokers.iter();
        let dead = dead.filter(|it| it.state == BrokerState::Dead && outage.is_none());
        round.dead.extend(dead.map(|it| it.id));
        round.stable.extend(image.live_brokers().map(|it| it.id));
        (round.stable).retain(|it| self.time_in_state(*it, now) >= settings.stable_after);

        let mut planner = Planner::new(&cluster);
        planner.apply(&rules);
        round.unmet.extend(outage);
        round.unmet.extend(throttled_replacements(inputs));
        round.unmet.extend(self.racks_down(inputs));
        round.unmet.extend(self.drained_and_down(inputs));
        (round.unmet).extend(rules.iter().flat_map(|rule| planner.unmet(*rule)));
        if round.waiting.is_none() || !round.unmet.is_empty() {
            round.unmet.extend(self.passed_over(inputs));
        }
        let planned = planner.changes().map(|(partition, rule, to)| Move {
            id: cluster.partitions[partition].id,
            from: cluster.partitions[partition].replicas.clone(),
            to,
            rule,
            cancelled_because: None,
        });
        round.deferred.extend(planned);
        (round.moves).extend(self.take_startable(inputs, &mut round.deferred));
        round
    }

    /// Call once the controller has decided on `moves`, since one may end before the next round sees
    /// it. Those that `image` does not show were dropped, and their partitions do not rest.
    pub fn observe_moves(&mut self, image: &MetadataImage, moves: &[Move], now: Duration) {
        let is_resting = |it: &&Move| starts_backoff(it.rule) && it.is_shown_by(image);
        let resting = moves.iter().filter(is_resting);
        self.moved_at.extend(resting.map(|it| (it.id, now)));
    }

    /// Whether [`Balancer::plan_slots`] may find anything.
    pub fn may_change_slots(&self, inputs: &Inputs, measurements: &Measurements) -> bool {
        inputs.settings.is_enabled
            && inputs.image.feature_level >= SLOTS_LEVEL
            && self.why_unstable(inputs, measurements).is_none()
            && may_have_busy_shard(&inputs.image, measurements)
    }

    /// The moves between shards to make now. They copy nothing, so none waits for another.
    pub fn plan_slots(&self, inputs: &Inputs, measurements: &Measurements) -> Vec<SlotChange> {
        if !self.may_change_slots(inputs, measurements) {
            return Vec::new();
        }
        let is_resting = |id| {
            let changed_at = self.slot_changed_at.get(&id);
            changed_at.is_some_and(|at| inputs.now - *at < inputs.settings.backoff)
        };
        ShardPlanner::new(&inputs.image, measurements, &is_resting).plan()
    }

    /// Call with the changes that the controller has made.
    pub fn observe_slot_changes(&mut self, changes: &[SlotChange], inputs: &Inputs) {
        let (now, resting) = (inputs.now, &mut self.slot_changed_at);
        resting.retain(|_, at| now - *at < inputs.settings.backoff);
        resting.extend(changes.iter().map(|it| (it.id, now)));
    }

    fn update_backoffs(&mut self, inputs: &Inputs) {
        for (id, _, state) in inputs.partitions() {
            let rule = state.placement.moved_by;
            if state.is_reassigning() && rule.is_some_and(starts_backoff) {
                self.moved_at.insert(id, inputs.now);
            }
        }
        let is_recent = |at: &Duration| inputs.now - *at < inputs.settings.backoff;
        self.moved_at.retain(|_, at| is_recent(at));
        self.stalled_at.retain(|_, at| is_recent(at));
    }

    /// For how long the broker has been fenced, or live.
    fn time_in_state(&self, broker: BrokerId, now: Duration) -> Duration {
        let known = self.brokers.get(&broker);
        known.map_or(Duration::ZERO, |(_, since)| now - *since)
    }

    /// Why the rules that can wait do so. A rolling restart must move nothing, and brokers that are
    /// added together should be filled together.
    fn why_unstable(&self, inputs: &Inputs, measurements: &Measurements) -> Option<String> {
        let settings = &inputs.settings;
        let of_brokers = inputs.image.brokers.values().find_map(|broker| {
            let id = broker.id;
            if broker.fenced {
                let seconds = settings.dead_after.as_secs();
                return (!self.is_long_fenced(inputs, broker))
                    .then(|| format!("broker {id} returns, or has been fenced for {seconds} s"));
            }
            let seconds = settings.stable_after.as_secs();
            match broker.stopping {
                true => Some(format!("broker {id} has restarted")),
                false => (self.time_in_state(id, inputs.now) < settings.stable_after)
                    .then(|| format!("this controller has seen broker {id} serve for {seconds} s")),
            }
        });
        let unmeasured = || "the partitions' traffic is measured".to_owned();
        let until = of_brokers.or_else(|| (!measurements.has_traffic()).then(unmeasured))?;
        Some(format!("racks, counts and leaders wait until {until}"))
    }

    /// The live brokers that get nothing, for a reason that shows nowhere else.
    fn passed_over(&self, inputs: &Inputs) -> impl Iterator<Item = UnmetRule> {
        inputs.image.live_brokers().filter_map(|broker| {
            let id = broker.id;
            let (why, remedy) = match self.stalled_at.get(&id) {
                Some(at) => (
                    "a copy to it stood still",
                    format!(
                        "see its log, and look for a replication throttle. It is tried again in {} s",
                        (*at + inputs.settings.backoff - inputs.now).as_secs()
                    ),
                ),
                None if !self.measurements.has_report(id) => (
                    "its report of disk space and load is missing or absurd",
                    "check that the controller reaches it, and that `df` knows the size of its data directory's file system"
                        .to_owned(),
                ),
                None => return None,
            };
            Some(UnmetRule {
                rule: BalanceRule::Counts,
                what: format!("broker {id} gets no replicas, because {why}"),
                remedy,
            })
        })
    }
}

/// Whether a partition rests after a move by `rule`. A replica takes more of a disk than its log's
/// size, so without the rest it could go back and forth between `Counts` and `Full`. A dead broker
/// that returns should get its share at once.
fn starts_backoff(rule: BalanceRule) -> bool {
    rule != BalanceRule::Dead
}
