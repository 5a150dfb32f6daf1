//! When a follower fsyncs, also if its durability setting differs from the leader's.

use super::*;

/// Compaction has removed a transaction at offsets 3 to 9. The leader still requires an fsync past
/// it for the ISR.
#[test]
fn a_follower_that_has_caught_up_flushes_though_it_got_no_transaction() {
    simulate("written", |rig| async move {
        follow_at(&rig, "written").await;
        for replica_batch in [batch_of_three(0, 0), batch_of_three(3, 10)] {
            rig.partition
                .follow(FollowerCommand::Append(replica_batch))
                .await
                .unwrap();
            sleep(10 * MOMENT).await;
        }
        assert_eq!(rig.partition.reached(), Some(reached(13)));
    });
}

#[test]
fn a_leader_at_sync_waits_for_the_flush_of_a_follower_with_a_weaker_setting() {
    lead(LeadershipOrigin::Continued, |fixture| async move {
        let sent = fixture.send(Acks::All);
        sleep(MOMENT).await;
        let unflushed = FollowerOffsets {
            flushed_end_offset: Offset::ZERO,
            ..reached(fixture.log_end())
        };
        fixture.has(FIRST, fixture.log_end());
        fixture
            .partition()
            .update_follower_offsets(SECOND, unflushed)
            .unwrap();
        assert_eq!(fixture.rig.high_watermark(), 0);
        fixture.has(SECOND, fixture.log_end());
        sent.await.result.unwrap();
    });
}

#[test]
fn a_follower_with_a_weaker_setting_flushes_for_a_leader_at_sync() {
    for (is_sync, flushed) in [(false, 0), (true, 3)] {
        simulate("written", |rig| async move {
            follow_at(&rig, "written").await;
            let replica_batch = ReplicaBatch {
                is_sync,
                ..batch_of_three(0, 0)
            };
            rig.partition
                .follow(FollowerCommand::Append(replica_batch))
                .await
                .unwrap();
            sleep(10 * MOMENT).await;
            let reached = rig.partition.reached().unwrap();
            assert_eq!(reached.flushed_end_offset.get(), flushed);
        });
    }
}

#[test]
fn a_follower_that_is_lowered_still_flushes_what_it_took_at_sync() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        let replica_batch = ReplicaBatch {
            is_sync: true,
            ..batch_of_three(0, 0)
        };
        rig.partition
            .follow(FollowerCommand::Append(replica_batch))
            .await
            .unwrap();
        let flushed = || rig.partition.reached().unwrap().flushed_end_offset.get();
        assert_eq!(flushed(), 0);
        assign_to_follow(&rig, "written");
        let notified = async {
            while flushed() < 3 {
                rig.partition.changed().await;
            }
        };
        timeout(10 * MOMENT, notified).await.unwrap();
    });
}

#[test]
fn a_leader_at_written_has_a_follower_at_memory_flush_and_counts_only_that() {
    lead(LeadershipOrigin::Continued, |fixture| async move {
        let assignment = Assignment {
            partition_epoch: 1,
            replicas: &ALL,
            in_sync_replicas: &ALL,
            min_in_sync: 2,
            ..Assignment::alone(EPOCH)
        };
        fixture.partition().assign(&assignment, &config("written"));
        let sent = fixture.send(Acks::All);
        sleep(MOMENT).await;
        let report = |follower, is_at_memory, flushed| {
            let report = FollowerOffsets {
                flushed_end_offset: Offset::new(flushed),
                is_at_memory,
                ..reached(1)
            };
            fixture
                .partition()
                .update_follower_offsets(follower, report)
                .unwrap();
            let batch_metadata =
                fixture
                    .partition()
                    .batch_metadata(follower, EPOCH, Offset::new(1));
            batch_metadata.unwrap().is_sync
        };
        assert!(!report(FIRST, false, 0));
        assert!(report(SECOND, true, 0));
        assert_eq!(fixture.rig.high_watermark(), 0);
        report(SECOND, true, 1);
        sent.await.result.unwrap();
    });
}
