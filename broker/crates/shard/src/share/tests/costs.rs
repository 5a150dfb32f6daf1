//! The writes and messages that share groups cost.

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
