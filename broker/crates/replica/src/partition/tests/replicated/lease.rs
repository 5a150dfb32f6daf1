//! The leader lease, and the wait for the previous leader's lease to expire.

use super::*;

#[test]
fn the_voters_or_all_electable_replicas_renew_the_lease() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let has_lease = || fixture.partition().check_lease().is_ok();
        fixture.echoes[0].set(Some(now()));
        fixture
            .quorum_confirmations
            .borrow_mut()
            .add_confirmation(now(), 1);
        assert!(!has_lease(), "one rival, and an image that it lacks");
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            confirm(&fixture);
            sleep(LEASE_DURATION - MOMENT).await;
            assert!(has_lease());
            sleep(MOMENT).await;
            assert!(!has_lease());
        }
    });
}

#[test]
fn a_broker_that_reports_a_fault_is_without_a_lease_until_it_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let has_lease = || fixture.partition().check_lease().is_ok();
        fixture.voters_confirm();
        fixture
            .quorum_confirmations
            .borrow_mut()
            .record_fault(now() + MOMENT);
        fixture.followers_confirm();
        assert!(!has_lease());
        sleep(2 * MOMENT).await;
        assert!(!has_lease(), "it may have been deposed meanwhile");
        fixture.voters_confirm();
        assert!(has_lease());
    });
}

#[test]
fn a_leader_without_a_lease_rejects_what_depends_on_its_state_alone() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        fixture.commit(numbered(0)).await;
        let out_of_order = || async { fixture.partition().produce(numbered(7)).await.error_code() };
        assert_eq!(out_of_order().await, NOT_LEADER);
        assert_eq!(fixture.list(OffsetQuery::Latest).await, NOT_LEADER);
        assert_eq!(fixture.read(9).await, NOT_LEADER);
        assert_eq!(fixture.read(1).await, ErrorCode::None, "the doubt is young");
        assert_eq!(fixture.send(Acks::Leader).await.error_code(), NOT_LEADER);
        assert_eq!(fixture.read(1).await, NOT_LEADER);
        assert_eq!(fixture.read(0).await, ErrorCode::None);
        assert_eq!(fixture.log_end(), 1);

        fixture.voters_confirm();
        assert_eq!(fixture.read(9).await, ErrorCode::OffsetOutOfRange);
        assert_eq!(fixture.list(OffsetQuery::Latest).await, ErrorCode::None);
    });
}

/// During this lease, a new leader may have accepted the batches that appear to be missing.
#[test]
fn a_gap_in_a_sequence_is_reported_only_by_a_leader_that_is_confirmed_afterwards() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        fixture.voters_confirm();
        fixture.commit(numbered(0)).await;
        let mut gap = fixture.partition().produce(numbered(7));
        assert!(timeout(MOMENT, &mut gap).await.is_err());
        fixture.followers_confirm();
        assert_eq!(gap.await.error_code(), ErrorCode::OutOfOrderSequenceNumber);

        sleep(MOMENT).await;
        let unconfirmed = fixture.partition().produce(numbered(7));
        assert_eq!(unconfirmed.await.error_code(), NOT_LEADER);
    });
}

#[test]
fn a_produce_waits_for_a_late_heartbeat() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let sent = fixture.send(Acks::Leader);
        sleep(3 * MOMENT).await;
        assert_eq!(fixture.log_end(), 0);
        fixture.voters_confirm();
        sent.await.result.unwrap();
    });
}

#[test]
fn an_elected_leader_takes_records_at_once_and_neither_reports_its_end_nor_transfers_leadership() {
    lead(LeadershipOrigin::Elected, |fixture| async move {
        fixture.followers_confirm();
        fixture.commit(produce(1)).await;
        fixture.assign(Leader::This, &ALL, 2, LeadershipOrigin::Continued);
        let latest = fixture.list(OffsetQuery::Latest).await;
        assert_eq!(latest, ErrorCode::OffsetNotAvailable);
        assert_eq!(fixture.list(OffsetQuery::Earliest).await, ErrorCode::None);
        assert!(fixture.partition().begin_transfer(FIRST).await.is_none());

        let began = now();
        fixture.partition().wait_for_previous_lease().await;
        assert!(began.elapsed() >= LEASE_DURATION);
        fixture.followers_confirm();
        assert_eq!(fixture.list(OffsetQuery::Latest).await, ErrorCode::None);
        assert!(fixture.partition().begin_transfer(FIRST).await.is_some());
    });
}

#[test]
fn the_end_is_reported_only_by_a_leader_that_is_confirmed_after_the_request() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let list = |query, asked| {
            let command = ListOffsetsCommand {
                topic_partition: ID,
                leader_epoch: None,
                isolation: IsolationLevel::ReadUncommitted,
                query: OffsetSpec::Listed(query),
            };
            Box::pin(fixture.partition().list_confirmed_offsets(command, asked))
        };
        for confirm in [
            LeaderFixture::followers_confirm,
            LeaderFixture::voters_confirm,
        ] {
            fixture.voters_confirm();
            sleep(MOMENT).await;
            let asked = now();
            list(OffsetQuery::Earliest, asked).await.result.unwrap();
            let mut latest = list(OffsetQuery::Latest, asked);
            assert!(timeout(MOMENT, &mut latest).await.is_err());
            confirm(&fixture);
            latest.await.result.unwrap();
            // The request's next partition does not wait again.
            sleep(MOMENT).await;
            list(OffsetQuery::Latest, asked).await.result.unwrap();
        }
        let unconfirmed = list(OffsetQuery::Latest, now()).await;
        assert_eq!(unconfirmed.error_code(), NOT_LEADER);
    });
}

/// During this lease, the consumer may have read further on a new leader.
#[test]
fn a_consumer_beyond_the_log_end_is_reset_only_by_a_confirmed_leader() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let read = || {
            fixture
                .partition()
                .fetch_from(ReadFrom::Leader, fetch(9, Duration::ZERO))
        };
        fixture.voters_confirm();
        assert_eq!(read().await.error_code(), ErrorCode::OffsetOutOfRange);
        sleep(MOMENT).await;
        assert_eq!(read().await.error_code(), NOT_LEADER);
    });
}

#[test]
fn a_coordinators_final_error_needs_a_confirmation_and_a_retriable_one_the_lease() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let respond = async |code: ErrorCode, delay: Duration| {
            let request = std::pin::pin!(async move {
                sleep(delay).await;
                Err::<(), _>(corelog_types::ApiError::new(code, "judged by this log"))
            });
            let response = fixture.partition().as_leader(|it| it, request).await;
            response.unwrap_err().code
        };
        let (fatal, retriable) = (
            ErrorCode::InvalidTxnState,
            ErrorCode::CoordinatorLoadInProgress,
        );
        fixture.voters_confirm();
        let mut confirmed = Box::pin(respond(fatal, MOMENT));
        assert!(timeout(2 * MOMENT, &mut confirmed).await.is_err());
        fixture.followers_confirm();
        assert_eq!(confirmed.await, fatal);
        assert_eq!(respond(retriable, MOMENT).await, retriable);
        assert_eq!(respond(fatal, MOMENT).await, NOT_LEADER);

        fixture.voters_confirm();
        assert_eq!(respond(retriable, 2 * LEASE_DURATION).await, NOT_LEADER);

        // The request hangs on a disk.
        fixture.voters_confirm();
        let (began, long) = (now(), 100 * LEASE_DURATION);
        fixture.quorum_confirmations.borrow_mut().outdated_until = Some(began + long);
        assert_eq!(respond(retriable, long).await, NOT_LEADER);
        assert!(began.elapsed() < 3 * LEASE_DURATION);
    });
}
