//! A leader is ahead of its followers at `acks=1`. It must be demoted for a fault and not for its
//! load, and every record that can still reach a follower must survive.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_controller::canary::{Canary, plant};
use corelog_protocol::Acks;
use corelog_runtime::sim::Bandwidth;
use corelog_runtime::{now, spawn};
use futures_util::future::join_all;

use super::super::clients::client::{Client, Target, UNLIMITED_TRIES};
use super::super::clients::producer::{Batch, send};
use super::super::clients::{admin, inspector};
use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, Plan, id_of, node_of};
use super::super::random::{pause, pick};
use super::super::runner::{self, RunReport};
use super::super::waiting::{poll, within};
use super::super::{catch, faults, run_seeds_with};
use super::{Kind, set_conditions};

const TOPIC: &str = "events";
/// Two producers of such records fill the narrow link, and its leader must send twice as much.
const LARGE_RECORD: usize = 40_000;
const NARROW_LINK: u64 = 300_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Story {
    /// No fault.
    FullLink,
    SlowDiskAndFullLink,
    SlowLinks,
    /// The leader reaches only the follower that is not next in the assignment.
    SuccessorCutOff,
    /// The last records can reach nobody, but the partition must go on.
    LargePacketsLost,
}

impl Story {
    const ALL: [Self; 5] = [
        Self::FullLink,
        Self::SlowDiskAndFullLink,
        Self::SlowLinks,
        Self::SuccessorCutOff,
        Self::LargePacketsLost,
    ];

    fn of(seed: u64) -> Self {
        Self::ALL[seed as usize % Self::ALL.len()]
    }
}

struct Load {
    cluster: Rc<Cluster>,
    partition_id: PartitionId,
    record_bytes: Cell<usize>,
    acknowledged: Cell<i64>,
    is_stopping: Cell<bool>,
}

#[test]
fn a_demotion_keeps_the_records_of_acks_one() {
    run_seeds_with(Story::ALL.len() as u64, &run_seed, 1, &[]);
}

#[test]
fn a_busy_leader_that_is_deposed_is_caught() {
    for words in ["for its load", "records are lost"] {
        catch(plant, Canary::BusyLeaderDeposed, words, 20, &run_seed);
    }
}

fn run_seed(seed: u64) -> Result<RunReport, String> {
    runner::simulate(seed, Plan::lagging_followers, |cluster| {
        set_conditions(cluster, Kind::SlowLinks);
        Box::pin(runner::run_and_verify(cluster, |cluster| {
            Box::pin(run(cluster))
        }))
    })
    .map_err(|fault| format!("{:?}: {fault}", Story::of(seed)))
}

async fn run(cluster: &Rc<Cluster>) {
    let story = Story::of(cluster.world.seed());
    let load = Rc::new(within(cluster, "a topic", Load::new(cluster)).await);
    let producers = [(); 2].map(|()| spawn(Rc::clone(&load).produce()));
    pause(3_000..4_000).await;
    let (leader, began) = (load.leader(), now());
    load.begin(story).await;
    let is_demoted = || !cluster.image().demotions.is_empty();
    if story == Story::FullLink {
        while began.elapsed() < Duration::from_secs(12) {
            pause(100..200).await;
            if is_demoted() {
                return cluster.fail("a broker is demoted for its load".to_owned());
            }
        }
    } else {
        while load.leader() == leader {
            pause(100..200).await;
            if began.elapsed() > Duration::from_secs(30) {
                return cluster.fail("the faulty broker still leads".to_owned());
            }
        }
        cluster.note(format_args!(
            "another broker leads after {:?}",
            began.elapsed()
        ));
        pause(1_000..2_000).await;
    }
    load.is_stopping.set(true);
    cluster.machine(leader.unwrap()).limit_bandwidth(None);
    faults::heal(cluster);
    within(cluster, "the last produces", join_all(producers)).await;
    let successor = load.leader().unwrap();
    let log = cluster.model().replicas.log(load.partition_id, successor);
    let lost = load.acknowledged.get() - log.unwrap().log_end_offset().get();
    if lost > 0 && story != Story::LargePacketsLost {
        cluster.fail(format!("{lost} acknowledged records are lost"));
    }
}

impl Load {
    /// Chooses the partition whose leader has the highest id, which is blamed for a single bad link.
    async fn new(cluster: &Rc<Cluster>) -> Self {
        let (mut client, topic) = (Client::new(cluster), admin::plain_topic(TOPIC, 3, 3, &[]));
        let partitions = admin::set_up(&mut client, vec![topic]).await.into_iter();
        poll(10..20, &|| inspector::is_complete(cluster)).await;
        Self {
            cluster: Rc::clone(cluster),
            partition_id: partitions.max_by_key(|it| cluster.leader(*it)).unwrap(),
            record_bytes: Cell::new(1_500),
            acknowledged: Cell::new(0),
            is_stopping: Cell::new(false),
        }
    }

    fn leader(&self) -> Option<Node> {
        self.cluster.leader(self.partition_id)
    }

    async fn produce(self: Rc<Self>) {
        let mut client = Client::persistent(&self.cluster, 10_000);
        let target = Target::Leader(self.partition_id);
        while !self.is_stopping.get() {
            let bytes = self.record_bytes.get();
            let batch = Batch::of_sizes(&client, self.partition_id, None, None, [bytes]);
            if send(&mut client, UNLIMITED_TRIES, target, &batch, Acks::Leader).await {
                self.acknowledged.update(|it| it + 1);
            }
            pause(if bytes == LARGE_RECORD {
                1..10
            } else {
                150..250
            })
            .await;
        }
    }

    async fn begin(&self, story: Story) {
        let (cluster, leader) = (&self.cluster, self.leader().unwrap());
        let state = cluster.state(self.partition_id).unwrap();
        let followers = state.replicas.iter().filter(|it| **it != id_of(leader));
        let followers = Vec::from_iter(followers.copied().map(node_of));
        match story {
            Story::FullLink => self.fill_link(leader),
            Story::SlowDiskAndFullLink => {
                cluster.slow_disk(leader, Duration::from_millis(80));
                pause(0..3_000).await;
                self.fill_link(leader);
            }
            Story::SlowLinks => {
                let delay = Duration::from_millis(pick(&[150, 400, 600]));
                for follower in followers {
                    cluster.slow_link(leader, follower, delay);
                }
            }
            Story::SuccessorCutOff => cluster.drop_packets_above(leader, followers[0], 1_400),
            Story::LargePacketsLost => {
                for follower in followers {
                    cluster.drop_packets_above(leader, follower, 1_400);
                }
            }
        }
    }

    fn fill_link(&self, node: Node) {
        self.record_bytes.set(LARGE_RECORD);
        self.cluster.machine(node).limit_bandwidth(Some(Bandwidth {
            bytes_per_second: NARROW_LINK,
            queue: Duration::from_millis(pick(&[80, 150])),
        }));
    }
}
