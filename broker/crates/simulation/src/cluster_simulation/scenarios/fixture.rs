//! The fixture for scripted scenarios: one partition with three replicas, a client, and helpers for
//! faults and waits.

use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::PartitionImage;
use corelog_protocol::Acks;

use super::super::clients::client::{Client, Target, UNLIMITED_TRIES};
use super::super::clients::producer::{self, Batch};
use super::super::clients::{admin, moves, reader};
use super::super::cluster::Cluster;
use super::super::model::{ExitKind, PartitionId};
use super::super::plan::{Node, id_of, node_of};
use super::super::random::pause;
use super::super::waiting::poll;
pub(super) use super::super::waiting::within;

const TOPIC: &str = "scene";

pub(super) struct Fixture {
    pub(super) cluster: Rc<Cluster>,
    pub(super) client: Client,
    pub(super) partition_id: PartitionId,
}

impl Fixture {
    /// Creates a topic, with one partition per broker unless the controllers are dedicated. Selects
    /// partition 0 and writes a few records to it.
    pub(super) async fn set(cluster: &Rc<Cluster>, durability: &str) -> Self {
        let mut client = Client::new(cluster);
        let partitions = if cluster.plan.dedicated.is_empty() {
            3
        } else {
            1
        };
        let topic = admin::topic(TOPIC, partitions, 3, &[("durability", durability)]);
        let mut fixture = Self {
            cluster: Rc::clone(cluster),
            partition_id: admin::set_up(&mut client, vec![topic]).await[0],
            client,
        };
        fixture.write(2).await;
        fixture
    }

    pub(super) fn state(&self) -> PartitionImage {
        self.cluster.state(self.partition_id).unwrap()
    }

    /// The leader, and the other replicas in the order in which they would be elected.
    pub(super) fn replicas_leader_first(&self) -> [Node; 3] {
        let state = self.state();
        let others = state
            .replicas
            .iter()
            .filter(|it| Some(**it) != state.leader);
        let all: Vec<Node> = state
            .leader
            .iter()
            .chain(others)
            .copied()
            .map(node_of)
            .collect();
        all.try_into().unwrap()
    }

    /// Produces with acks=all until `batches` batches are acknowledged.
    pub(super) async fn write(&mut self, batches: usize) {
        let (client, partition_id) = (&mut self.client, self.partition_id);
        within(&self.cluster, "an acknowledgement", async {
            for _ in 0..batches {
                while !producer::produce(client, partition_id, None, None).await {}
            }
        })
        .await;
    }

    /// Produces once, and returns whether that was acknowledged.
    pub(super) async fn try_write(&mut self, node: Node, acks: Acks) -> bool {
        let batch = Batch::new(&self.client, self.partition_id, None, None);
        producer::send(&mut self.client, 1, Target::Node(node), &batch, acks).await
    }

    /// Produces to `node` with acks=1 until `batches` batches are acknowledged.
    pub(super) async fn write_acks_one(&mut self, node: Node, batches: usize) {
        let cluster = Rc::clone(&self.cluster);
        within(&cluster, "an acknowledgement at acks=1", async {
            for _ in 0..batches {
                while !self.try_write(node, Acks::Leader).await {}
            }
        })
        .await;
    }

    /// Retries ListOffsets until `node` returns the latest offset.
    pub(super) async fn list_end(&mut self, node: Node) {
        let listed = reader::list_end(
            &mut self.client,
            UNLIMITED_TRIES,
            Target::Node(node),
            self.partition_id,
        );
        within(&self.cluster, "the end of the log", listed).await;
    }

    /// Sends ListOffsets once; it may fail.
    pub(super) async fn try_list_end(&mut self, node: Node) {
        reader::list_end(&mut self.client, 1, Target::Node(node), self.partition_id).await;
    }

    pub(super) async fn until(&self, what: &str, condition: impl Fn(&PartitionImage) -> bool) {
        let holds = || condition(&self.state());
        within(&self.cluster, what, poll(1..3, &holds)).await;
    }

    pub(super) async fn until_in_sync(&self, nodes: &[Node]) {
        let condition = |it: &PartitionImage| {
            let in_sync = &it.in_sync_replicas;
            in_sync.len() == nodes.len() && nodes.iter().all(|it| in_sync.contains(&id_of(*it)))
        };
        self.until(&format!("{} replicas in sync", nodes.len()), condition)
            .await;
    }

    /// Waits for and returns a leader other than `node`.
    pub(super) async fn until_deposed(&self, node: Node) -> Node {
        let condition = |it: &PartitionImage| it.leader.is_some_and(|it| it != id_of(node));
        self.until("the next leader", condition).await;
        self.replicas_leader_first()[0]
    }

    /// Starts it, and waits until it serves.
    pub(super) async fn start(&self, node: Node) {
        self.cluster.start(node);
        self.until("a start", |_| {
            self.cluster.model().process_runs.serves(node)
        })
        .await;
    }

    /// Stops it cleanly. Its service manager starts it again after a moment.
    pub(super) async fn stop(&self, node: Node) {
        self.cluster.ask_to_stop(node);
        self.cluster.close_idle_connections(node);
        self.until("a stop", |_| !self.cluster.is_running(node))
            .await;
    }

    /// Requests elections until `node`, the preferred replica, is the leader.
    pub(super) async fn elect_preferred_leader(&mut self, node: Node) {
        let cluster = Rc::clone(&self.cluster);
        within(&cluster, "the preferred leader", async {
            while self.state().leader != Some(id_of(node)) {
                moves::elect_preferred(&mut self.client, self.partition_id).await;
                pause(20..50).await;
            }
        })
        .await;
    }

    pub(super) fn kill(&self, node: Node) {
        self.cluster.end(node, ExitKind::Kill);
    }

    pub(super) fn cut_power(&self, node: Node) {
        self.cluster.end(node, ExitKind::PowerCut);
    }

    pub(super) fn pause(&self, node: Node) {
        self.cluster.log_event(node, "is paused");
        self.cluster.machine(node).pause();
    }

    pub(super) fn resume(&self, node: Node) {
        self.cluster.log_event(node, "goes on");
        self.cluster.machine(node).resume();
    }

    pub(super) fn delay(&self, from: Node, to: Node, millis: u64) {
        (self.cluster).slow_link(from, to, Duration::from_millis(millis));
    }

    /// Heals the routes between the node and the dedicated controllers.
    pub(super) fn reconnect_to_quorum(&self, node: Node) {
        self.cluster
            .reconnect(node, self.cluster.plan.dedicated.clone());
    }

    pub(super) fn heal(&self) {
        self.cluster.note("all routes are back");
        self.cluster.world.heal_all();
    }
}
