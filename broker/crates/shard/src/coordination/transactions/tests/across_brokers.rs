//! A coordinator on one machine, and one of its transactions' two partitions on another.

use std::net::SocketAddr;

use corelog_metadata::{BrokerRegistration, PartitionImage};
use corelog_protocol::{LeaderEpoch, ProducerEpoch, TopicId};
use corelog_runtime::sim::{Machine, World};
use corelog_runtime::{Listener, spawn};

use super::*;

const OTHER: BrokerId = BrokerId::new(2);
const NEAR: TopicPartition = BOTH[0];
const FAR: TopicPartition = BOTH[1];
const SECOND: Duration = Duration::from_secs(1);

fn image() -> MetadataImage {
    let mut records = image_with(&STATE.image()).to_records();
    for record in &mut records {
        if let MetadataRecord::TopicCreated { id, partitions, .. } = record
            && *id == DATA.id
        {
            partitions[1] = PartitionImage::with_replicas(&[OTHER]);
        }
    }
    records.retain(|it| matches!(it, MetadataRecord::TopicCreated { .. }));
    let registered = [BROKER, OTHER].map(|id| {
        MetadataRecord::BrokerRegistered(BrokerRegistration {
            incarnation: INCARNATION,
            ..BrokerRegistration::new(id, &format!("10.0.0.{id}"), 9190, 1)
        })
    });
    let empty = MetadataImage::empty(BrokerDefaults::default());
    empty.apply(registered.iter().chain(&records)).unwrap()
}

/// A broker on a machine of its own. The coordinator is on the first.
struct Node {
    machine: Machine,
    broker: Rc<Broker>,
}

impl Node {
    async fn start(machine: Machine, id: BrokerId) -> Self {
        let (disk, address) = (machine.disk(), machine.address());
        let start = async move {
            let broker =
                Broker::start_as(&disk, 0, id, image(), TransactionConfig::default()).await;
            let config = BrokerConfig {
                broker_id: id,
                ..BrokerConfig::default()
            };
            let (peer_acceptor, mut endpoints) = corelog_peer::peer_acceptor(1);
            let listener = Listener::bind(SocketAddr::new(address, 9190)).unwrap();
            spawn(corelog_peer::accept(listener, peer_acceptor)).detach();
            broker
                .shard
                .serve_peer_connections(&config, None, endpoints.shards.remove(0));
            Rc::new(broker)
        };
        let broker = machine.run(start).await.unwrap();
        Self { machine, broker }
    }

    async fn run<T: 'static>(&self, work: impl AsyncFnOnce(&Broker) -> T + 'static) -> T {
        let broker = Rc::clone(&self.broker);
        self.machine
            .run(async move { work(&broker).await })
            .await
            .unwrap()
    }

    async fn init(&self) -> ProducerIdAndEpoch {
        self.run(async |it| it.init("a").await.unwrap()).await
    }

    /// Produces the record with sequence `number` to a partition.
    async fn write(
        &self,
        to: TopicPartition,
        (producer, transaction_version): (ProducerIdAndEpoch, TransactionVersion),
        number: i32,
    ) -> Result<(), ErrorCode> {
        let write = async move |broker: &Broker| {
            let sender = TransactionalProducer {
                transactional_id: "a".try_into().unwrap(),
                transaction_version,
                accepted_at: now(),
            };
            let batch = batch_at(&number.to_string(), Some(producer), Sequence::new(number));
            let outcome = broker
                .router
                .produce(append_of(to, None, batch), Some(sender))
                .await;
            outcome.result.map(drop).map_err(|rejection| rejection.code)
        };
        self.run(write).await
    }

    /// Sends AddPartitionsToTxn, as a V1 producer does.
    async fn add_to_transaction(&self, producer: ProducerIdAndEpoch) {
        let add_to_transaction = async move |broker: &Broker| {
            let add_to_transaction = Command::AddPartitions {
                producer,
                partitions: vec![FAR],
                transaction_version: TransactionVersion::V1,
                accepted_at: now(),
            };
            broker.ask("a", add_to_transaction).await.unwrap();
        };
        self.run(add_to_transaction).await;
    }

    async fn end(
        &self,
        (producer, transaction_version): (ProducerIdAndEpoch, TransactionVersion),
        outcome: TransactionOutcome,
    ) {
        let end = async move |broker: &Broker| {
            let end = Command::End {
                producer,
                outcome,
                transaction_version,
                accepted_at: now(),
            };
            broker.ask("a", end).await.unwrap();
        };
        self.run(end).await;
    }

    async fn reaches(&self, state: TransactionState) -> TransactionSummary {
        self.run(async move |it| it.reaches(state).await).await
    }

    async fn committed(&self, id: TopicPartition) -> Vec<String> {
        self.run(async move |it| it.committed(id).await.into_iter().collect())
            .await
    }

    async fn abort(&self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        let abort = async move |it: &Broker| it.router.abort_transaction(FAR, producer).await;
        self.run(abort).await.map_err(|rejection| rejection.code)
    }
}

