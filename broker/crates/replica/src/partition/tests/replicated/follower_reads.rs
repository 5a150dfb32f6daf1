//! Fetching from a follower (KIP-392).

use super::*;

#[test]
fn a_follower_shows_what_it_knows_to_be_committed_and_redirects_fetches_beyond_it() {
    lead(LeadershipOrigin::Uncontested, |fixture| async move {
        let leader = RouteHint {
            broker: FIRST,
            shard: ShardId::new(0),
        };
        fixture.assign(
            Leader::Other(leader),
            &ALL,
            2,
            LeadershipOrigin::Uncontested,
        );
        fixture.voters_confirm();
        let read = |offset, wait| {
            let partition = Rc::clone(fixture.partition());
            spawn(async move {
                partition
                    .fetch_from(ReadFrom::AnyReplica, fetch(offset, wait))
                    .await
            })
        };
        let unagreed = read(0, Duration::ZERO).await;
        assert_eq!(unagreed.error_code(), NOT_LEADER);
        let agreed = FollowerCommand::ApplyDivergenceCheck(DivergenceCheck {
            leader_epoch: EPOCH,
            asked_end_offset: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            finding: Divergence::Agreed,
        });
        let replica_batch = |from, batches, high_watermark| {
            FollowerCommand::Append(ReplicaBatch {
                leader_epoch: EPOCH,
                from: Offset::new(from),
                batches,
                high_watermark: Offset::new(high_watermark),
                epoch_start_offset: Offset::ZERO,
                is_sync: false,
                is_gapless: false,
                settled_start_offset: Offset::ZERO,
                log_start_offset: Offset::ZERO,
                dropped_tombstones_end: Offset::ZERO,
            })
        };
        for step in [agreed, replica_batch(0, batch(3, 10), 0)] {
            fixture.partition().follow(step).await.unwrap();
        }
        let mut waiting = read(0, Duration::from_secs(60));
        assert!(timeout(MOMENT, &mut waiting).await.is_err());
        fixture
            .partition()
            .follow(replica_batch(3, Bytes::new(), 3))
            .await
            .unwrap();
        let fetched = timeout(MOMENT, waiting).await.unwrap();
        assert!(!fetched.result.unwrap().data.is_empty());

        let beyond = read(4, Duration::ZERO).await;
        assert_eq!(
            (beyond.error_code(), beyond.hint),
            (NOT_LEADER, Some(leader))
        );
        assert_eq!(fixture.read(0).await, NOT_LEADER, "it has named no rack");
    });
}

/// Followers delete first. A consumer that reset to their log start offset would skip records that
/// the leader still has.
#[test]
fn a_follower_returns_out_of_range_only_below_the_log_start_of_its_leader() {
    simulate("sync", |rig| async move {
        follow_at(&rig, "sync").await;
        for from in [0, 3, 6] {
            let replica_batch = batch_of_three(from, from);
            rig.partition
                .follow(FollowerCommand::Append(replica_batch))
                .await
                .unwrap();
        }
        let out_of_range = ErrorCode::OffsetOutOfRange;
        for (leader_start, offset, code, reported_start) in [
            (0, 0, NOT_LEADER, None),
            (3, 2, out_of_range, Some(3)),
            (3, 3, NOT_LEADER, None),
            (6, 5, out_of_range, Some(6)),
            (6, 6, ErrorCode::None, Some(6)),
        ] {
            let replica_batch = ReplicaBatch {
                batches: Bytes::new(),
                log_start_offset: Offset::new(6),
                settled_start_offset: Offset::new(leader_start),
                ..batch_of_three(9, 9)
            };
            rig.partition
                .follow(FollowerCommand::Append(replica_batch))
                .await
                .unwrap();
            let command = fetch(offset, Duration::ZERO);
            let read = rig
                .partition
                .fetch_from(ReadFrom::AnyReplica, command)
                .await;
            let start = read.marks.map(|it| it.log_start_offset.get());
            assert_eq!(
                (read.error_code(), start),
                (code, reported_start),
                "offset {offset}, the leader starts at {leader_start}"
            );
        }
    });
}
