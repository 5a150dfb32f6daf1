//! Transactions that an operator or the housekeeping aborts.

use corelog_replica::partition::{TransactionContext, VerificationQueue};
use futures_util::future::join;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

impl Broker {
    /// Opens a transaction in both partitions that is unknown to every coordinator.
    async fn hang(&self, producer_id: i64) -> ProducerIdAndEpoch {
        let producer = ProducerIdAndEpoch {
            id: ProducerId::new(producer_id),
            epoch: corelog_protocol::ProducerEpoch::ZERO,
        };
        let claim = TransactionContext {
            txn_producer: TransactionalProducer {
                transactional_id: "lost".try_into().unwrap(),
                transaction_version: TransactionVersion::V2,
                accepted_at: now(),
            },
            verification_queue: Rc::<VerificationQueue>::default(),
        };
        for id in BOTH {
            let partition = local_partition(&self.shard.0, id).unwrap();
            let agree = async {
                claim
                    .verification_queue
                    .take()
                    .await
                    .remove(0)
                    .respond(&Ok(()))
            };
            let (added, ()) = join(partition.add_to_transaction(producer, &claim), agree).await;
            added.unwrap();
        }
        self.write("lost", producer, "never").await;
        producer
    }

    /// The producers with an open transaction in a partition, sorted.
    fn open(&self, id: TopicPartition) -> Vec<ProducerIdAndEpoch> {
        let partition = local_partition(&self.shard.0, id).unwrap();
        let open = partition.transactions_idle_since(i64::MAX).into_iter();
        let mut open: Vec<_> = open.map(|(producer, _)| producer).collect();
        open.sort_unstable();
        open
    }

    fn hanging_aborted(&self) -> u64 {
        self.router.metrics().transactions_hanging_aborted.get()
    }
}

/// The known transaction outlives the maximum timeout because that was lowered after it began.
#[test]
fn housekeeping_aborts_an_old_transaction_that_nobody_knows_and_no_other() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    let known = simulator.run(async {
        let broker = Broker::start(&disk, 0).await;
        let init = Command::Init {
            current: None,
            timeout_ms: 15 * 60_000,
            accepted_at: now(),
        };
        let known = broker.ask_for_producer("a", init).await.unwrap();
        broker.write("a", known, "slow").await;
        known
    });
    simulator.crash();
    simulator.run(async {
        let config = TransactionConfig {
            max_timeout: MINUTE,
            ..TransactionConfig::default()
        };
        let broker = Broker::start_with(&disk, 1, &STATE, config).await;
        broker.shard.run_housekeeping(MINUTE / 6);
        let old = broker.hang(7_000).await;
        sleep(MINUTE * 2).await;
        let young = broker.hang(7_001).await;
        sleep(MINUTE * 7 / 2).await;
        assert_eq!(BOTH.map(|id| broker.open(id)), [[known, old, young]; 2]);
        assert_eq!(broker.hanging_aborted(), 0);
        sleep(MINUTE).await;
        assert_eq!(BOTH.map(|id| broker.open(id)), [[known, young]; 2]);
        assert_eq!(broker.hanging_aborted(), 2);
        sleep(MINUTE * 2).await;
        broker.end("a", known, Commit).await.unwrap();
        broker.reaches(TransactionState::CompleteCommit).await;
        for id in BOTH {
            assert_eq!(broker.committed(id).await, ["slow".to_owned()].into());
        }
        assert_eq!(broker.hanging_aborted(), 4);
    });
}

#[test]
fn without_one_coordinator_those_of_the_others_are_aborted_and_none_is_called_hanging() {
    simulate(async |disk| {
        let state = OneTopic {
            partitions: 2,
            ..STATE
        };
        let broker = Broker::start_with(&disk, 0, &state, TransactionConfig::default()).await;
        // The id "a" belongs to the other coordinator.
        broker
            .shard
            .0
            .coordinators
            .transactions()
            .unload(COORDINATOR_LOG)
            .await;
        broker.shard.run_housekeeping(MINUTE);
        let known = broker.init("a").await.unwrap();
        broker.write("a", known, "never").await;
        let unknown = broker.hang(7_000).await;
        let abort = |producer| broker.router.abort_transaction(BOTH[0], producer);
        abort(known).await.unwrap();
        let rejected = abort(unknown).await.unwrap_err();
        assert_eq!(rejected.code, ErrorCode::NotCoordinator);
        sleep(MINUTE * 22).await;
        assert_eq!(BOTH.map(|id| broker.open(id)), [[unknown]; 2]);
        assert_eq!(broker.hanging_aborted(), 0);
    });
}
