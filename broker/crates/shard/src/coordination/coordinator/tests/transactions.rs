//! Transactional offset commits. The tests act as the transaction coordinator.

use corelog_protocol::{ProducerEpoch, ProducerId, TransactionOutcome};
use corelog_runtime::{Instant, spawn};
use corelog_types::{Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalProducer};
use futures_util::future::join;

use super::*;

/// Starts a broker on which every transaction verification succeeds.
async fn start(storage: Storage) -> Router {
    let router = Broker::start(storage).await.unwrap().router();
    let verification_queue = Rc::clone(router.shard.coordinators.verification_queue());
    spawn(async move {
        loop {
            for verification in verification_queue.take().await {
                verification.respond(&Ok(()));
            }
        }
    })
    .detach();
    router
}

fn producer(id: usize) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: ProducerId::new(id as i64),
        epoch: ProducerEpoch::ZERO,
    }
}

/// Commits an offset for group 0 in a V1 transaction.
async fn send_over(
    router: &Router,
    accepted_at: Instant,
    id: usize,
    offset: i64,
) -> Result<(), ErrorCode> {
    let command = Command::CommitInTransaction {
        by: MemberIdentity::default(),
        commits: vec![Commit {
            topic: OFFSETS_TOPIC.to_owned(),
            topic_id: OFFSETS,
            partition: PartitionIndex::ZERO,
            offset,
            leader_epoch: None,
            metadata: String::new(),
            retention_ms: None,
            copy: None,
        }],
        producer: producer(id),
        txn_producer: TransactionalProducer {
            transactional_id: "job".try_into().unwrap(),
            transaction_version: TransactionVersion::V1,
            accepted_at,
        },
    };
    let outcome = router.group(group(0), command, Duration::ZERO).await;
    outcome.result.map(drop).map_err(|rejection| rejection.code)
}

async fn send(router: &Router, id: usize, offset: i64) -> Result<(), ErrorCode> {
    send_over(router, now(), id, offset).await
}

async fn end(router: &Router, id: usize, outcome: TransactionOutcome) {
    let marker = Marker {
        producer: producer(id),
        epoch_after: ProducerEpoch::ZERO,
        outcome,
        coordinator_epoch: None,
        leader_epoch: None,
    };
    let partition = router.coordinator(&group(0)).await.unwrap().partition;
    let written = router.write_txn_markers(SHARD, vec![(partition, marker)]);
    assert_eq!(written.await, [Ok(())]);
}

/// The power fails with a transaction open and another group's commit after it. Loading only up to
/// the last stable offset would lose both.
#[test]
fn an_open_transaction_and_later_commits_survive_a_power_cut() {
    let mut simulator = Simulator::new(1);
    let storage = Storage::simulated(simulator.disk());
    // It shares the partition with group 0.
    let neighbour = 2;
    let disk = storage.clone();
    simulator.run(async move {
        let router = start(disk).await;
        let place = async |number| router.coordinator(&group(number)).await.unwrap();
        assert_eq!(place(0).await, place(neighbour).await);
        send(&router, 1, 5).await.unwrap();
        send(&router, 2, 6).await.unwrap();
        commit(&router, neighbour, 7).await.unwrap();
    });
    simulator.crash();
    let disk = storage.clone();
    simulator.run(async move {
        let router = start(disk).await;
        assert_eq!(committed(&router, neighbour).await, Ok(7));
        assert_eq!(committed(&router, 0).await, Ok(0));
        end(&router, 2, TransactionOutcome::Abort).await;
        end(&router, 1, TransactionOutcome::Commit).await;
        assert_eq!(committed(&router, 0).await, Ok(5));
    });
    simulator.crash();
    simulator.run(async move {
        assert_eq!(committed(&start(storage).await, 0).await, Ok(5));
    });
}

