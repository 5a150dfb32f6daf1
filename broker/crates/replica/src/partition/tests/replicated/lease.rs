//! The leader lease, and the wait for the previous leader's lease to expire.

use super::*;

#[test]
fn the_voters_or_all_electable_replicas_make_a_leader_certain_for_a_lease() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || led.partition().check_lease().is_ok();
        led.echoes[0].set(Some(now()));
        led.read_index.borrow_mut().add_confirmation(now(), 1);
        assert!(!has_lease(), "one rival, and an image that it lacks");
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            confirm(&led);
            sleep(LEASE_DURATION - MOMENT).await;
            assert!(has_lease());
            sleep(MOMENT).await;
            assert!(!has_lease());
        }
    });
}

#[test]
fn a_broker_that_reports_trouble_is_without_a_lease_until_it_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let has_lease = || led.partition().check_lease().is_ok();
        led.voters_confirm();
        led.read_index.borrow_mut().note_fault(now() + MOMENT);
        led.followers_confirm();
        assert!(!has_lease());
        sleep(2 * MOMENT).await;
        assert!(!has_lease(), "it may have been deposed meanwhile");
        led.voters_confirm();
        assert!(has_lease());
    });
}

#[test]
fn a_leader_without_a_lease_says_nothing_on_its_own_word() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(numbered(0)).await;
        let out_of_order = || async { led.partition().produce(numbered(7)).await.error_code() };
        assert_eq!(out_of_order().await, NOT_LEADER);
        assert_eq!(led.list(OffsetQuery::Latest).await, NOT_LEADER);
        assert_eq!(led.read(9).await, NOT_LEADER);
        assert_eq!(led.read(1).await, ErrorCode::None, "the doubt is young");
        assert_eq!(led.send(Acks::Leader).await.error_code(), NOT_LEADER);
        assert_eq!(led.read(1).await, NOT_LEADER);
        assert_eq!(led.read(0).await, ErrorCode::None);
        assert_eq!(led.log_end(), 1);

        led.voters_confirm();
        assert_eq!(led.read(9).await, ErrorCode::OffsetOutOfRange);
        assert_eq!(led.list(OffsetQuery::Latest).await, ErrorCode::None);
    });
}

/// During this lease, a new leader may have accepted the batches that appear to be missing.
#[test]
fn a_gap_in_a_sequence_is_told_only_by_a_leader_that_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.voters_confirm();
        led.commit(numbered(0)).await;
        let mut gap = led.partition().produce(numbered(7));
        assert!(timeout(MOMENT, &mut gap).await.is_err());
        led.followers_confirm();
        assert_eq!(gap.await.error_code(), ErrorCode::OutOfOrderSequenceNumber);

        sleep(MOMENT).await;
        let unconfirmed = led.partition().produce(numbered(7));
        assert_eq!(unconfirmed.await.error_code(), NOT_LEADER);
    });
}

#[test]
fn a_produce_waits_for_a_late_heartbeat() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let sent = led.send(Acks::Leader);
        sleep(3 * MOMENT).await;
        assert_eq!(led.log_end(), 0);
        led.voters_confirm();
        sent.await.result.unwrap();
    });
}

#[test]
fn an_elected_leader_takes_records_at_once_and_neither_tells_its_end_nor_hands_over() {
    lead(LeadershipOrigin::Elected, |led| async move {
        led.followers_confirm();
        led.commit(produce(1)).await;
        led.assign(Leader::This, &ALL, 2, LeadershipOrigin::Continued);
        let latest = led.list(OffsetQuery::Latest).await;
        assert_eq!(latest, ErrorCode::OffsetNotAvailable);
        assert_eq!(led.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert!(led.partition().begin_transfer(FIRST).await.is_none());

        let began = now();
        led.partition().wait_for_previous_lease().await;
        assert!(began.elapsed() >= LEASE_DURATION);
        led.followers_confirm();
        assert_eq!(led.list(OffsetQuery::Latest).await, ErrorCode::None);
        assert!(led.partition().begin_transfer(FIRST).await.is_some());
    });
}

#[test]
fn the_end_is_told_only_by_a_leader_that_is_confirmed_after_the_request() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        let list = |query, asked| {
            let command = ListOffsetsCommand {
                topic_partition: ID,
                leader_epoch: None,
                isolation: IsolationLevel::ReadUncommitted,
                query: OffsetSpec::Listed(query),
            };
            Box::pin(led.partition().list_confirmed_offsets(command, asked))
        };
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            led.voters_confirm();
            sleep(MOMENT).await;
            let asked = now();
            list(OffsetQuery::Earliest, asked).await.result.unwrap();
            let mut latest = list(OffsetQuery::Latest, asked);
            assert!(timeout(MOMENT, &mut latest).await.is_err());
            confirm(&led);
            latest.await.result.unwrap();
            // The request's next partition does not wait again.
            sleep(MOMENT).await;
            list(OffsetQuery::Latest, asked).await.result.unwrap();
        }
        let unconfirmed = list(OffsetQuery::Latest, now()).await;
        assert_eq!(unconfirmed.error_code(), NOT_LEADER);
    });
}
