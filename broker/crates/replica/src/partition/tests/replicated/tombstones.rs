//! Which dropped tombstones and markers a follower tells its leader that it can do without.

use super::*;

async fn append(rig: &Rig, mut batch: ReplicaBatch<Bytes>, dropped_end: i64) -> i64 {
    batch.dropped_tombstones_end = Offset::new(dropped_end);
    let position = rig.partition.follow(FollowerCommand::Append(batch)).await;
    position.unwrap().dropped_tombstones_end.get()
}

async fn change_leader(rig: &Rig) -> i64 {
    let epoch = LeaderEpoch::new(EPOCH.get() + 1);
    let assignment = Assignment {
        leader: Leader::Other(RouteHint {
            broker: SECOND,
            shard: ShardId::new(0),
        }),
        partition_epoch: 2,
        replicas: &ALL,
        in_sync_replicas: &ALL[1..],
        ..Assignment::alone(epoch)
    };
    rig.partition.assign(&assignment, &config("sync"));
    let position = rig.partition.follow(FollowerCommand::Begin(epoch)).await;
    position.unwrap().dropped_tombstones_end.get()
}

/// It may still hold the deleted records, and pass them on as a leader.
#[test]
fn a_follower_does_not_claim_to_have_dropped_what_it_has_received() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        append(&rig, batch_of_three(0, 0), 0).await;
        assert_eq!(append(&rig, batch_of_three(3, 3), 2).await, 0);
    });
}

#[test]
fn a_copy_continues_under_another_leader_unless_it_waits_for_a_marker() {
    for (transactional, expected) in [(false, 10), (true, i64::MAX)] {
        simulate("sync", move |rig| async move {
            follow_at(&rig, "sync").await;
            let mut builder = BatchBuilder::new(Compression::None, 128);
            let timestamp = Timestamp::new(corelog_runtime::unix_millis());
            builder.append(timestamp, None, Some(b"x"), &[]).unwrap();
            let stamp = ProducerStamp {
                id: ProducerId::new(1),
                epoch: ProducerEpoch::ZERO,
                base_sequence: Sequence::new(0),
                transactional,
            };
            let mut bytes = builder.finish(Some(stamp)).to_vec();
            corelog_protocol::record::patch_base_offset(&mut bytes, Offset::ZERO, EPOCH);
            let batch = batch_of_three(0, 0).map(|_| Bytes::from(bytes));
            assert_eq!(append(&rig, batch, 10).await, 10);
            assert_eq!(change_leader(&rig).await, expected);
        });
    }
}

#[test]
fn an_empty_copy_forgets_what_an_earlier_leader_had_dropped() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        append(&rig, batch_of_three(0, 0).map(|_| Bytes::new()), 10).await;
        assert_eq!(append(&rig, batch_of_three(0, 0), 5).await, 5);
    });
}

#[test]
fn a_follower_keeps_its_log_until_it_knows_what_the_leader_has_lost() {
    lead(LeadershipOrigin::Uncontested, async |leader| {
        leader.commit(produce(9)).await;
        let log = &leader.partition().inner.log;
        log.note_dropped_tombstones(Offset::new(8));
        (log.completeness.lost.borrow_mut()).insert(Offset::new(2)..Offset::new(4));
        log.completeness.unaware_replicas.replace(vec![FIRST]);
        let is_reset = |follower, end| {
            let position = FollowerPosition {
                reached: reached(end),
                last_epoch: Some(EPOCH),
                dropped_tombstones_end: Offset::ZERO,
            };
            let checked = leader.partition().check_divergence(follower, 0, &position);
            checked.is_ok_and(|it| matches!(it.finding, Divergence::Outdated { .. }))
        };
        assert!(!is_reset(FIRST, 5));
        assert!(is_reset(FIRST, 2));
        assert!(is_reset(SECOND, 5));

        // A repair that left no list makes the same offsets only suspect.
        log.completeness.suspect_gaps.swap(&log.completeness.lost);
        assert!(!is_reset(FIRST, 5));
        assert!(is_reset(FIRST, 2));
        assert!(is_reset(SECOND, 5));
    });
}
