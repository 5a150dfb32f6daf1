//! Scenarios with acks=0 producers that never look their leader up again.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::PartitionImage;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::produce as kafka;
use corelog_protocol::native::{ProducePartition, ProduceRequest};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Acks, Compression, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::{timeout, unix_millis};
use futures_util::future::{join, join_all};

use super::super::clients::client::Client;
use super::super::clients::connection::ClientConnection;
use super::super::clients::{moves, unchecked};
use super::super::cluster::Cluster;
use super::super::model::{PartitionId, Value, key_of};
use super::super::plan::{KAFKA_PORT, Node, Plan, id_of};
use super::super::random::pause;
use super::fixture::{Fixture, within};

pub(super) fn plan() -> Plan {
    let mut plan = Plan::dedicated_controllers();
    // This opens Kafka's port.
    plan.has_consumers = true;
    plan.shard_counts = &[1, 2, 3];
    plan.session_ms = 9_000;
    plan
}

/// The leader moves twice, its first replica is removed, and then it moves back there. All the
/// while, each broker is sent records.
pub(super) async fn the_leader_moves(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, third] = fixture.replicas_leader_first();
    let mut writers = connect(&fixture, &[first, second, third]).await;
    write_during(&mut writers, 20, async {
        move_to(&mut fixture, &[second, third, first]).await;
        move_to(&mut fixture, &[third, second]).await;
        move_to(&mut fixture, &[first, second]).await;
    })
    .await;
    check_stored(&mut fixture, &writers).await;
}

/// Each broker is sent records, while the partition [moves](super::super::shard_moves) between shards.
pub(super) async fn the_shard_changes(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let mut writers = connect(&fixture, &fixture.replicas_leader_first()).await;
    write_during(&mut writers, 8, pause(1_000..1_001)).await;
    check_stored(&mut fixture, &writers).await;
}

/// The leader learns only after its pause and its lease's grace period that its offer was accepted.
pub(super) async fn the_controller_responds_late(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, third] = fixture.replicas_leader_first();
    let mut writers = connect(&fixture, &[first]).await;
    write_during(&mut writers, 40, async {
        // The wait for the successor leaves time to delay the offer alone.
        fixture.delay(second, first, 150);
        pause(200..201).await;
        let (id, replicas) = (fixture.partition_id, Some(vec![second, third]));
        let mut operator = Client::new(cluster);
        let delay_offer = async {
            let has_begun =
                |it: &PartitionImage| it.successor.is_some() || it.leader != Some(id_of(first));
            fixture.until("a successor", has_begun).await;
            pause(60..61).await;
            for controller in cluster.plan.dedicated.clone() {
                fixture.delay(first, controller, 1_300);
            }
        };
        join(moves::reassign(&mut operator, id, replicas), delay_offer).await;
        pause(2_000..2_001).await;
        fixture.heal();
        fixture
            .until("the reassignment", |it| it.replicas.len() == 2)
            .await;
    })
    .await;
    check_stored(&mut fixture, &writers).await;
}

/// A producer that stays with a follower gets the end of the stream, and may still write. A produce
/// whose acknowledgement could not reach it is not appended.
pub(super) async fn a_producer_stays_stale(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, second, third] = fixture.replicas_leader_first();
    let mut writers = connect(&fixture, &[second]).await;
    write_during(&mut writers, 400, pause(8_500..8_501)).await;
    expect_end_of_stream(cluster, &mut writers).await;
    write_during(&mut writers, 40, async {
        move_to(&mut fixture, &[second, third, first]).await;
    })
    .await;
    let mut unanswered = Vec::new();
    for writer in &mut writers {
        unanswered.push(writer.send(Acks::All).await);
    }
    write_during(&mut writers, 40, async {}).await;
    let stored = check_stored(&mut fixture, &writers).await;
    if unanswered.iter().any(|it| stored.contains(it)) {
        cluster.fail("a produce is appended that cannot be acknowledged".to_owned());
    }
}

/// A stopping leader forwards for as long as kafka-go may take to refresh its metadata, and then
/// stops although the connections are still open.
pub(super) async fn the_leader_stops(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [leader, ..] = fixture.replicas_leader_first();
    let mut writers = connect(&fixture, &[leader]).await;
    write_during(&mut writers, 200, async {
        cluster.ask_to_stop(leader);
        fixture.until_deposed(leader).await;
        pause(6_000..6_001).await;
    })
    .await;
    expect_end_of_stream(cluster, &mut writers).await;
    fixture.stop(leader).await;
    check_stored(&mut fixture, &writers).await;
}

/// One connection, and the records that it has sent at acks=0.
struct Writer {
    cluster: Rc<Cluster>,
    partition_id: PartitionId,
    node: Node,
    is_kafka: bool,
    connection: ClientConnection,
    sent: Vec<Value>,
}

