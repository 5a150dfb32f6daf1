//! A follower quarantines truncated records that may have been committed.

use super::*;

/// Follows with offsets 0 to 6 of [`EPOCH`], then is told by the next leader to truncate to 3.
async fn truncate_for_next_leader(rig: &Rig, unproven_before: Option<LeaderEpoch>) -> ErrorCode {
    follow_at(rig, "sync").await;
    for from in [0, 3] {
        let replica_batch = ReplicaBatch {
            high_watermark: Offset::ZERO,
            ..batch_of_three(from, from)
        };
        rig.partition
            .follow(FollowerCommand::Append(replica_batch))
            .await
            .unwrap();
    }
    rig.partition.set_unproven_before(unproven_before);
    let divergence_check = FollowerCommand::ApplyDivergenceCheck(DivergenceCheck {
        leader_epoch: EPOCH,
        asked_end_offset: Offset::new(6),
        log_start_offset: Offset::ZERO,
        finding: Divergence::Diverged {
            epoch: Some(EPOCH),
            end: Offset::new(3),
        },
    });
    let applied = rig.partition.follow(divergence_check).await;
    applied.map_or_else(|rejection| rejection.code, |_| ErrorCode::None)
}

const NEXT_EPOCH: Option<LeaderEpoch> = Some(LeaderEpoch::new(5));

/// All brokers have crashed, and the elected leader's disk has lost records that this follower has.
#[test]
fn records_that_are_truncated_without_proof_are_kept_in_the_quarantine() {
    simulate("sync", |rig| async move {
        assert_eq!(
            truncate_for_next_leader(&rig, NEXT_EPOCH).await,
            ErrorCode::None
        );
        assert_eq!(rig.partition.log_end_offset().get(), 3);
        let [dir] = &rig.log.quarantined().await.unwrap()[..] else {
            panic!("not one folder");
        };
        assert!(dir.starts_with("topic-0.") && dir.ends_with(".cut"));
        let segment = format!("quarantine/{dir}/00000000000000000003.log");
        let storage = Storage::simulated(rig.disk.clone());
        let kept = storage.read_file(segment.as_ref(), 1 << 20).await.unwrap();
        let (batch, rest) = corelog_protocol::record::BatchView::parse(&kept).unwrap();
        batch.verify_crc().unwrap();
        assert_eq!(
            (batch.base_offset().get(), batch.next_offset().get()),
            (3, 6)
        );
        assert!(rest.is_empty());
    });
}

#[test]
fn a_truncation_with_proof_leaves_nothing_in_the_quarantine() {
    for unproven_before in [None, Some(EPOCH)] {
        simulate("sync", |rig| async move {
            truncate_for_next_leader(&rig, unproven_before).await;
            assert_eq!(rig.partition.log_end_offset().get(), 3);
            assert!(rig.log.quarantined().await.unwrap().is_empty());
        });
    }
}

#[test]
fn a_log_whose_end_cannot_be_copied_stays_whole() {
    simulate("sync", |rig| async move {
        // A regular file blocks the quarantine directory.
        let storage = Storage::simulated(rig.disk.clone());
        storage
            .replace_file("quarantine".as_ref(), b"")
            .await
            .unwrap();
        let rejected = truncate_for_next_leader(&rig, NEXT_EPOCH).await;
        assert_eq!(rejected, ErrorCode::KafkaStorageError);
        assert!(rig.partition.has_rejected_truncation());
        assert_eq!(rig.partition.log_end_offset().get(), 6);
    });
}

#[test]
fn a_long_end_is_copied_in_several_segments_up_to_the_limit() {
    simulate("sync", |rig| async move {
        for _ in 0..5 {
            let produced = rig.partition.produce(produce_bytes(batch(1, 400_000)));
            produced.await.result.unwrap();
        }
        let (log, from) = (&rig.partition.inner.log, Offset::new(1));
        assert!(log.copy_to_quarantine(from, 1 << 20).await.is_err());
        assert!(rig.log.quarantined().await.unwrap().is_empty());
        let path = log.copy_to_quarantine(from, 2 << 20).await.unwrap();
        let files = Storage::simulated(rig.disk.clone())
            .list(&path)
            .await
            .unwrap();
        assert!(files.len() > 1);
        let bytes: u64 = files.iter().map(|it| it.len).sum();
        assert_eq!(bytes, log.size_bytes() / 5 * 4);
    });
}
