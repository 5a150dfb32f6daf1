//! Runs one script of loads and outages on a simulated cluster, and checks what its steps expect.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::{LEADER_THROTTLE, PAUSED_UNTIL};
use corelog_protocol::{Acks, BrokerId};
use corelog_runtime::{Task, sleep, spawn};
use futures_util::future::join_all;

use super::super::clients::inspector::healthy_image;
use super::super::cluster::Cluster;
use super::super::model::{PartitionId, ensure};
use super::super::plan::{Node, id_of, node_of};
use super::super::random::pause;
use super::super::runner::SETTLE_TIMEOUT;
use super::super::waiting::{poll_for, within};
use super::changes::{Changes, describe, ids};
use super::commands::{configure_cluster, create_topic, reassign};
use super::script::{Outage, Step};
use super::setup::Setup;
use super::traffic::{self, BACKLOG_BYTES, BURST_PRODUCERS, HOURLY_BYTES};

/// The number of voters, and of most partitions' replicas.
const REPLICAS: usize = 3;
/// With automation off, a partition serves if it takes a record within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// With automation on, it may take twice as long. The same goes for a replacement.
const ACTION_TIMEOUT: Duration = Duration::from_secs(16);
/// Moves come to rest within this many times the length of the rest.
const RESTS_MAX: u32 = 10;
const THROTTLED_TOPIC: &str = "archive";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Automation {
    On,
    /// Every switch is off in the brokers' configuration.
    Off,
    /// The switches are on, and an operator has paused all automatic actions.
    Paused,
}

/// What outlasts a run.
#[derive(Default)]
pub(super) struct Outcome {
    /// For each probe with automation off, whether each partition took a record.
    served: RefCell<VecDeque<Vec<bool>>>,
    /// A fault after which the run goes on, to show the loss or the outage that follows from it.
    pub(super) deferred_fault: OnceCell<String>,
}

pub(super) struct Run {
    cluster: Rc<Cluster>,
    setup: Setup,
    is_automatic: bool,
    outcome: Rc<Outcome>,
    changes: Rc<Changes>,
    /// In the same order in both runs.
    partitions: Vec<PartitionId>,
    load: Vec<Task<()>>,
    /// Whether a step has injected a fault.
    has_faults: bool,
}

impl Run {
    /// Creates a topic that the controller places, and one that is pinned to three zones.
    pub(super) async fn start(
        cluster: &Rc<Cluster>,
        setup: Setup,
        automation: Automation,
        outcome: Rc<Outcome>,
    ) -> Self {
        cluster.model().metadata.has_moves = true;
        cluster.model().records.are_moves_planned = true;
        let is_automatic = automation == Automation::On;
        let mut run = Self {
            cluster: Rc::clone(cluster),
            setup,
            is_automatic,
            outcome,
            changes: Changes::new(cluster, is_automatic),
            partitions: Vec::new(),
            load: Vec::new(),
            has_faults: false,
        };
        if automation == Automation::Paused {
            configure_cluster(cluster, PAUSED_UNTIL, i64::MAX).await;
        }
        cluster.check(until(SETTLE_TIMEOUT, &|| run.check_recovered()).await);
        run.partitions = create_topic(cluster, "orders", setup.partitions, REPLICAS, &[]).await;
        let pinned = create_topic(cluster, "pinned", 1, REPLICAS, &[]).await;
        run.partitions.extend(&pinned);
        reassign(
            cluster,
            &pinned,
            &['a', 'b', 'c'].map(|it| setup.nodes_in(it)[0]),
        )
        .await;
        run.until_healthy().await;
        run
    }

    pub(super) async fn follow(mut self, steps: &[Step]) {
        let cluster = Rc::clone(&self.cluster);
        let _watching = spawn(Rc::clone(&self.changes).watch());
        cluster.note(self.describe_all());
        self.write_backlog(steps).await;
        let _producers = [Acks::None, Acks::Leader].map(|acks| {
            spawn(traffic::produce_sparsely(
                Rc::clone(&cluster),
                self.partitions.clone(),
                acks,
            ))
        });
        for step in steps {
            cluster.note(format_args!("{step:?}"));
            self.take(step).await;
        }
        if !self.has_faults && cluster.model().counts.contains_key("demotions") {
            self.defer("a broker is demoted for nothing but its load".to_owned());
        }
        // A record that is still under way could be appended after the final read.
        cluster.model().records.unappended.clear();
        for server in &cluster.servers {
            server.machine.limit_bandwidth(None);
        }
    }

