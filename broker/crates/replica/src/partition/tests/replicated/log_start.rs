//! Advancing the log start offset of a replicated partition.

use super::*;

/// Simulates a deletion that the previous leader requested and only this replica executed.
#[test]
fn a_log_start_is_reported_only_when_all_electable_replicas_have_it() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        fixture.commit(produce(1)).await;
        let start = Offset::new(1);
        fixture
            .partition()
            .inner
            .move_log_start(start)
            .await
            .unwrap();
        for follower in [FIRST, SECOND] {
            fixture.voters_confirm();
            let listed = fixture.list(OffsetQuery::Earliest).await;
            assert_eq!(listed, ErrorCode::OffsetNotAvailable);
            assert_eq!(fixture.read(0).await, NOT_LEADER);
            let deleted = FollowerOffsets {
                log_start_offset: start,
                ..reached(1)
            };
            fixture
                .partition()
                .update_follower_offsets(follower, deleted)
                .unwrap();
        }
        assert_eq!(fixture.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert_eq!(fixture.read(0).await, ErrorCode::OffsetOutOfRange);
        let replica_batch = fixture
            .partition()
            .batch_metadata(FIRST, EPOCH, start)
            .unwrap();
        assert_eq!(replica_batch.settled_start_offset, start);
    });
}

#[test]
fn on_a_full_disk_retention_waits_neither_for_followers_nor_for_a_leader() {
    let other = Leader::Other(RouteHint {
        broker: FIRST,
        shard: ShardId::new(0),
    });
    for (leader, in_sync) in [(Leader::This, &ALL[..1]), (other, &ALL[..])] {
        lead(LeadershipOrigin::Uncontested, |fixture| async move {
            fixture.commit(produce(1)).await;
            fixture.assign(leader, in_sync, 2, LeadershipOrigin::Continued);
            let brief = TopicConfig {
                retention_ms: Some(Duration::from_secs(1)),
                ..config("sync")
            };
            let inner = &fixture.partition().inner;
            inner.retention.set((&brief).into());
            sleep(Duration::from_secs(60)).await;
            fixture.partition().enforce_retention().await.unwrap();
            assert_eq!(inner.log.log_start_offset().get(), 0);
            fixture.rig.disk.leave_room(Some(0));
            fixture.partition().enforce_retention().await.unwrap();
            assert_eq!(inner.log.log_start_offset().get(), 1);
        });
    }
}
