//! Members work while disks fill up, the controller moves leaders and replicas, and the cluster is
//! upgraded. Each test waits until its event has happened.

use std::rc::Rc;
use std::time::Duration;

use corelog_controller::testing::alone::found;
use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, SHARE_GROUPS_LEVEL};
use corelog_protocol::{Acks, BrokerId, ErrorCode};
use corelog_runtime::Storage;
use corelog_runtime::sim::NetworkFaults;
use futures_util::future::LocalBoxFuture;

use super::super::clients::client::{Client, Target};
use super::super::clients::producer::{self, Batch};
use super::super::clients::{moves, share};
use super::super::cluster::Cluster;
use super::super::plan::{Node, Plan, id_of, node_of};
use super::super::random::{pause, pick};
use super::super::waiting::within;
use super::super::{run_seeds_with, runner};
use super::connection::ShareConnection;
use super::member;
use super::queue::Queue;
use super::settings::{DEAD_LETTERS, JOBS, ShareSettings};

type Event = fn(&Queue) -> LocalBoxFuture<'_, ()>;

#[test]
fn the_queue_empties_beside_a_full_disk() {
    run(Plan::combined_nodes, |queue| {
        Box::pin(async {
            let node = leader_of(queue, pick(&[JOBS, OFFSETS_TOPIC, DEAD_LETTERS]));
            fill_disks(queue, &[node]).await;
        })
    });
}

#[test]
fn no_record_is_skipped_or_returns_when_all_disks_are_full() {
    run(Plan::combined_nodes, |queue| {
        Box::pin(async {
            fill_disks(queue, &[0, 1, 2]).await;
            pause(1_000..7_000).await;
            for server in &queue.cluster.servers {
                server.machine.disk().leave_room(None);
            }
        })
    });
}

#[test]
fn the_queue_empties_beside_a_demoted_broker() {
    run(Plan::progress, |queue| {
        Box::pin(async {
            let node = leader_of(queue, pick(&[JOBS, OFFSETS_TOPIC]));
            queue.cluster.slow_disk(node, Duration::from_millis(200));
            until(queue, "the demotion", &|it| {
                it.demotions.contains_key(&id_of(node))
            })
            .await;
        })
    });
}

#[test]
fn the_queue_empties_while_the_balancer_moves_it() {
    run(Plan::self_care, |queue| {
        Box::pin(async {
            let cluster = &queue.cluster;
            cluster.model().metadata.has_moves = true;
            for server in &cluster.servers {
                server.machine.disk().set_capacity(Some(1 << 30));
            }
            for node in cluster.plan.founders..cluster.plan.nodes {
                cluster.servers[node].is_in_service.set(true);
                cluster.start(node);
            }
            let is_new = |id: &BrokerId| node_of(*id) >= cluster.plan.founders;
            until(queue, "replicas and leaders on a new broker", &|image| {
                let jobs = image.topic(JOBS).unwrap().partitions.iter();
                let mut all = image.topics().flat_map(|it| &it.partitions);
                jobs.flat_map(|it| &it.in_sync_replicas).any(is_new)
                    && all.any(|it| it.leader.iter().any(is_new))
            })
            .await;
        })
    });
}

#[test]
fn members_are_refused_before_the_upgrade_and_survive_a_rolling_restart() {
    let run = |seed| {
        let plan = || Plan::planned_only().with_share_group(settings());
        runner::simulate(seed, plan, |cluster| Box::pin(upgrade(cluster)))
    };
    run_seeds_with(1, &run, 1, &["clean stops"]);
}

async fn upgrade(cluster: &Rc<Cluster>) {
    let (disk, directory) = (
        cluster.machine(0).disk(),
        cluster.servers[0].directory.get(),
    );
    let founding = async move {
        let storage = Storage::simulated(disk);
        found(storage, id_of(0), directory, "old", SHARE_GROUPS_LEVEL - 1).await;
    };
    cluster.machine(0).run(founding).await;
    let scenario = async {
        for node in cluster.brokers() {
            let mut connection = ShareConnection::dial(cluster, node, "early").await.unwrap();
            let refusal = connection.heartbeat(0, &[JOBS]).await;
            assert_eq!(refusal, Some(Err(ErrorCode::UnsupportedVersion)));
        }
        let mut client = Client::new(cluster);
        within(cluster, "the upgrade", async {
            while !share::finalize_upgrade(&mut client, SHARE_GROUPS_LEVEL).await {
                pause(20..50).await;
            }
        })
        .await;
        work_through(cluster, |queue| Box::pin(moves::roll(&queue.cluster))).await;
    };
    runner::await_and_verify(cluster, Box::pin(scenario)).await;
}

fn settings() -> ShareSettings {
    ShareSettings {
        members: 4,
        partitions: 3,
        lock_duration: Duration::from_millis(500),
        ..ShareSettings::PLAIN
    }
}

fn run(plan: fn() -> Plan, event: Event) {
    let run = |seed| {
        let plan = || plan().with_share_group(settings());
        runner::simulate(seed, plan, |cluster| {
            // Behind a TCP window of a few bytes, a follower rightly never joins the ISR.
            cluster.world.set_weather(NetworkFaults {
                window: 1 << 30,
                ..NetworkFaults::FAIR
            });
            Box::pin(runner::await_and_verify(
                cluster,
                Box::pin(work_through(cluster, event)),
            ))
        })
    };
    run_seeds_with(1, &run, 1, &[]);
}

/// The queue must empty before the event's fault heals, and again afterwards.
async fn work_through(cluster: &Rc<Cluster>, event: Event) {
    let queue = Queue::create(cluster).await;
    cluster.has_client_faults.set(true);
    let (producers, _members) = (queue.start_producers(), member::start_all(&queue));
    pause(300..600).await;
    event(&queue).await;
    pause(100..400).await;
    drop(producers);
    queue.until_empty().await;
    queue.finish().await;
}

/// Produces large records, until a write has found no space.
async fn fill_disks(queue: &Queue, nodes: &[Node]) {
    let (cluster, id) = (&queue.cluster, queue.first_partition(JOBS));
    for &node in nodes {
        cluster.log_event(node, "has a full disk");
        cluster.machine(node).disk().leave_room(Some(0));
    }
    let is_full = |node: &Node| {
        let machine = cluster.machine(*node).address();
        cluster
            .event_log
            .find(machine, "no space left on the disk")
            .is_some()
    };
    let mut client = Client::new(cluster);
    within(cluster, "a full disk", async {
        while !nodes.iter().any(is_full) {
            let batch = Batch::of_sizes(&client, id, None, None, [10_000]);
            producer::send(&mut client, 1, Target::Leader(id), &batch, Acks::All).await;
            pause(10..50).await;
        }
    })
    .await;
}

fn leader_of(queue: &Queue, topic: &str) -> Node {
    let state = queue.cluster.state(queue.first_partition(topic));
    node_of(state.unwrap().leader.unwrap())
}

async fn until(queue: &Queue, what: &str, condition: &dyn Fn(&MetadataImage) -> bool) {
    let image = || queue.cluster.model().metadata.newest().unwrap();
    within(&queue.cluster, what, async {
        while !condition(&image()) {
            pause(10..20).await;
        }
    })
    .await;
}
