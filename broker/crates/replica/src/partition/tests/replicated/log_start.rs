//! Advancing the log start offset of a replicated partition.

use super::*;

/// Simulates a deletion that the previous leader requested and only this replica executed.
#[test]
fn a_start_is_told_only_when_all_who_may_lead_have_it() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(produce(1)).await;
        let start = Offset::new(1);
        led.partition().shared.move_log_start(start).await.unwrap();
        for follower in [FIRST, SECOND] {
            led.voters_confirm();
            let listed = led.list(OffsetQuery::Earliest).await;
            assert_eq!(listed, ErrorCode::OffsetNotAvailable);
            assert_eq!(led.read(0).await, NOT_LEADER);
            let deleted = FollowerOffsets {
                log_start_offset: start,
                ..reached(1)
            };
            led.partition().follower_reached(follower, deleted).unwrap();
        }
        assert_eq!(led.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert_eq!(led.read(0).await, ErrorCode::OffsetOutOfRange);
        let share = led.partition().batch_metadata(FIRST, EPOCH, start).unwrap();
        assert_eq!(share.settled_start_offset, start);
    });
}

#[test]
fn on_a_full_disk_retention_waits_neither_for_followers_nor_for_a_leader() {
    let other = Leader::Other(RouteHint {
        broker: FIRST,
        shard: ShardId::new(0),
    });
    for (leader, in_sync) in [(Leader::This, &ALL[..1]), (other, &ALL[..])] {
        lead(LeadershipOrigin::Uncontested, |led| async move {
            led.commit(produce(1)).await;
            led.assign(leader, in_sync, 2, LeadershipOrigin::Continued);
            let brief = TopicConfig {
                retention_ms: Some(Duration::from_secs(1)),
                ..config("sync")
            };
            let shared = &led.partition().shared;
            shared.retention.set((&brief).into());
            sleep(Duration::from_secs(60)).await;
            led.partition().enforce_retention().await.unwrap();
            assert_eq!(shared.log.log_start_offset().get(), 0);
            led.rig.disk.leave_room(Some(0));
            led.partition().enforce_retention().await.unwrap();
            assert_eq!(shared.log.log_start_offset().get(), 1);
        });
    }
}
