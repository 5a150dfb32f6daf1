//! Share groups at the limits of memory.

use super::*;

#[test]
fn sessions_and_their_partitions_are_limited_and_charged() {
    simulate(async |broker| {
        let mut members = Vec::from_iter((0..MAX_SESSIONS).map(|_| broker.member(&[])));
        let other_shard = broker.shards[owner_of(FIRST)].router();
        let open = || other_shard.open_share_session(GroupId::new(GROUP));
        assert_eq!(
            open().err().unwrap().code,
            ErrorCode::ShareSessionLimitReached
        );

        let fill = |member: &mut Member| {
            let mut add = |index| {
                member
                    .session
                    .add(&member.router, partition_of(&JOBS, index))
            };
            (0..1000).find_map(|index| add(index).err())
        };
        let refusal = members.iter_mut().map(fill).reduce(Option::and).unwrap();
        let sizes = Vec::from_iter(members.iter().map(|it| it.session.partitions().count()));
        assert_eq!(sizes[0], sizes[1], "one session cannot take all");
        assert_eq!(sizes.last(), Some(&4));
        let memory = broker.router().shard.share_groups.memory.clone();
        assert_eq!(memory.used(), memory.limit() / 2);
        assert!(memory.used() > 256 * sizes.iter().sum::<usize>());
        assert_eq!(refusal.unwrap().code, ErrorCode::ShareSessionLimitReached);
        members.truncate(1);
        (0..1000).for_each(|index| members[0].session.forget(partition_of(&JOBS, index)));
        broker.wait_for_metric("share_memory_bytes", 4096).await;
        open().unwrap().add(&other_shard, FIRST).unwrap();
    });
}

#[test]
fn a_share_partition_without_memory_is_unloaded_and_keeps_its_acknowledgements() {
    simulate(async |broker| {
        broker.produce(FIRST, 100).await;
        let mut member = broker.member(&[FIRST]);
        member.fetch(100, SECOND).await;
        let memory = &broker.shards[owner_of(FIRST)].0.share_groups.memory;
        let taken = memory.take(memory.limit() - memory.used()).unwrap();
        let mut accepted = 0;
        while member.accept(2 * accepted, 2 * accepted).await.is_ok() {
            accepted += 1;
        }
        assert!((1..50).contains(&accepted));
        assert_eq!(member.fetch_error().await, ErrorCode::KafkaStorageError);
        drop(taken);
        let rest = member.fetch(100, SECOND).await;
        assert_eq!(
            rest.iter().map(|it| it.1 - it.0 + 1).sum::<i64>(),
            100 - accepted
        );
    });
}

#[test]
fn fetch_sessions_cannot_take_the_memory_that_locks_need() {
    simulate(async |broker| {
        broker.produce(FIRST, 40).await;
        let mut member = broker.member(&[FIRST]);
        member.fetch(40, SECOND).await;
        let memory = &broker.shards[owner_of(FIRST)].0.fetch_sessions.memory;
        let _taken = memory.try_acquire(memory.available()).unwrap();
        for offset in (0..40).step_by(2) {
            member.accept(offset, offset).await.unwrap();
        }
    });
}

/// Creates the groups `0`, `1` and so on until one is refused, and returns their number.
pub(super) async fn fill_coordinator(broker: &Broker) -> usize {
    for count in 0..100 {
        if broker.reset_group(&count.to_string(), 0).await.is_err() {
            return count;
        }
    }
    panic!("no group is refused");
}

async fn delete_groups(broker: &Broker, count: usize) {
    let router = broker.router();
    for group in (0..count).map(|it| GroupId::new(it.to_string())) {
        let deleted = router.group(group, Command::Delete, Duration::ZERO);
        deleted.await.result.unwrap();
    }
}

/// A member that has accepted offset 5, and holds the rest of 9,000 records. The coordinator knows
/// only of the first ten.
async fn member_with_large_batch(broker: &Broker) -> Member {
    let mut member = broker.member(&[FIRST]);
    broker.produce(FIRST, 10).await;
    member.fetch(10, SECOND).await;
    member.accept(5, 5).await.unwrap();
    broker.produce(FIRST, 8990).await;
    let params = ShareFetchParams {
        is_record_limit: false,
        ..up_to(1, SECOND)
    };
    assert_eq!(ranges(&member.fetch_with(params).await), [(10, 8999, 1)]);
    member
}

#[test]
fn a_queue_whose_coordinator_is_full_has_each_record_accepted_once() {
    simulate(async |broker| {
        let mut member = member_with_large_batch(broker).await;
        fill_coordinator(broker).await;
        assert_eq!(
            member.accept(7, 7).await,
            Err(ErrorCode::CoordinatorNotAvailable)
        );
        let mut accepted = vec![5];
        while let fetched @ [_, ..] = &member.fetch(9000, SECOND).await[..] {
            for &(first, last, count) in fetched {
                assert!(last - first < 128);
                assert_eq!(count, 1);
                member.accept(first, last).await.unwrap();
                accepted.extend(first..=last);
            }
        }
        accepted.sort_unstable();
        assert!(accepted.into_iter().eq(0..9000));
    });
}

#[test]
fn locks_survive_a_short_lack_of_memory_at_the_coordinator() {
    simulate(async |broker| {
        let mut member = member_with_large_batch(broker).await;
        let groups = fill_coordinator(broker).await;
        let frees = async {
            sleep(2 * SECOND).await;
            delete_groups(broker, groups).await;
        };
        assert_eq!(join(member.accept(7, 7), frees).await.0, Ok(()));
    });
}

#[test]
fn each_write_tells_the_leader_whether_memory_is_low() {
    simulate(async |broker| {
        broker.produce(FIRST, 1000).await;
        let (mut member, mut other) = (broker.member(&[FIRST]), broker.member(&[FIRST]));
        member.fetch(1, SECOND).await;
        let groups = fill_coordinator(broker).await;
        member.accept(0, 0).await.unwrap();
        assert_eq!(member.fetch(1000, SECOND).await, [(1, 128, 1)]);
        assert_eq!(other.fetch(1000, SECOND).await, []);
        delete_groups(broker, groups).await;
        let (fetched, _) = join(other.fetch(1000, SECOND), member.accept(9, 9)).await;
        assert_eq!(fetched, [(129, 999, 1)]);
    });
}

#[test]
fn a_member_is_told_that_a_start_offset_finds_no_memory() {
    simulate(async |broker| {
        let mut member = member_with_large_batch(broker).await;
        member.accept(7, 7).await.unwrap();
        let groups = fill_coordinator(broker).await;
        let mut other = broker.member(&[partition_of(&DEAD_LETTERS, 0)]);
        assert_eq!(other.fetch_error().await, ErrorCode::UnknownServerError);
        delete_groups(broker, groups).await;
        assert_eq!(other.fetch(1, SECOND).await, []);
    });
}