impl Writer {
    /// Ignores a failure, which shows as a lost record.
    async fn send(&mut self, acks: Acks) -> Value {
        let (topic_id, partition) = self.partition_id;
        let value = self.cluster.model().records.send(self.partition_id, None);
        self.cluster.model().count("unpaced requests");
        let mut batch = BatchBuilder::new(Compression::None, 128);
        let (time, bytes) = (Timestamp::new(unix_millis()), value.to_le_bytes());
        batch
            .append(time, Some(&[key_of(value)]), Some(&bytes), &[])
            .unwrap();
        let batch = batch.finish(None).to_vec();
        if self.is_kafka {
            let request = kafka::ProduceRequest {
                transactional_id: None,
                acks: if acks == Acks::None { 0 } else { -1 },
                timeout_ms: 30_000,
                topic_data: vec![kafka::TopicProduceData {
                    name: "",
                    topic_id,
                    partition_data: vec![kafka::PartitionProduceData {
                        index: partition.get(),
                        records: Some(&batch),
                    }],
                }],
            };
            self.connection
                .send_kafka(KafkaApi::Produce, 13, &request)
                .await;
        } else {
            let request = ProduceRequest {
                acks,
                // Shorter than a slow transfer.
                timeout_ms: 500,
                transactional_id: None,
                partitions: &[ProducePartition {
                    topic_id,
                    partition,
                    leader_epoch: (acks == Acks::None).then_some(LeaderEpoch::ZERO),
                    length: batch.len() as u32,
                }],
            };
            self.connection.send(&request, &batch).await;
        }
        value
    }
}

/// Connects to each node in both protocols.
async fn connect(fixture: &Fixture, nodes: &[Node]) -> Vec<Writer> {
    let mut writers = Vec::new();
    for (node, is_kafka) in nodes.iter().flat_map(|it| [(*it, false), (*it, true)]) {
        let native = fixture.cluster.address(node);
        let port = if is_kafka { KAFKA_PORT } else { native.port() };
        let mut connection = ClientConnection::dial(SocketAddr::new(native.ip(), port))
            .await
            .unwrap();
        if !is_kafka {
            connection.handshake(None).await.unwrap();
        }
        writers.push(Writer {
            cluster: Rc::clone(&fixture.cluster),
            partition_id: fixture.partition_id,
            node,
            is_kafka,
            connection,
            sent: Vec::new(),
        });
    }
    writers
}

/// Writes from shortly before `events` until shortly after them.
async fn write_during(writers: &mut [Writer], max_pause_ms: u64, events: impl Future<Output = ()>) {
    let is_over = &Cell::new(false);
    let writing = writers.iter_mut().map(|writer| async move {
        while !is_over.get() {
            let value = writer.send(Acks::None).await;
            writer.sent.push(value);
            pause(0..max_pause_ms).await;
        }
    });
    let events = async {
        pause(100..150).await;
        events.await;
        pause(100..150).await;
        is_over.set(true);
    };
    join(join_all(writing), events).await;
}

/// Reassigns the partition, and makes the first of `replicas` its leader.
async fn move_to(fixture: &mut Fixture, replicas: &[Node]) {
    let wanted: Vec<_> = replicas.iter().copied().map(id_of).collect();
    moves::reassign(
        &mut fixture.client,
        fixture.partition_id,
        Some(replicas.to_vec()),
    )
    .await;
    fixture
        .until("the reassignment", |it| it.replicas[..] == wanted[..])
        .await;
    fixture.elect_preferred_leader(replicas[0]).await;
}

async fn expect_end_of_stream(cluster: &Cluster, writers: &mut [Writer]) {
    for writer in writers {
        let read = timeout(Duration::from_millis(100), writer.connection.readable()).await;
        if !matches!(read, Ok(None)) {
            cluster.fail("the broker has not closed its side of the connection".to_owned());
        }
    }
}

/// Fails unless the log has each writer's records once and in order. Returns all that it has.
async fn check_stored(fixture: &mut Fixture, writers: &[Writer]) -> Vec<Value> {
    let (cluster, client, id) = (&fixture.cluster, &mut fixture.client, fixture.partition_id);
    let mut stored: Vec<Value> = Vec::new();
    within(cluster, "the last acks=0 records", async {
        while !writers
            .iter()
            .all(|it| stored.contains(it.sent.last().unwrap()))
        {
            let fetched = unchecked::fetch(client, id, Offset::new(stored.len() as i64)).await;
            stored.extend(fetched.iter().map(|it| it.value));
            pause(1..5).await;
        }
    })
    .await;
    for Writer {
        node,
        is_kafka,
        sent,
        ..
    } in writers
    {
        let found: Vec<Value> = stored
            .iter()
            .copied()
            .filter(|it| sent.contains(it))
            .collect();
        if found != *sent {
            cluster.fail(format!(
                "broker {} got the acks=0 records {sent:?} (in Kafka's protocol: {is_kafka}), and the log has {found:?}",
                id_of(*node)
            ));
        }
    }
    stored
}
