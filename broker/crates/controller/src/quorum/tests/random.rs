//! Seeded runs of three to five nodes with random proposals, membership changes and faults. After
//! all faults heal, the nodes must agree on a log with every acknowledged entry.

use std::time::Duration;

use corelog_protocol::BrokerId;
use corelog_runtime::random_u64;
use corelog_runtime::sim::World;
use corelog_runtime::testing::seeds;

use super::super::members;
use super::cluster::Cluster;
use super::remove_member;
use crate::canary::Canary;
use crate::store::{RaftNodeId, Vote};

const STEPS: usize = 150;

#[derive(PartialEq, Debug)]
struct Outcome {
    trace: u64,
    terms: usize,
    created: usize,
    loss: Option<String>,
}

struct Scenario {
    cluster: Cluster,
    /// A node whose disk was replaced. While it is a member, the loss of another could cost the
    /// majority.
    wiped: Option<RaftNodeId>,
}

fn below(bound: u64) -> u64 {
    random_u64() % bound
}

fn run(seed: u64) -> Outcome {
    World::run(seed, async |world| {
        let cluster = Cluster::new(&world, 3 + below(3) as i32);
        cluster.start_all();
        let mut scenario = Scenario {
            cluster,
            wiped: None,
        };
        for _ in 0..STEPS {
            scenario.step();
            // Short pauses interrupt writes and membership changes; long ones let timeouts fire.
            let longest = [2_000, 30_000, 1_000_000][below(3) as usize];
            corelog_runtime::sleep(Duration::from_micros(below(longest))).await;
        }
        scenario.end().await;
        let model = scenario.cluster.model.borrow();
        Outcome {
            trace: world.trace(),
            terms: model.leaders.len(),
            created: model.topics.iter().filter(|it| **it == Some(true)).count(),
            loss: model.loss.clone(),
        }
    })
}

impl Scenario {
    fn step(&mut self) {
        let cluster = &self.cluster;
        let size = *cluster.brokers().end() as u64;
        let [broker, other] = [(); 2].map(|()| 1 + below(size) as i32);
        let (machine, world) = (cluster.machine(broker), &cluster.world);
        match below(50) {
            0 | 1 => machine.cut_power(),
            2 => machine.kill(),
            3 => machine.pause(),
            4 => machine.disk().stall(),
            5 => cluster.isolate(broker),
            6 if broker != other => world.cut_one_way(machine, cluster.machine(other)),
            7 if broker != other => {
                let delay = Duration::from_millis(below(400));
                world.delay(machine, cluster.machine(other), delay);
            }
            8 => self.wipe(broker),
            9 => {
                let machine = machine.clone();
                let closing = cluster.on(broker, async |quorum| quorum.close().await.unwrap());
                corelog_runtime::spawn(async move { closing.await.map(|()| machine.kill()) })
                    .detach();
            }
            10 if below(3) == 0 => cluster
                .brokers()
                .for_each(|it| cluster.machine(it).cut_power()),
            10..=16 => self.heal(),
            // The first three stay voters, so that one disk may always be lost.
            17..=25 if broker > 3 => self.change_members(BrokerId::new(broker)),
            _ => {
                for _ in 0..=below(2) {
                    cluster
                        .brokers()
                        .for_each(|broker| drop(cluster.create(broker, 1)));
                }
            }
        }
    }

    /// Sends the change to every node; only a leader accepts it.
    fn change_members(&self, broker: BrokerId) {
        let what = below(6);
        let members = self.cluster.model.borrow().members();
        let is_formed = members.voters.iter().all(|voters| voters.len() >= 3);
        for asked in self.cluster.brokers().filter(|_| is_formed) {
            drop(self.cluster.on(asked, async move |quorum| match what {
                0 => remove_member(&quorum, broker).await,
                _ => quorum.set_wants_vote(broker, what > 2).await,
            }));
        }
    }