    async fn take(&mut self, step: &Step) {
        let (cluster, first) = (&Rc::clone(&self.cluster), self.partitions[0]);
        let leader = || cluster.machine(cluster.leader(first).unwrap());
        self.has_faults |= matches!(
            step,
            Step::SlowLinks(_) | Step::SlowDisk(_) | Step::Leave(..)
        );
        match *step {
            Step::Wait(time) => sleep(time).await,
            Step::Produce { percent } => {
                let rate = self.setup.link.bytes_per_second * percent / 100;
                let start = |number| {
                    spawn(traffic::produce_burst(
                        Rc::clone(cluster),
                        first,
                        number,
                        rate,
                    ))
                };
                self.load.extend((0..BURST_PRODUCERS).map(start));
            }
            Step::ReadBacklog { readers } => {
                let start = |_| spawn(traffic::read_backlog(Rc::clone(cluster), first));
                self.load.extend((0..readers).map(start));
            }
            Step::ReadByTheHour(ref cycle) => {
                let cycle = cycle
                    .iter()
                    .map(|busy| Vec::from_iter(busy.iter().map(|it| self.partitions[*it])));
                let reading = traffic::read_by_the_hour(Rc::clone(cluster), cycle.collect());
                self.load.push(spawn(reading));
            }
            Step::EndLoad => self.load.clear(),
            Step::SlowLinks(delay) => {
                for to in &cluster.servers {
                    cluster.world.delay(leader(), &to.machine, delay);
                }
            }
            Step::SlowDisk(delay) => leader().disk().set_delays(delay, Duration::ZERO),
            Step::Leave(ref nodes, outage) => self.take_down(nodes.clone(), outage),
            Step::Return => self.bring_back().await,
            Step::Probe(acks) if self.is_automatic => self.compare_service(acks).await,
            Step::Probe(acks) => self.record_service(acks).await,
            Step::Rest(_) | Step::AwaitReplacement if !self.is_automatic => {}
            Step::Rest(length) => self.await_rest(length).await,
            Step::AwaitReplacement => {
                cluster.check(until(ACTION_TIMEOUT, &|| self.check_replaced()).await)
            }
            Step::Throttle => self.begin_throttled_moves().await,
            Step::LiftThrottle => {
                let image = self.cluster.image();
                if image
                    .topic(THROTTLED_TOPIC)
                    .unwrap()
                    .partitions
                    .iter()
                    .any(|it| it.is_reassigning())
                {
                    cluster.model().count("throttled moves");
                }
                configure_cluster(&self.cluster, LEADER_THROTTLE, i64::MAX).await;
            }
        }
    }

    /// Writes the records that the script's readers fetch.
    async fn write_backlog(&self, steps: &[Step]) {
        let backlog = steps.iter().find_map(|step| match step {
            Step::ReadBacklog { .. } => Some((1, BACKLOG_BYTES)),
            Step::ReadByTheHour(_) => Some((self.setup.partitions, HOURLY_BYTES)),
            _ => None,
        });
        if let Some((partitions, bytes)) = backlog {
            self.write_each(&self.partitions[..partitions], bytes).await;
        }
    }

    fn take_down(&self, away: Vec<Node>, outage: Outage) {
        let cluster = &self.cluster;
        for &node in &away {
            match outage {
                Outage::Crash(exit_kind) => cluster.end(node, exit_kind),
                Outage::Cut => cluster.cut(node, cluster.nodes().filter(|it| !away.contains(it))),
            }
        }
        if matches!(outage, Outage::Cut) {
            cluster.model().count("zones cut off");
        }
        self.changes.set_away(away);
    }

    async fn bring_back(&self) {
        self.cluster.world.heal_all();
        for node in self.changes.away() {
            self.cluster.start(node);
            pause(0..300).await;
        }
        self.changes.set_away(Vec::new());
        self.cluster
            .check(until(SETTLE_TIMEOUT * 2, &|| self.check_recovered()).await);
    }

    async fn record_service(&self, acks: Acks) {
        let probes = self
            .partitions
            .iter()
            .map(|id| traffic::probe(&self.cluster, *id, acks, PROBE_TIMEOUT));
        let served = join_all(probes).await;
        self.outcome.served.borrow_mut().push_back(served);
    }

    async fn compare_service(&self, acks: Acks) {
        let served = self.outcome.served.borrow_mut().pop_front().unwrap();
        let probes =
            self.partitions
                .iter()
                .copied()
                .zip(served)
                .map(|(id, has_served)| async move {
                    if !has_served {
                        return self
                            .cluster
                            .model()
                            .count("partitions stopped with automation off");
                    }
                    self.cluster.model().count("partitions compared");
                    if !traffic::probe(&self.cluster, id, acks, ACTION_TIMEOUT).await {
                        let (name, all) = (self.name_of(id), self.describe_all());
                        self.cluster.fail(format!(
                        "{name} stays stopped for {acks:?}, and serves with automation off\n{all}"
                    ));
                    }
                });
        join_all(probes).await;
    }

