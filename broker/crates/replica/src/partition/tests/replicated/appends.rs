//! Produces and markers on a leader with followers.

use corelog_protocol::record::patch_base_offset;

use super::*;
use crate::partition::{Origin, ProduceProtocol};

/// The first batch was rejected before this replica became leader. An expired producer starts above
/// zero.
#[test]
fn the_second_batch_of_an_unknown_producer_does_not_overtake_its_first() {
    for first in [0, 7] {
        lead(LeadershipOrigin::Uncontested, |fixture| async move {
            fixture.voters_confirm();
            for sequence in [first + 1, first].into_iter().filter(|it| *it > 0) {
                let early = fixture.partition().produce(numbered(sequence)).await;
                assert_eq!(early.error_code(), ErrorCode::NotEnoughReplicas);
            }
            fixture.commit(numbered(first)).await;
            fixture.commit(numbered(first + 1)).await;
            assert_eq!(fixture.log_end(), 2);
        });
    }
}

/// This leader may be deposed, with the transaction open on its successor.
#[test]
fn a_marker_with_nothing_to_end_is_confirmed_by_the_followers_and_only_in_its_epoch() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        fixture.commit(numbered(0)).await;
        let late = fixture.mark(LeaderEpoch::new(3)).await;
        assert_eq!(late.error_code(), ErrorCode::FencedLeaderEpoch);
        let mut marker = fixture.mark(EPOCH);
        assert!(timeout(LEASE_DURATION, &mut marker).await.is_err());
        fixture.has(FIRST, 2);
        fixture.has(SECOND, 2);
        marker.await.result.unwrap();
    });
}

#[test]
fn below_min_isr_pending_appends_fail() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let waiting = [fixture.send(Acks::All), fixture.mark(EPOCH)];
        sleep(MOMENT).await;
        fixture.assign(Leader::This, &ALL[..1], 2, LeadershipOrigin::Continued);
        for one in waiting {
            let code = one.await.error_code();
            assert_eq!(code, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        let marker = fixture.mark(EPOCH).await;
        assert_eq!(marker.error_code(), ErrorCode::NotEnoughReplicas);
    });
}

#[test]
fn a_new_leader_knows_the_last_five_batches_that_it_has_copied() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        for sequence in 0..6 {
            let (mut bytes, offset) = (numbered(sequence).batches.to_vec(), sequence.into());
            patch_base_offset(&mut bytes, Offset::new(offset), EPOCH);
            let batch = ReplicaBatch {
                batches: Bytes::from(bytes),
                ..batch_of_three(offset, offset)
            };
            rig.partition
                .follow(FollowerCommand::Append(batch))
                .await
                .unwrap();
        }
        let assignment = Assignment {
            partition_epoch: 2,
            ..Assignment::alone(LeaderEpoch::new(5))
        };
        rig.partition.assign(&assignment, &config("sync"));
        let retry = async |sequence| {
            let protocol = ProduceProtocol::Kafka {
                validates_compressed: true,
            };
            let command = numbered(sequence).map(Into::into);
            let outcome = rig
                .partition
                .produce_batches(command, Origin::Client, protocol)
                .await;
            outcome
                .result
                .map(|it| it.base_offset.get())
                .map_err(|it| it.code)
        };
        assert_eq!(retry(0).await, Err(ErrorCode::OutOfOrderSequenceNumber));
        for sequence in 1..6 {
            assert_eq!(retry(sequence).await, Ok(sequence.into()));
        }
    });
}