    fn wipe(&mut self, broker: i32) {
        let members = self.cluster.model.borrow().members();
        let is_formed = members.voters.iter().all(|voters| voters.len() >= 3);
        let is_replaced = self
            .wiped
            .is_none_or(|node| members::is_removed(&members, node));
        if let Some(quorum) = self.cluster.quorum(broker)
            && members.nodes.contains_key(&quorum.node())
            && is_formed
            && is_replaced
        {
            self.wiped = Some(quorum.node());
            self.cluster.replace_disk(broker);
        }
    }

    fn heal(&self) {
        self.cluster.world.heal_all();
        for broker in self.cluster.brokers() {
            self.cluster.machine(broker).resume();
            self.cluster.machine(broker).disk().resume();
        }
        self.cluster.start_all();
    }

    /// Returns whether all nodes agree or data is lost. Removed nodes rejoin.
    fn repair(&self) -> bool {
        let cluster = &self.cluster;
        let members = cluster.model.borrow().members();
        for broker in cluster.brokers() {
            if cluster
                .quorum(broker)
                .is_some_and(|it| members::is_removed(&members, it.node()))
            {
                cluster.replace_disk(broker);
            }
        }
        self.heal();
        self.has_loss() || cluster.is_settled()
    }

    fn has_loss(&self) -> bool {
        self.cluster.model.borrow().loss.is_some()
    }

    async fn end(&self) {
        let cluster = &self.cluster;
        let works = async || {
            self.repair().then_some(())?;
            let mut works = self.has_loss();
            for broker in cluster.brokers() {
                works = works || matches!(cluster.create(broker, 1).await, Some(Ok(())));
            }
            works.then_some(())
        };
        cluster.until("the cluster to work again", works).await;
        cluster
            .until("all to agree", async || self.repair().then_some(()))
            .await;
        if !self.has_loss() {
            cluster.check_topics();
        }
    }
}

#[test]
fn no_committed_entry_is_lost_and_a_term_has_one_leader() {
    let (mut runs, mut terms, mut created) = (0, 0, 0);
    for seed in seeds(8) {
        let outcome = run(seed);
        assert_eq!(outcome.loss, None);
        (runs, terms, created) = (runs + 1, terms + outcome.terms, created + outcome.created);
    }
    println!("{runs} runs had {terms} leaders, and {created} topics were created");
    assert!(runs < 8 || (terms > 2 * runs && created > 10 * runs));
}

#[test]
fn one_seed_gives_one_trace() {
    for seed in seeds(2) {
        assert_eq!(run(seed), run(seed));
    }
}

fn first_loss(planted: Canary, run: impl Fn(u64) -> Option<String>) -> String {
    let loss = planted.planted(|| (0..40).find_map(run));
    loss.expect("the planted bug is found")
}

#[test]
fn an_image_that_is_shown_before_it_is_durable_is_found() {
    let loss = first_loss(Canary::ImageBeforeFlush, |seed| run(seed).loss);
    assert!(loss.contains("lacks an image"));
}

/// A voter loses power right after voting. If it forgot the vote, it could vote twice in the term
/// (KAFKA-10533). Random runs rarely hit this window, because the next entry fsyncs the vote too.
#[test]
fn votes_survive_power() {
    let run = |seed| {
        World::run(seed, async |world| {
            let cluster = Cluster::formed(&world, 3).await;
            let (leader, term) = cluster.leader().await;
            let voter = leader % 3 + 1;
            cluster.machine(leader).cut_power();
            let voted = cluster.on(voter, async move |quorum| {
                let has_voted = || Vote::from(quorum.node.report().vote).term > term;
                quorum.node.until(|| has_voted().then_some(())).await;
            });
            voted.await.unwrap();
            cluster.machine(voter).cut_power();
            cluster.start(voter);
            let loss = || cluster.model.borrow().loss.clone();
            let has_started = async || cluster.quorum(voter).map(drop).or(loss().map(drop));
            cluster.until("the voter to start", has_started).await;
            loss()
        })
    };
    assert_eq!(seeds(4).find_map(run), None);
    assert!(first_loss(Canary::VoteNotFlushed, run).contains("forgotten its vote"));
}
