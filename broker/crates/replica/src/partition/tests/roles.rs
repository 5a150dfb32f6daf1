//! Pending requests across a role change.

use corelog_protocol::{
    BrokerId, DeleteUntil, ProducerEpoch, ProducerId, RouteHint, TransactionOutcome,
};
use corelog_types::{Marker, ProducerIdAndEpoch, TransactionVersion, TransactionalProducer};

use super::*;
use crate::partition::{DeleteRecordsCommand, Leader, TransactionContext};

const OTHER: RouteHint = RouteHint {
    broker: BrokerId::new(2),
    shard: ShardId::new(1),
};

impl Rig {
    fn assign(&self, leader: Leader, epoch: i32) {
        let assignment = Assignment {
            leader,
            ..Assignment::alone(LeaderEpoch::new(epoch))
        };
        self.partition.assign(&assignment, &config("sync"));
    }

    fn epochs(&self) -> Vec<(i32, i64)> {
        let plain = |(epoch, first): &(LeaderEpoch, Offset)| (epoch.get(), first.get());
        self.partition
            .inner
            .log
            .with_epochs(|epochs| epochs.iter().map(plain).collect())
    }
}

#[test]
fn a_demoted_leader_sends_everybody_to_the_next() {
    simulate("sync", |rig| async move {
        rig.partition.produce(produce(5)).await.result.unwrap();
        // The follower never reports.
        let both = [BrokerId::new(0), OTHER.broker];
        let replicated = Assignment {
            replicas: &both,
            in_sync_replicas: &both,
            ..Assignment::alone(LeaderEpoch::new(3))
        };
        rig.partition.assign(&replicated, &config("sync"));
        let appended = rig.partition.produce(produce(1));
        let fetch = rig.delayed_fetch(5, Duration::from_secs(60)).await;
        let partition = Rc::clone(&rig.partition);
        let deletion = spawn(async move {
            let command = DeleteRecordsCommand {
                topic_partition: ID,
                leader_epoch: None,
                until: DeleteUntil::HighWatermark,
                deadline: now() + Duration::from_secs(60),
            };
            partition.delete_records(command).await
        });
        let partition = Rc::clone(&rig.partition);
        let verification = spawn(async move {
            let producer = ProducerIdAndEpoch {
                id: ProducerId::new(1),
                epoch: ProducerEpoch::ZERO,
            };
            let txn_producer = TransactionalProducer {
                transactional_id: "id".try_into().unwrap(),
                transaction_version: TransactionVersion::V2,
                accepted_at: now(),
            };
            partition
                .add_to_transaction(
                    producer,
                    &TransactionContext {
                        txn_producer,
                        verification_queue: Rc::default(),
                    },
                )
                .await
        });
        sleep(Duration::from_secs(1)).await;
        let in_line = rig.partition.produce(produce(1));

        let began = now();
        rig.assign(Leader::Other(OTHER), 4);
        let late = rig.partition.produce(produce(1));
        let outcomes = [
            appended.await.map(drop),
            in_line.await.map(drop),
            late.await.map(drop),
            fetch.await.map(drop),
            deletion.await,
            rig.partition.describe().map(drop),
        ];
        for outcome in outcomes {
            assert_eq!(
                (outcome.error_code(), outcome.hint),
                (ErrorCode::NotLeaderOrFollower, Some(OTHER))
            );
        }
        assert_eq!(
            verification.await.unwrap_err().code,
            ErrorCode::NotLeaderOrFollower
        );
        assert!(
            began.elapsed() < Duration::from_millis(1),
            "nobody has waited for a deadline"
        );
    });
}

/// The original marker may be in data that the previous epoch did not fsync, and nothing else would
/// trigger that fsync.
#[test]
fn a_repeated_marker_gets_a_response_behind_a_change_of_role_on_a_topic_that_does_not_flush() {
    simulate("written", |rig| async move {
        rig.partition.produce(produce(5)).await.result.unwrap();
        for (leader, epoch) in [(Leader::Nobody, 4), (Leader::This, 5)] {
            let assignment = Assignment {
                leader,
                ..Assignment::alone(LeaderEpoch::new(epoch))
            };
            rig.partition.assign(&assignment, &config("written"));
        }
        let marker = rig.partition.end_transaction(Marker {
            producer: ProducerIdAndEpoch {
                id: ProducerId::new(1),
                epoch: ProducerEpoch::ZERO,
            },
            epoch_after: ProducerEpoch::ZERO,
            outcome: TransactionOutcome::Commit,
            coordinator_epoch: None,
            leader_epoch: None,
        });
        let completed = timeout(Duration::from_secs(1), marker).await;
        assert_eq!(completed.unwrap().error_code(), ErrorCode::None);
    });
}

/// The log's first append waits for the disk, and completes after leadership was lost and regained.
#[test]
fn an_epoch_begins_behind_the_append_that_is_in_flight() {
    simulate("sync", |rig| async move {
        rig.disk.stall();
        let in_flight = rig.partition.produce(produce(5));
        sleep(Duration::from_millis(10)).await;
        assert!(rig.partition.inner.is_writing.get());
        rig.assign(Leader::Nobody, 4);
        rig.assign(Leader::This, 5);
        let next = rig.partition.produce(produce(1));
        rig.disk.resume();
        assert_eq!(in_flight.await.error_code(), ErrorCode::NotLeaderOrFollower);
        assert_eq!(next.await.result.unwrap().base_offset.get(), 5);
        assert_eq!(
            (rig.epochs(), rig.high_watermark()),
            (vec![(3, 0), (5, 5)], 6)
        );
    });
}
