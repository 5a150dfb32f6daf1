//! Where a new group starts with `share.auto.offset.reset=latest`.

use corelog_coordinator::group::coordinator::Response;
use corelog_coordinator::group::share::{ShareHeartbeat, ShareHeartbeatReply, ShareResponse};
use corelog_types::MemberId;

use super::*;

/// The group does not exist, and [`FIRST`] has three records.
fn simulate_new_group(test: impl AsyncFnOnce(&Broker)) {
    simulate(async |broker| {
        let router = broker.router();
        let deleted = router.group(GroupId::new(GROUP), Command::Delete, Duration::ZERO);
        deleted.await.result.unwrap();
        broker.produce(FIRST, 3).await;
        test(broker).await;
    });
}

async fn join_group(broker: &Broker) -> ShareHeartbeatReply {
    let command = Command::Share(ShareCommand::Heartbeat(ShareHeartbeat {
        member_id: MemberId::new("a"),
        member_epoch: ShareHeartbeat::JOIN,
        rack_id: None,
        subscribed_topic_names: Some(vec![JOBS.name.to_owned()]),
        client_id: String::new(),
        client_host: String::new(),
    }));
    let router = broker.router();
    match router
        .group(GroupId::new(GROUP), command, Duration::ZERO)
        .await
        .result
    {
        Ok(Response::Share(ShareResponse::Heartbeat(reply))) => reply,
        other => panic!("{other:?}"),
    }
}

async fn start(broker: &Broker, mut reply: ShareHeartbeatReply) -> Result<(), ErrorCode> {
    let router = broker.router();
    let started = router.start_share_partitions(GroupId::new(GROUP), &mut reply, true);
    started.await.map_err(|it| it.code)
}

async fn heartbeat(broker: &Broker) {
    start(broker, join_group(broker).await).await.unwrap();
}

#[test]
fn records_that_arrive_while_the_leader_lacks_memory_are_delivered() {
    simulate_new_group(async |broker| {
        let memory = &broker.shards[owner_of(FIRST)].0.share_groups.memory;
        let taken = memory.take(memory.limit() - memory.used()).unwrap();
        heartbeat(broker).await;
        let mut member = broker.member(&[FIRST]);
        assert_eq!(member.fetch_error().await, ErrorCode::KafkaStorageError);
        broker.produce(FIRST, 2).await;
        drop(taken);
        assert_eq!(join_group(broker).await.unstarted, []);
        assert_eq!(member.fetch(10, SECOND).await, [(3, 4, 1)]);
    });
}

#[test]
fn a_partition_that_is_offline_at_the_subscription_starts_where_it_went_offline() {
    simulate_new_group(async |broker| {
        broker.set_led(FIRST, false).await;
        let began = now();
        heartbeat(broker).await;
        assert!(began.elapsed() < SECOND);
        broker.set_led(FIRST, true).await;
        // The member's session ends meanwhile.
        sleep(120 * SECOND).await;
        broker.produce(FIRST, 2).await;
        let mut member = broker.member(&[FIRST]);
        assert_eq!(member.fetch(10, SECOND).await, []);
        heartbeat(broker).await;
        assert_eq!(member.fetch(10, SECOND).await, [(3, 4, 1)]);
    });
}

#[test]
fn a_late_start_changes_no_stored_one() {
    simulate_new_group(async |broker| {
        let late = join_group(broker).await;
        heartbeat(broker).await;
        broker.produce(FIRST, 2).await;
        start(broker, late).await.unwrap();
        assert_eq!(broker.member(&[FIRST]).fetch(10, SECOND).await, [(3, 4, 1)]);
    });
}

#[test]
fn a_subscription_whose_start_finds_no_memory_is_refused() {
    simulate_new_group(async |broker| {
        let joined = join_group(broker).await;
        memory::fill_coordinator(broker).await;
        let (router, id) = (broker.router(), partition_of(&DEAD_LETTERS, 0));
        for group in 0..3 {
            let starts = vec![NewStartOffset {
                partition: id,
                offset: Offset::ZERO,
                leader_epoch: None,
            }];
            let command = Command::Share(ShareCommand::AlterOffsets(starts));
            router
                .group(GroupId::new(group.to_string()), command, Duration::ZERO)
                .await;
        }
        assert_eq!(
            start(broker, joined).await,
            Err(ErrorCode::GroupMaxSizeReached)
        );
    });
}

#[test]
fn a_subscription_that_the_coordinator_has_forgotten_is_not_confirmed() {
    simulate_new_group(async |broker| {
        let joined = join_group(broker).await;
        // Its session ends, as it would if the coordinator loaded its state again.
        sleep(120 * SECOND).await;
        assert_eq!(
            start(broker, joined).await,
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
    });
}