fn with_two_brokers(seed: u64, scenario: impl AsyncFnOnce(&World, Node, Node)) {
    World::run(seed, async |world| {
        let near = Node::start(world.add_machine(), BROKER).await;
        let far = Node::start(world.add_machine(), OTHER).await;
        scenario(&world, near, far).await;
    });
}

#[test]
fn a_transaction_spans_brokers_and_a_client_is_sent_to_its_coordinator() {
    with_two_brokers(1, async |_, near, far| {
        let by = (near.init().await, TransactionVersion::V2);
        near.write(NEAR, by, 0).await.unwrap();
        far.write(FAR, by, 0).await.unwrap();
        near.end(by, Commit).await;
        near.reaches(TransactionState::CompleteCommit).await;
        assert_eq!(near.committed(NEAR).await, ["0"]);
        assert_eq!(far.committed(FAR).await, ["0"]);

        let describe = async |it: &Broker| {
            it.router
                .transaction("a".try_into().unwrap(), Command::Describe)
                .await
        };
        let reply = far.run(describe).await;
        assert_eq!(reply.result.unwrap_err().code, ErrorCode::NotCoordinator);
        assert_eq!(reply.hint.unwrap().broker, BROKER);
    });
}

#[test]
fn a_batch_is_retried_while_its_coordinator_is_unavailable() {
    with_two_brokers(1, async |world, near, far| {
        let by = (near.init().await, TransactionVersion::V1);
        assert_eq!(
            far.write(FAR, by, 0).await,
            Err(ErrorCode::TransactionAbortable)
        );
        near.add_to_transaction(by.0).await;
        world.cut(&near.machine, &far.machine);
        assert_eq!(
            far.write(FAR, by, 0).await,
            Err(ErrorCode::NotEnoughReplicas)
        );
        world.heal_all();
        assert_eq!(far.write(FAR, by, 0).await, Ok(()));
    });
}

/// The partition's broker loses power between the last record and the commit, and stays down past
/// the transaction timeout. The commit holds, and its marker is eventually written.
#[test]
fn a_commit_waits_for_a_broker_that_is_away() {
    with_two_brokers(1, async |_, near, far| {
        let by = (near.init().await, TransactionVersion::V2);
        near.write(NEAR, by, 0).await.unwrap();
        far.write(FAR, by, 0).await.unwrap();
        far.machine.cut_power();
        near.end(by, Commit).await;
        sleep(2 * TIMEOUT).await;
        let waiting = near.reaches(TransactionState::PrepareCommit).await;
        assert_eq!(waiting.partitions, [FAR]);
        let far = Node::start(far.machine, OTHER).await;
        near.reaches(TransactionState::CompleteCommit).await;
        assert_eq!(far.committed(FAR).await, ["0"]);
    });
}

/// A commit marker is delayed in the network. The coordinator resends it, and the V1 producer
/// begins its next transaction. Then the first marker arrives. The second transaction is aborted
/// and must stay invisible.
fn delay_a_marker() {
    with_two_brokers(1, async |world, near, far| {
        let by = (near.init().await, TransactionVersion::V1);
        let begin = async |number| {
            near.add_to_transaction(by.0).await;
            far.write(FAR, by, number).await.unwrap();
        };
        begin(0).await;
        near.end(by, Commit).await;
        near.reaches(TransactionState::CompleteCommit).await;

        begin(1).await;
        world.delay(&near.machine, &far.machine, 9 * SECOND);
        near.end(by, Commit).await;
        sleep(SECOND).await;
        world.heal_all();
        near.reaches(TransactionState::CompleteCommit).await;

        begin(2).await;
        sleep(9 * SECOND).await;
        near.end(by, Abort).await;
        near.reaches(TransactionState::CompleteAbort).await;
        assert_eq!(far.committed(FAR).await, ["0", "1"], "torn");
    });
}

