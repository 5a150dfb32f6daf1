//! Leader transfers.

use super::*;

#[test]
fn the_lead_is_offered_only_to_a_successor_that_has_all() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.followers_confirm();
        led.send(Acks::Leader).await.result.unwrap();
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        let held = led.send(Acks::Leader);
        sleep(MOMENT).await;
        assert_eq!((hold.offer(FIRST), led.log_end()), (None, 1));
        drop(hold);
        held.await.result.unwrap();

        led.followers_confirm();
        led.has(FIRST, 2);
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        let held = led.send(Acks::All);
        assert_eq!(hold.offer(SECOND), None, "it was not waited for");
        assert_eq!(hold.offer(FIRST).unwrap().leader_epoch, EPOCH);
        assert_eq!(led.list(OffsetQuery::Latest).await, NOT_LEADER);
        let next = RouteHint {
            broker: FIRST,
            shard: ShardId::new(0),
        };
        led.assign(Leader::Other(next), &ALL, 2, LeadershipOrigin::Uncontested);
        assert_eq!((held.await.hint, led.log_end()), (Some(next), 2));
    });
}

/// The first offer gets no response and the second is rejected. The first may still be accepted.
#[test]
fn an_unanswered_offer_suspends_the_lease_until_the_partition_has_changed() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || {
            led.followers_confirm();
            led.partition().check_lease().is_ok()
        };
        let offer = async || {
            led.followers_confirm();
            led.partition().begin_transfer(FIRST).await?.offer(FIRST)
        };
        led.partition().offer_rejected(offer().await.unwrap());
        assert!(has_lease());
        offer().await.unwrap();
        led.partition().offer_rejected(offer().await.unwrap());
        led.assign(Leader::This, &ALL, 1, LeadershipOrigin::Continued);
        assert!(!has_lease());
        led.commit(produce(1)).await;
        led.assign(Leader::This, &ALL, 2, LeadershipOrigin::Continued);
        assert!(has_lease());
    });
}

#[test]
fn a_leader_at_sync_offers_the_lead_only_to_a_successor_that_has_flushed() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.followers_confirm();
        led.send(Acks::Leader).await.result.unwrap();
        let fsync_waiters = FollowerOffsets {
            flushed_end_offset: Offset::ZERO,
            ..reached(led.log_end())
        };
        led.partition()
            .follower_reached(FIRST, fsync_waiters)
            .unwrap();
        let hold = led.partition().begin_transfer(FIRST).await.unwrap();
        assert_eq!(hold.offer(FIRST), None);
        led.has(FIRST, led.log_end());
        assert!(hold.offer(FIRST).is_some());
    });
}