    async fn await_rest(&self, length: Duration) {
        let world = &self.cluster.world;
        let began = world.age();
        let check = || -> Result<(), String> {
            let has_rested = world.age() - began.max(self.changes.last_move_at()) >= length;
            ensure!(has_rested, "moves do not come to rest for {length:?}");
            healthy_image(&self.cluster)?;
            self.check_spread()
        };
        match until(length * RESTS_MAX, &check).await {
            Ok(()) => self.cluster.model().count("rests"),
            Err(fault) => self.defer(fault),
        }
    }

    fn check_spread(&self) -> Result<(), String> {
        let zones = self.setup.zones_of(self.voters().into_iter().map(node_of));
        ensure!(
            zones.len() == REPLICAS,
            "the voters lie in the zones {zones:?}"
        );
        for id in &self.partitions {
            let replicas = self.cluster.state(*id).unwrap().replicas;
            let zones = self.setup.zones_of(replicas.iter().copied().map(node_of));
            ensure!(
                zones.len() == replicas.len(),
                "{} lies in the zones {zones:?}",
                self.name_of(*id)
            );
        }
        Ok(())
    }

    /// Moves may be under way, so that the next outage can hit them.
    fn check_recovered(&self) -> Result<(), String> {
        let (image, voters) = (self.cluster.image(), self.voters());
        ensure!(voters.len() >= REPLICAS, "the voters are {voters:?}");
        for node in self.cluster.nodes() {
            let is_current = self.cluster.model().metadata.applied_by(node) == image.offset;
            let serves = is_current && self.cluster.serves(node) && image.is_live(id_of(node));
            ensure!(serves, "broker {} does not serve", id_of(node));
        }
        for id in &self.partitions {
            let state = self.cluster.state(*id).unwrap();
            let is_in_sync = state
                .origin()
                .all(|it| state.in_sync_replicas.contains(&it));
            ensure!(
                is_in_sync,
                "{} does not recover: {}",
                self.name_of(*id),
                describe(&state)
            );
        }
        Ok(())
    }

    fn check_replaced(&self) -> Result<(), String> {
        for broker in self.changes.away().into_iter().map(id_of) {
            for id in &self.partitions {
                let state = self.cluster.state(*id).unwrap();
                let is_replaced = !state.replicas.contains(&broker);
                ensure!(
                    is_replaced,
                    "broker {broker} is not replaced in {}: {}",
                    self.name_of(*id),
                    describe(&state)
                );
            }
        }
        Ok(())
    }

    async fn until_healthy(&self) {
        let check = || healthy_image(&self.cluster).map(drop);
        self.cluster.check(until(SETTLE_TIMEOUT, &check).await);
    }

    /// A throttle lets each leader's first read pass, so there are more moves than leaders.
    async fn begin_throttled_moves(&mut self) {
        let throttled = [("leader.replication.throttled.replicas", "*")];
        let partitions = create_topic(&self.cluster, THROTTLED_TOPIC, 3, 2, &throttled).await;
        self.partitions.extend(&partitions);
        reassign(&self.cluster, &partitions, &[0, 1]).await;
        self.until_healthy().await;
        self.write_each(&partitions, 2_000).await;
        configure_cluster(&self.cluster, LEADER_THROTTLE, 10).await;
        for id in partitions {
            reassign(&self.cluster, &[id], &[0, 3]).await;
            pause(50..100).await;
        }
    }

    async fn write_each(&self, partitions: &[PartitionId], bytes: usize) {
        for id in partitions {
            let writing = traffic::write(&self.cluster, *id, bytes, Acks::All);
            within(&self.cluster, "an acknowledgement", writing).await;
        }
    }

    fn defer(&self, fault: String) {
        self.cluster
            .note(format_args!("the run will fail: {fault}"));
        self.outcome.deferred_fault.get_or_init(|| fault);
    }

    fn describe_all(&self) -> String {
        let controller = self.cluster.model().metadata.controller().map(id_of);
        let mut lines = vec![format!(
            "the voters are {:?}, led by {:?}",
            ids(&self.voters()),
            ids(&controller)
        )];
        for id in &self.partitions {
            let state = self.cluster.state(*id).unwrap();
            lines.push(format!("{} has {}", self.name_of(*id), describe(&state)));
        }
        lines.join("\n            ")
    }

    fn voters(&self) -> Vec<BrokerId> {
        self.cluster
            .model()
            .metadata
            .voters()
            .iter()
            .copied()
            .collect()
    }

    fn name_of(&self, id: PartitionId) -> String {
        self.cluster.model().name_of(id).to_owned()
    }
}

async fn until(limit: Duration, check: &dyn Fn() -> Result<(), String>) -> Result<(), String> {
    poll_for(limit, 30..60, check).await
}