#[test]
fn a_marker_that_comes_late_does_not_end_the_next_transaction() {
    delay_a_marker();
    let caught = Canary::LateMarkerTaken
        .planted(|| catch_unwind(delay_a_marker).expect_err("the marker does come late"));
    assert!(caught.downcast_ref::<String>().unwrap().contains("torn"));
}

/// A transaction must not be treated as hanging just because its coordinator is unreachable.
#[test]
fn an_operator_aborts_through_the_coordinator_and_nothing_without_it() {
    with_two_brokers(1, async |world, near, far| {
        let by = (near.init().await, TransactionVersion::V2);
        near.write(NEAR, by, 0).await.unwrap();
        far.write(FAR, by, 0).await.unwrap();
        world.cut(&near.machine, &far.machine);
        assert_eq!(
            far.abort(by.0).await,
            Err(ErrorCode::CoordinatorNotAvailable)
        );
        world.heal_all();
        assert_eq!(far.abort(by.0).await, Ok(()));
        near.reaches(TransactionState::CompleteAbort).await;
        assert!(near.committed(NEAR).await.is_empty());
        assert!(far.committed(FAR).await.is_empty());
    });
}

#[test]
fn a_transaction_whose_coordinator_has_lost_its_disk_is_aborted_as_hanging() {
    with_two_brokers(1, async |_, near, far| {
        let by = (near.init().await, TransactionVersion::V2);
        far.write(FAR, by, 0).await.unwrap();
        near.machine.kill();
        sleep(SECOND).await;
        near.machine.replace_disk();
        let _near = Node::start(near.machine, BROKER).await;
        sleep(SECOND).await;
        assert_eq!(far.abort(by.0).await, Ok(()));
        assert!(far.committed(FAR).await.is_empty());
        assert_eq!(
            far.broker
                .router
                .metrics()
                .transactions_hanging_aborted
                .get(),
            1
        );
    });
}

#[test]
fn a_producer_id_of_a_block_that_is_not_known_here_yet_is_not_rejected() {
    with_two_brokers(1, async |_, _near, far| {
        let theirs = (ProducerId::new(5000), ProducerEpoch::new(3));
        let next = far.run(async move |it| it.router.init_producer_id(Some(theirs)).await);
        assert_eq!(next.await, Ok((ProducerId::ZERO, ProducerEpoch::ZERO)));
    });
}

/// The broker was made the first leader of a new topic and never learned of it. Its successor has
/// the transaction's records.
#[test]
fn a_broker_confirms_no_marker_for_a_replicated_partition_that_it_does_not_know() {
    with_two_brokers(1, async |_, near, _far| {
        let producer = near.init().await;
        let epoch = LeaderEpoch::ZERO;
        let marker = corelog_types::Marker {
            producer,
            epoch_after: producer.epoch,
            outcome: Commit,
            coordinator_epoch: None,
            leader_epoch: Some(epoch),
        };
        let write = async move |broker: &Broker| {
            let (router, topic_id) = (&broker.router, TopicId::ZERO);
            let to = router.shard.leader_of(&router.image(), FAR).unwrap();
            let markers = vec![(TopicPartition { topic_id, ..FAR }, marker)];
            let id: TransactionalId = "a".try_into().unwrap();
            let log = router.transaction_coordinator(&id).await.unwrap().partition;
            router
                .write_txn_markers_remote(to, (log, epoch), markers)
                .await
        };
        let rejection = near.run(write).await.unwrap().remove(0).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn an_operators_abort_succeeds_although_a_marker_is_slow() {
    with_two_brokers(1, async |world, near, far| {
        let by = (near.init().await, TransactionVersion::V2);
        near.write(NEAR, by, 0).await.unwrap();
        far.write(FAR, by, 0).await.unwrap();
        world.cut(&near.machine, &far.machine);
        let abort = async move |it: &Broker| it.router.abort_transaction(NEAR, by.0).await;
        near.run(abort).await.unwrap();
        near.reaches(TransactionState::PrepareAbort).await;
        world.heal_all();
        near.reaches(TransactionState::CompleteAbort).await;
        assert!(far.committed(FAR).await.is_empty());
    });
}