/// The two commits are appended as separate batches. If those were not in processing order, a
/// restart would change the group's offset.
#[test]
fn plain_and_transactional_commits_of_one_iteration_reload_in_order() {
    let mut simulator = Simulator::new(2);
    let storage = Storage::simulated(simulator.disk());
    let disk = storage.clone();
    let decided = simulator.run(async move {
        let router = start(disk).await;
        send(&router, 1, 1).await.unwrap();
        let (first, second) = join(send(&router, 1, 5), commit(&router, 0, 6)).await;
        assert_eq!((first, second), (Ok(()), Ok(())));
        end(&router, 1, TransactionOutcome::Commit).await;
        committed(&router, 0).await.unwrap()
    });
    simulator.crash();
    simulator.run(async move {
        assert_eq!(committed(&start(storage).await, 0).await, Ok(decided));
    });
}

#[test]
fn offsets_queued_after_the_marker_open_no_transaction() {
    let mut simulator = Simulator::new(3);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let router = start(storage).await;
        send(&router, 1, 5).await.unwrap();
        let ((), stale_connections) = join(
            end(&router, 1, TransactionOutcome::Commit),
            send(&router, 1, 6),
        )
        .await;
        assert_eq!(stale_connections, Err(ErrorCode::CoordinatorLoadInProgress));
        end(&router, 1, TransactionOutcome::Commit).await;
        assert_eq!(committed(&router, 0).await, Ok(5));
        assert_eq!(router.metrics().group_loads.get(), PARTITIONS as u64);
    });
}

/// A producer abandons a connection with a commit of offset 5 in flight, retries it, and commits 9
/// in its next transaction. Then the first request arrives.
#[test]
fn a_commit_on_an_abandoned_connection_does_not_rewind_the_group() {
    let mut simulator = Simulator::new(4);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let router = start(storage).await;
        let given_up = now();
        sleep(Duration::from_millis(1)).await;
        send(&router, 1, 5).await.unwrap();
        end(&router, 1, TransactionOutcome::Commit).await;
        send(&router, 1, 9).await.unwrap();
        assert_eq!(
            send_over(&router, given_up, 1, 5).await,
            Err(ErrorCode::NotCoordinator)
        );
        end(&router, 1, TransactionOutcome::Commit).await;
        assert_eq!(committed(&router, 0).await, Ok(9));
    });
}

/// A producer gives up on its commit of offset 9 and aborts. The commit arrives in its next transaction.
#[test]
fn late_offsets_of_an_aborted_transaction_do_not_join_the_next() {
    let mut simulator = Simulator::new(6);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let router = start(storage).await;
        let given_up = now();
        sleep(Duration::from_millis(1)).await;
        // An abort fences no connection if its offsets have arrived.
        send_over(&router, given_up, 1, 4).await.unwrap();
        end(&router, 1, TransactionOutcome::Abort).await;
        send_over(&router, given_up, 1, 5).await.unwrap();
        end(&router, 1, TransactionOutcome::Commit).await;

        end(&router, 1, TransactionOutcome::Abort).await;
        let stale_connections = send_over(&router, given_up, 1, 9).await;
        assert_eq!(stale_connections, Err(ErrorCode::NotCoordinator));
        end(&router, 1, TransactionOutcome::Commit).await;
        assert_eq!(committed(&router, 0).await, Ok(5));
        send(&router, 1, 6).await.unwrap();
    });
}

#[test]
fn offsets_and_markers_of_many_producers_share_fsyncs() {
    const EACH: usize = 32;
    let mut simulator = Simulator::new(5);
    let disk = simulator.disk();
    let storage = Storage::simulated(disk.clone());
    simulator.run(async move {
        let router = start(storage).await;
        let send_all = |ids: std::ops::Range<usize>| join_all(ids.map(|id| send(&router, id, 5)));
        assert!(send_all(0..EACH).await.iter().all(Result::is_ok));
        let before = disk.counters().syncs;
        let ends = (0..EACH).map(|id| end(&router, id, TransactionOutcome::Commit));
        let (_, sent) = join(join_all(ends), send_all(EACH..2 * EACH)).await;
        assert!(sent.iter().all(Result::is_ok));
        let flushes = disk.counters().syncs - before;
        assert!((1..=4).contains(&flushes), "{flushes} flushes");
        assert_eq!(committed(&router, 0).await, Ok(5));
    });
}
