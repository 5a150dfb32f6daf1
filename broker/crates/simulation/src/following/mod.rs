//! A seeded replication test: two or three replicas of one partition, each with a real log on its
//! own simulated machine.
//!
//! The test simulates the replication streams, the controller and the clients. It breaks streams,
//! kills, pauses, wipes and powers off machines, and moves the leader often enough to force
//! truncations. After all faults have healed, the replicas must be equal. `model` lists the
//! invariants checked along the way.

mod broker;
mod clients;
mod controller;
mod model;
mod scenario;
mod stream;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::TopicConfig;
use corelog_protocol::{BrokerId, Durability, PartitionIndex, TopicId};
use corelog_replica::partition::canary::{Canary, plant};
use corelog_runtime::sim::{Machine, World};
use corelog_runtime::testing::seeds;
use corelog_runtime::{Notify, random_u64, sleep};
use corelog_types::TopicPartition;

use broker::BrokerProcess;
use controller::Metadata;
use model::{Coverage, Model};

const ID: TopicPartition = TopicPartition {
    topic_id: TopicId::from_bytes([7; 16]),
    partition: PartitionIndex::new(0),
};

/// The state of one run. Each task touches only its own machine's partition; the model inspects all
/// of them.
struct Cluster {
    plan: Plan,
    brokers: Vec<Broker>,
    metadata: RefCell<Metadata>,
    metadata_changed: Notify,
    model: RefCell<Model>,
    /// No more faults are injected, and clients finish their current work.
    is_healing: Cell<bool>,
}

struct Broker {
    id: BrokerId,
    machine: Machine,
    /// Absent while it is down or starting.
    process: RefCell<Option<Rc<BrokerProcess>>>,
    /// An injected fault has not healed yet.
    has_fault: Cell<bool>,
    /// Its replication streams are blocked.
    is_cut_off: Cell<bool>,
    /// It receives no metadata updates.
    is_metadata_stalled: Cell<bool>,
}

/// The configuration drawn from a seed.
struct Plan {
    config: TopicConfig,
    replicas: i32,
    deletes: bool,
    compacts: bool,
    /// Unclean elections are enabled, so only the final state is checked.
    is_unclean: bool,
}

impl Plan {
    fn draw() -> Self {
        let is_unclean = one_in(8);
        let (deletes, compacts) = (one_in(2), !is_unclean && one_in(3));
        let policy = match (deletes, compacts) {
            (true, true) => "compact,delete",
            (false, true) => "compact",
            (_, false) => "delete",
        };
        let settings = [
            ("durability", pick(&["sync", "sync", "written"])),
            ("min.insync.replicas", pick(&["1", "2"])),
            ("cleanup.policy", policy),
            ("retention.bytes", if deletes { "8192" } else { "-1" }),
            ("segment.bytes", "16384"),
            ("segment.ms", pick(&["20", "80"])),
            ("file.delete.delay.ms", "0"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", pick(&["1", "100000"])),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = TopicConfig::default().with_explicit(&BTreeMap::from(settings));
        Self {
            config: config.unwrap(),
            replicas: pick(&[2, 2, 3]),
            deletes,
            compacts,
            is_unclean,
        }
    }

    fn survives_power_cuts(&self) -> bool {
        self.config.durability == Durability::Sync
    }
}

impl Cluster {
    fn new(world: &World) -> Rc<Self> {
        let plan = Plan::draw();
        let broker = |id| Broker {
            id: BrokerId::new(id),
            machine: world.add_machine(),
            process: RefCell::default(),
            has_fault: Cell::new(false),
            is_cut_off: Cell::new(false),
            is_metadata_stalled: Cell::new(false),
        };
        let brokers: Vec<Broker> = (0..plan.replicas).map(broker).collect();
        let replicas = brokers.iter().map(|it| it.id).collect();
        let minimum = plan.config.min_insync_replicas.into();
        Rc::new(Self {
            metadata: RefCell::new(Metadata::new(replicas, minimum)),
            metadata_changed: Notify::new(),
            model: RefCell::default(),
            is_healing: Cell::new(false),
            brokers,
            plan,
        })
    }

    fn broker(&self, id: BrokerId) -> &Broker {
        self.brokers.iter().find(|it| it.id == id).unwrap()
    }

    fn process(&self, id: BrokerId) -> Option<Rc<BrokerProcess>> {
        self.broker(id).process.borrow().clone()
    }

    fn any_broker(&self) -> BrokerId {
        pick(&self.metadata.borrow().replicas)
    }

    /// Changes the controller's metadata.
    fn control<T>(&self, decide: impl FnOnce(&mut Metadata) -> T) -> T {
        let decided = decide(&mut self.metadata.borrow_mut());
        self.metadata_changed.notify_waiters();
        self.check_holders();
        decided
    }
}

fn draw(range: Range<u64>) -> u64 {
    range.start + random_u64() % (range.end - range.start)
}

fn one_in(cases: u64) -> bool {
    draw(0..cases) == 0
}

fn pick<T: Copy>(among: &[T]) -> T {
    among[draw(0..among.len() as u64) as usize]
}

async fn wait_up_to(milliseconds: u64) {
    sleep(Duration::from_micros(draw(1..milliseconds * 1000))).await;
}

/// Runs a seed. Returns its trace hash and coverage, or the violation.
fn run(seed: u64) -> Result<(u64, Vec<Coverage>), String> {
    World::run(seed, async |world| {
        let cluster = Cluster::new(&world);
        scenario::run(&cluster).await;
        let Model { failure, seen, .. } = cluster.model.take();
        failure.map_or_else(|| Ok((world.trace(), seen.into_iter().collect())), Err)
    })
}

#[test]
fn logs_follow_each_other_through_cuts_crashes_and_truncations() {
    for seed in seeds(12) {
        let first = run(seed).unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!(run(seed), Ok(first), "one seed, two traces");
    }
}

/// A coverage check: runs that never truncate prove nothing about truncation.
#[test]
fn the_scenarios_of_following_reach_every_kind_of_repair() {
    let mut missing = Coverage::ALL.to_vec();
    let is_complete = (0..200).any(|seed| {
        let (_, seen) = run(seed).unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        missing.retain(|it| !seen.contains(it));
        missing.is_empty()
    });
    assert!(is_complete, "never seen: {missing:?}");
}

#[test]
fn bugs_planted_in_leaders_and_followers_are_found() {
    for canary in [
        Canary::CountBeforeDurable,
        Canary::ShrinkNotAwaited,
        Canary::JoinBelowHighWatermark,
        Canary::TruncationByHighWatermark,
        Canary::EpochsNotCompared,
        Canary::WaitersNotRejected,
        Canary::RetryNotAwaited,
    ] {
        plant(Some(canary));
        let found = (0..200).find_map(|seed| Some((seed, run(seed).err()?)));
        plant(None);
        let (seed, failure) = found.unwrap_or_else(|| panic!("{canary:?} was not found"));
        println!("{canary:?}, seed {seed}: {failure}");
    }
}
