//! Where a new group starts with `share.auto.offset.reset=latest`.

use corelog_coordinator::group::coordinator::Response;
use corelog_coordinator::group::share::{ShareHeartbeat, ShareHeartbeatReply, ShareResponse};
use corelog_metadata::PartitionImage;
use corelog_types::{ApiError, MemberId};

use super::*;
use crate::replicas::PartitionSlot;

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

/// A subscribed topic that does not exist at first.
const LATER: OneTopic = OneTopic {
    id: TopicId::from_bytes([10; 16]),
    name: "later",
    partitions: 1,
    configs: &[],
};

async fn join_group(broker: &Broker) -> ShareHeartbeatReply {
    send_heartbeat(broker, ShareHeartbeat::JOIN).await
}

async fn send_heartbeat(broker: &Broker, member_epoch: i32) -> ShareHeartbeatReply {
    let command = Command::Share(ShareCommand::Heartbeat(ShareHeartbeat {
        member_id: MemberId::new("a"),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec![JOBS.name.to_owned(), LATER.name.to_owned()]),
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
    let started =
        router.start_share_partitions(GroupId::new(GROUP), MemberId::new("a"), &mut reply);
    started.await.map_err(|it| it.code)
}

async fn heartbeat(broker: &Broker) {
    start(broker, join_group(broker).await).await.unwrap();
}

/// Makes the coordinator load its state from the log.
async fn move_coordinator(broker: &Broker) {
    for is_led in [false, true] {
        broker.set_led(partition_of(&OFFSETS, 0), is_led).await;
    }
    sleep(5 * SECOND).await;
}

async fn create(broker: &Broker, topic: &OneTopic) -> TopicPartition {
    let mut records = topic.image().to_records().into_iter();
    let created = records.find(|it| matches!(it, MetadataRecord::TopicCreated { .. }));
    broker.apply(created.unwrap()).await;
    partition_of(topic, 0)
}

/// Writes two records, which a member that subscribes afterwards must get at `offset`.
async fn assert_delivers_from(broker: &Broker, id: TopicPartition, offset: i64) {
    broker.produce(id, 2).await;
    heartbeat(broker).await;
    let fetched = broker.member(&[id]).fetch(10, SECOND).await;
    assert_eq!(fetched, [(offset, offset + 1, 1)]);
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
        assert!(join_group(broker).await.unstarted.is_empty());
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
fn the_start_of_an_offline_partition_outlasts_the_coordinator() {
    simulate_new_group(async |broker| {
        broker.set_led(FIRST, false).await;
        heartbeat(broker).await;
        move_coordinator(broker).await;
        broker.set_led(FIRST, true).await;
        assert_delivers_from(broker, FIRST, 3).await;
    });
}

#[test]
fn a_late_start_changes_none_of_an_offline_partition() {
    simulate_new_group(async |broker| {
        let late = join_group(broker).await;
        broker.set_led(FIRST, false).await;
        heartbeat(broker).await;
        broker.set_led(FIRST, true).await;
        broker.produce(FIRST, 2).await;
        start(broker, late).await.unwrap();
        heartbeat(broker).await;
        assert_eq!(broker.member(&[FIRST]).fetch(10, SECOND).await, [(3, 4, 1)]);
    });
}

/// As when a log cannot be opened for lack of disk space, or is being repaired.
#[test]
fn a_partition_that_is_served_again_in_the_same_epoch_skips_nothing() {
    for (has_new_epoch, first_offset) in [(true, 3), (false, 0)] {
        simulate_new_group(async |broker| {
            if has_new_epoch {
                broker.set_led(FIRST, true).await;
            }
            let replicas = &broker.shards[owner_of(FIRST)].0.replicas;
            let open = replicas.remove(FIRST).unwrap();
            let error = ApiError::new(ErrorCode::KafkaStorageError, "not served");
            replicas.insert(FIRST, PartitionSlot::Offline(error));
            heartbeat(broker).await;
            replicas.insert(FIRST, open);
            broker.produce(FIRST, 2).await;
            heartbeat(broker).await;
            let fetched = broker.member(&[FIRST]).fetch(10, SECOND).await;
            assert_eq!(fetched, [(first_offset, 4, 1)]);
        });
    }
}

#[test]
fn a_topic_that_is_created_later_is_read_in_full_although_the_last_member_leaves() {
    simulate_new_group(async |broker| {
        heartbeat(broker).await;
        let id = create(broker, &LATER).await;
        send_heartbeat(broker, ShareHeartbeat::LEAVE).await;
        assert_delivers_from(broker, id, 0).await;
    });
}

#[test]
fn a_topic_that_is_created_later_is_read_in_full_although_the_coordinator_moves() {
    simulate_new_group(async |broker| {
        heartbeat(broker).await;
        move_coordinator(broker).await;
        let id = create(broker, &LATER).await;
        move_coordinator(broker).await;
        assert_delivers_from(broker, id, 0).await;
    });
}

#[test]
fn a_topic_that_is_created_again_is_read_in_full() {
    simulate_new_group(async |broker| {
        create(broker, &LATER).await;
        heartbeat(broker).await;
        send_heartbeat(broker, ShareHeartbeat::LEAVE).await;
        let deleted = MetadataRecord::TopicDeleted { id: LATER.id };
        broker.apply(deleted).await;
        move_coordinator(broker).await;
        let id = TopicId::from_bytes([11; 16]);
        let id = create(broker, &OneTopic { id, ..LATER }).await;
        assert_delivers_from(broker, id, 0).await;
    });
}

#[test]
fn a_subscription_is_not_confirmed_without_a_partition_that_was_added_meanwhile() {
    simulate_new_group(async |broker| {
        let joined = join_group(broker).await;
        let added = MetadataRecord::PartitionsAdded {
            id: JOBS.id,
            first: PartitionIndex::new(JOBS.partitions),
            partitions: vec![PartitionImage::with_replicas(&[BROKER])],
        };
        broker.apply(added).await;
        assert_eq!(
            start(broker, joined).await,
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
        heartbeat(broker).await;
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
