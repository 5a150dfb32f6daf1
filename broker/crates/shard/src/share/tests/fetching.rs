//! Which member gets which records, and when.

use corelog_protocol::record::split_batches;
use corelog_types::ApiError;

use super::*;
use crate::coordination::coordinator_log::contiguous;

#[test]
fn a_response_has_the_batches_of_its_records_and_no_others() {
    simulate(async |broker| {
        for _ in 0..6 {
            broker.produce(FIRST, 10).await;
        }
        let mut member = broker.member(&[FIRST]);
        assert_eq!(member.fetch(15, SECOND).await, [(0, 14, 1)]);
        let params = ShareFetchParams {
            is_record_limit: false,
            batch_size: 12,
            ..up_to(16, SECOND)
        };
        let outcomes = member.fetch_with(params).await;
        assert_eq!(ranges(&outcomes), [(15, 29, 1), (30, 39, 1)]);
        let data = contiguous(&outcomes[0].data);
        let bases = split_batches(&data).map(|it| it.unwrap().base_offset().get());
        assert_eq!(Vec::from_iter(bases), [10, 20, 30]);
    });
}

#[test]
fn partitions_take_turns_and_share_the_limit_of_records() {
    simulate(async |broker| {
        let mut member = broker.member(&all_jobs());
        member.fetch(1, SECOND).await;
        join_all(all_jobs().map(|id| broker.produce(id, 10))).await;
        let mut served = Vec::new();
        for _ in 0..4 {
            served.extend(
                member
                    .fetch_with(up_to(1, SECOND))
                    .await
                    .iter()
                    .map(|it| it.id),
            );
        }
        served.sort();
        assert_eq!(served, all_jobs());
        let mut rest = member.fetch(30, SECOND).await;
        rest.sort_unstable();
        assert_eq!(rest, [(1, 3, 1), (1, 9, 1), (1, 9, 1), (1, 9, 1)]);
    });
}

#[test]
fn partitions_take_turns_for_a_member_whose_jobs_take_minutes() {
    simulate(async |broker| {
        let mut member = broker.member(&all_jobs());
        member.fetch(1, SECOND).await;
        join_all(all_jobs().map(|id| broker.produce(id, 10))).await;
        let mut served = Vec::new();
        for _ in 0..4 {
            sleep(MINUTE).await;
            served.push(member.fetch_with(up_to(1, SECOND)).await[0].id);
        }
        served.sort();
        assert_eq!(served, all_jobs());
    });
}

#[test]
fn records_pass_busy_members_and_reach_all_who_wait() {
    simulate(async |broker| {
        let mut members = Vec::from_iter((0..6).map(|_| broker.member(&[FIRST])));
        for member in &mut members {
            member.fetch(1, SECOND).await;
        }
        let began = now();
        let fetches = join_all(members[3..].iter_mut().map(|it| it.fetch(1, MINUTE)));
        let (mut fetched, ()) = join(fetches, broker.produce(FIRST, 3)).await;
        fetched.sort();
        assert_eq!(fetched.concat(), [(0, 0, 1), (1, 1, 1), (2, 2, 1)]);
        assert!(began.elapsed() < SECOND);
    });
}

#[test]
fn a_lock_ends_after_its_last_renewal_or_with_its_session() {
    simulate(async |broker| {
        broker.produce(FIRST, 1).await;
        let (mut slow, mut other) = (broker.member(&[FIRST]), broker.member(&[FIRST]));
        slow.fetch(1, SECOND).await;
        assert_eq!(other.fetch(1, 20 * SECOND).await, []);
        // The session has migrated, and no longer fetches from the partition.
        slow.router = broker.shards[owner_of(FIRST)].router();
        slow.session.forget(FIRST);
        slow.acknowledge(0, 0, Acknowledgement::RENEW)
            .await
            .unwrap();
        let renewed = now();
        assert_eq!(other.fetch(1, MINUTE).await, [(0, 0, 2)]);
        assert_eq!(renewed.elapsed().as_secs_f64().round(), 30.0);
        assert_eq!(slow.accept(0, 0).await, Err(ErrorCode::InvalidRecordState));
        drop(other);
        assert_eq!(broker.member(&[FIRST]).fetch(1, SECOND).await, [(0, 0, 3)]);
    });
}

#[test]
fn a_fetch_that_waits_for_min_bytes_holds_no_lock() {
    simulate(async |broker| {
        broker.produce(FIRST, 2).await;
        let (mut patient, mut other) = (broker.member(&[FIRST]), broker.member(&[FIRST]));
        let params = ShareFetchParams {
            min_bytes: 1000,
            ..up_to(500, 10 * SECOND)
        };
        let meanwhile = async {
            sleep(SECOND).await;
            other.fetch(1, SECOND).await
        };
        let (late, early) = join(patient.fetch_with(params), meanwhile).await;
        assert_eq!([early, ranges(&late)], [[(0, 0, 1)], [(1, 1, 1)]]);

        broker.produce(FIRST, 1).await;
        let began = now();
        let (enough, ()) = join(patient.fetch_with(params), broker.produce(FIRST, 100)).await;
        assert_eq!(ranges(&enough), [(2, 102, 1)]);
        assert!(began.elapsed() < SECOND);
    });
}

#[test]
fn a_last_delivery_shares_its_response_with_no_other_partition() {
    simulate(async |broker| {
        broker
            .configure(&[("share.delivery.count.limit", "2")])
            .await;
        let mut member = broker.member(&all_jobs());
        broker.produce(FIRST, 1).await;
        member.fetch(10, SECOND).await;
        assert_eq!(member.fetch(10, SECOND).await, []);
        broker.produce(all_jobs()[1], 3).await;
        member
            .acknowledge(0, 0, Acknowledgement::RELEASE)
            .await
            .unwrap();
        assert_eq!(member.fetch(10, SECOND).await, [(0, 2, 1)]);
        broker.produce(all_jobs()[1], 3).await;
        assert_eq!(member.fetch(10, SECOND).await, [(0, 0, 2)]);
    });
}

#[test]
fn a_denied_member_takes_no_turn_and_fetches_again_once_it_may() {
    simulate(async |broker| {
        let (mut denied, mut other) = (broker.member(&[FIRST]), broker.member(&[FIRST]));
        denied.fetch(1, SECOND).await;
        other.fetch(1, SECOND).await;
        let deny = |_| Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, "denied"));
        let params = Some(up_to(1, MINUTE));
        let refused =
            (denied.router).share_request(&mut denied.session, Vec::new(), false, params, &deny);
        let served = join(other.fetch(1, SECOND), broker.produce(FIRST, 2));
        let (refused, (served, ())) = join(refused, served).await;
        assert_eq!(refused.partitions[0].fetch_error, deny(JOBS.id).err());
        assert_eq!(served, [(0, 0, 1)]);
        assert_eq!(denied.fetch(1, SECOND).await, [(1, 1, 1)]);
    });
}

#[test]
fn the_lag_omits_records_that_are_done() {
    simulate(async |broker| {
        broker.produce(FIRST, 10).await;
        let mut member = broker.member(&[FIRST]);
        member.fetch(10, SECOND).await;
        member.accept(2, 4).await.unwrap();
        let coordinator = broker.shards[owner_of(partition_of(&OFFSETS, 0))].router();
        let lags = coordinator.share_lags(4).await;
        assert_eq!(
            Vec::from_iter(lags.share[GROUP].iter().map(|it| it.2)),
            [7, 0, 0, 0]
        );
        assert_eq!(coordinator.share_lags(3).await.left_out, 4);
    });
}
