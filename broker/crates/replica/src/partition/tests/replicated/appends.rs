//! Produces and markers on a leader with followers.

use super::*;

/// The first batch was rejected before this replica became leader. An expired producer starts above
/// zero.
#[test]
fn the_second_batch_of_an_unknown_producer_does_not_overtake_its_first() {
    for first in [0, 7] {
        lead(LeadershipOrigin::Uncontested, |led| async move {
            led.voters_confirm();
            for sequence in [first + 1, first].into_iter().filter(|it| *it > 0) {
                let early = led.partition().produce(numbered(sequence)).await;
                assert_eq!(early.error_code(), ErrorCode::NotEnoughReplicas);
            }
            led.commit(numbered(first)).await;
            led.commit(numbered(first + 1)).await;
            assert_eq!(led.log_end(), 2);
        });
    }
}

/// This leader may be deposed, with the transaction open on its successor.
#[test]
fn a_marker_with_nothing_to_end_is_confirmed_by_the_followers_and_only_in_its_epoch() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(numbered(0)).await;
        let late = led.mark(LeaderEpoch::new(3)).await;
        assert_eq!(late.error_code(), ErrorCode::FencedLeaderEpoch);
        let mut marker = led.mark(EPOCH);
        assert!(timeout(LEASE_DURATION, &mut marker).await.is_err());
        led.has(FIRST, 2);
        led.has(SECOND, 2);
        marker.await.result.unwrap();
    });
}

#[test]
fn below_the_minimum_nobody_goes_on_waiting_for_followers() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let waiting = [led.send(Acks::All), led.mark(EPOCH)];
        sleep(MOMENT).await;
        led.assign(Leader::This, &ALL[..1], 2, LeadershipOrigin::Continued);
        for one in waiting {
            let code = one.await.error_code();
            assert_eq!(code, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        let marker = led.mark(EPOCH).await;
        assert_eq!(marker.error_code(), ErrorCode::NotEnoughReplicas);
    });
}
