//! Share-partitions whose leader, coordinator, log or memory fails.

use corelog_protocol::DeleteUntil;
use corelog_replica::partition::DeleteRecordsCommand;
use corelog_runtime::timeout;

use super::*;

const COORDINATOR_LOG: TopicPartition = partition_of(&OFFSETS, 0);

/// A member that holds the partition's ten records.
async fn busy_member(broker: &Broker) -> Member {
    broker.produce(FIRST, 10).await;
    let mut member = broker.member(&[FIRST]);
    assert_eq!(member.fetch(10, SECOND).await, [(0, 9, 1)]);
    member
}

#[test]
fn an_acceptance_waits_for_its_write_and_outlives_the_leadership() {
    simulate(async |broker| {
        let mut member = busy_member(broker).await;
        let disk = &broker.disks[owner_of(COORDINATOR_LOG)];
        disk.stall();
        let mut accepting = spawn(async move { (member.accept(3, 5).await, member) });
        assert!(timeout(SECOND, &mut accepting).await.is_err());
        broker.set_led(FIRST, false).await;
        disk.resume();
        let (result, mut member) = accepting.await;
        assert_eq!(result, Ok(()));
        assert_eq!(
            member.accept(0, 0).await,
            Err(ErrorCode::NotLeaderOrFollower)
        );
        broker.set_led(FIRST, true).await;
        assert_eq!(
            member.accept(0, 0).await,
            Err(ErrorCode::InvalidRecordState)
        );
        assert_eq!(member.fetch(10, SECOND).await, [(0, 2, 1), (6, 9, 1)]);
    });
}

#[test]
fn a_waiting_fetch_ends_with_the_leadership() {
    simulate(async |broker| {
        let (mut member, began) = (busy_member(broker).await, now());
        let (code, ()) = join(member.fetch_error(), broker.set_led(FIRST, false)).await;
        assert_eq!(code, ErrorCode::NotLeaderOrFollower);
        assert!(began.elapsed() < SECOND);
    });
}

#[test]
fn locks_survive_a_short_absence_of_the_coordinator_but_not_a_long_one() {
    simulate(async |broker| {
        let mut member = busy_member(broker).await;
        broker.set_led(COORDINATOR_LOG, false).await;
        let returns = async {
            sleep(2 * SECOND).await;
            broker.set_led(COORDINATOR_LOG, true).await;
        };
        assert_eq!(join(member.accept(0, 3), returns).await.0, Ok(()));

        broker.set_led(COORDINATOR_LOG, false).await;
        assert_eq!(
            member.accept(4, 5).await,
            Err(ErrorCode::CoordinatorNotAvailable)
        );
        assert_eq!(member.fetch_error().await, ErrorCode::KafkaStorageError);
        broker.set_led(COORDINATOR_LOG, true).await;
        assert_eq!(member.fetch(10, SECOND).await, [(4, 9, 1)]);
    });
}

#[test]
fn a_new_session_sees_a_reset_although_an_old_one_keeps_the_state_loaded() {
    simulate(async |broker| {
        let mut old = busy_member(broker).await;
        old.accept(0, 9).await.unwrap();
        broker.reset(7).await;
        assert_eq!(broker.member(&[FIRST]).fetch(10, SECOND).await, [(7, 9, 1)]);
    });
}

#[test]
fn a_member_sees_a_reset_from_the_time_when_it_was_paused() {
    simulate(async |broker| {
        let mut member = busy_member(broker).await;
        member.accept(0, 9).await.unwrap();
        sleep(MINUTE).await;
        broker.reset(7).await;
        assert_eq!(member.fetch(10, SECOND).await, [(7, 9, 1)]);
    });
}

#[test]
fn locked_records_do_not_wait_for_the_read_of_another_partition() {
    simulate(async |broker| {
        let (mut member, slow) = (broker.member(&all_jobs()), all_jobs()[1]);
        member.fetch(10, SECOND).await;
        broker.produce(FIRST, 1).await;
        broker.produce(slow, 2).await;
        let groups = &broker.shards[owner_of(slow)].0.share_groups;
        let leader = groups.leader(&GroupId::new(GROUP), slow).unwrap();
        let reading = leader.read_turn.try_acquire(1);
        assert_eq!(member.fetch(10, SECOND).await, [(0, 0, 1)]);
        drop(reading);
        assert_eq!(member.fetch(10, SECOND).await, [(0, 1, 1)]);
    });
}

/// A restored log may end below the group's restored start offset.
#[test]
fn a_start_offset_beyond_the_log_skips_no_later_record() {
    simulate(async |broker| {
        broker.reset(50).await;
        let mut member = broker.member(&[FIRST]);
        member.fetch(10, SECOND).await;
        broker.produce(FIRST, 2).await;
        assert_eq!(member.fetch(10, SECOND).await, [(0, 1, 1)]);
    });
}

#[test]
fn deleted_records_can_be_acknowledged_and_are_not_delivered_again() {
    simulate(async |broker| {
        let mut member = busy_member(broker).await;
        let command = DeleteRecordsCommand {
            topic_partition: FIRST,
            leader_epoch: None,
            until: DeleteUntil::Offset(Offset::new(6)),
            deadline: now() + MINUTE,
        };
        broker.router().delete_records(vec![Ok(command)]).await;
        member.accept(0, 1).await.unwrap();
        member
            .acknowledge(2, 9, Acknowledgement::RELEASE)
            .await
            .unwrap();
        assert_eq!(member.fetch(10, SECOND).await, [(6, 9, 2)]);
    });
}

#[test]
fn a_lack_of_fetch_memory_on_either_shard_uses_up_no_delivery() {
    simulate(async |broker| {
        broker.produce(FIRST, 1).await;
        let (mut member, owner) = (
            broker.member(&[FIRST]),
            broker.shards[owner_of(FIRST)].router(),
        );
        let take_all = |router: &Router| {
            Vec::from_iter(std::iter::from_fn(|| {
                router.fetch_memory().try_acquire_bytes(4096)
            }))
        };
        let (_of_session, of_owner) = (take_all(&member.router), take_all(&owner));
        assert_eq!(member.fetch(1, SECOND).await, []);
        drop(of_owner);
        let outcomes = member.fetch_with(up_to(1, SECOND)).await;
        assert_eq!(ranges(&outcomes), [(0, 0, 1)]);
        sleep(SECOND).await;
        assert!(owner.fetch_memory().lent() > 0);
        drop(outcomes);
        sleep(SECOND).await;
        assert_eq!(owner.fetch_memory().lent(), 0);
    });
}
