//! The writes, messages and memory that share groups cost.

use super::*;

#[test]
fn an_acknowledgement_costs_one_write_and_a_fetch_or_a_renewal_none() {
    simulate(async |broker| {
        broker.produce(FIRST, 10).await;
        let mut member = broker.member(&[FIRST]);
        for offset in 0..10 {
            assert_eq!(member.fetch(1, SECOND).await, [(offset, offset, 1)]);
            member
                .acknowledge(offset, offset, Acknowledgement::RENEW)
                .await
                .unwrap();
            member.accept(offset, offset).await.unwrap();
        }
        assert_eq!(broker.metric("share_state_writes"), 10);
    });
}

#[test]
fn acknowledgements_during_a_write_share_the_next() {
    simulate(async |broker| {
        broker.produce(FIRST, 64).await;
        let mut members = Vec::from_iter((0..64).map(|_| broker.member(&[FIRST])));
        for member in &mut members {
            member.fetch(1, SECOND).await;
        }
        let before = broker.metric("share_state_writes");
        let accepted = members
            .iter_mut()
            .zip(0..)
            .map(|(it, offset)| it.accept(offset, offset));
        assert_eq!(join_all(accepted).await, [Ok(()); 64]);
        assert!(broker.metric("share_state_writes") - before <= 2);
    });
}

#[test]
fn waiting_members_send_no_message_and_a_record_wakes_one_of_them() {
    simulate(async |broker| {
        let mut members = Vec::from_iter((0..20).map(|_| broker.member(&all_jobs())));
        join_all(members.iter_mut().map(|it| it.fetch(1, SECOND))).await;
        let before = broker.metric("mesh_messages");
        for _ in 0..3 {
            join_all(members.iter_mut().map(|it| it.fetch(1, SECOND))).await;
        }
        assert_eq!(broker.metric("mesh_messages"), before);

        let fetches = join_all(members.iter_mut().map(|it| it.fetch(1, SECOND)));
        let (fetched, ()) = join(fetches, broker.produce(FIRST, 1)).await;
        assert_eq!(fetched.concat(), [(0, 0, 1)]);
        // The wake-up, and the request for the record.
        assert_eq!(broker.metric("mesh_messages"), before + 2);
    });
}

#[test]
fn nothing_stays_with_a_partition_after_its_last_session() {
    simulate(async |broker| {
        let mut member = broker.member(&all_jobs());
        broker.produce(FIRST, 5).await;
        member.fetch(5, SECOND).await;
        assert!(broker.metric("share_memory_bytes") > 0);
        drop(member);
        // A share-partition frees its memory together with its listener and its tasks.
        for name in ["share_memory_bytes", "share_partitions", "share_sessions"] {
            broker.wait_for_metric(name, 0).await;
        }
        let costs = || {
            ["mesh_messages", "fetch_requests", "share_state_writes"].map(|it| broker.metric(it))
        };
        let before = costs();
        broker.produce(FIRST, 5).await;
        sleep(MINUTE).await;
        assert_eq!(costs(), before);
    });
}

#[test]
fn sessions_and_their_partitions_are_limited_for_the_whole_broker() {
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
        assert_eq!(sizes.last(), Some(&0));
        assert_eq!(refusal.unwrap().code, ErrorCode::ShareSessionLimitReached);
        drop(members.remove(0));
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
