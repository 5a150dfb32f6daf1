//! The log as a replica: follower appends, leader epochs and the high watermark.

mod compacted;
mod crashes;
mod empty_batches;
mod model;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::{
    BatchView, EndMarker, ProducerStamp, empty_batch, patch_base_offset, patch_producer,
};
use corelog_protocol::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TransactionOutcome,
};
use corelog_runtime::{Simulator, Storage, sleep};

use crate::canary::Canary;
use crate::testing::rig::{Rig, batch, small_options, start, storage, synced};
use crate::{AppendError, LogConfig, PartitionLog};

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 128 << 10,
        index_interval_bytes: 1 << 10,
        ..LogConfig::default()
    }
}

async fn open(disk: &Storage, config: LogConfig) -> (Rig, Rc<PartitionLog>) {
    let rig = start(disk.clone(), small_options(), &[config]).await;
    let log = Rc::clone(&rig.logs[&0]);
    (rig, log)
}

/// Runs a log repeatedly, with a power loss after each run.
struct Restarts {
    simulator: Simulator,
    config: LogConfig,
}

impl Restarts {
    fn new(seed: u64, config: LogConfig) -> Restarts {
        let simulator = Simulator::new(seed);
        Restarts { simulator, config }
    }

    fn next<T>(&mut self, life: impl AsyncFnOnce(&Rig, &PartitionLog) -> T) -> T {
        let (disk, config) = (storage(&self.simulator), self.config.clone());
        let result = self.simulator.run(async {
            let (rig, log) = open(&disk, config).await;
            life(&rig, &log).await
        });
        self.simulator.crash();
        result
    }

    /// Cuts the power after `steps` steps of `last`. Returns whether it had finished.
    fn next_for(
        &mut self,
        steps: u64,
        first: impl AsyncFnOnce(&Rig, &PartitionLog),
        last: impl AsyncFnOnce(&Rig, &PartitionLog),
    ) -> bool {
        let (disk, config) = (storage(&self.simulator), self.config.clone());
        let (rig, log) = self.simulator.run(async {
            let (rig, log) = open(&disk, config).await;
            first(&rig, &log).await;
            (rig, log)
        });
        let last = async move { last(&rig, &log).await };
        let has_ended = self.simulator.run_steps(steps, last).is_some();
        self.simulator.crash();
        has_ended
    }
}

fn at(offset: i64) -> Offset {
    Offset::new(offset)
}

/// A batch as a leader's log holds it.
fn placed(batch: &[u8], base_offset: i64, epoch: i32) -> Vec<u8> {
    let mut bytes = batch.to_vec();
    patch_base_offset(&mut bytes, at(base_offset), LeaderEpoch::new(epoch));
    bytes
}

/// A batch of three records.
fn three(base_offset: i64, epoch: i32) -> Vec<u8> {
    placed(&batch(&vec![vec![7; 100]; 3], 1), base_offset, epoch)
}

/// The empty batch that compaction retains in place of `batch`.
fn emptied(batch: &[u8]) -> Vec<u8> {
    let mut empty = Vec::new();
    empty_batch(&BatchView::parse(batch).unwrap().0, &mut empty);
    empty
}

fn epochs(log: &PartitionLog) -> Vec<(i32, i64)> {
    let plain = |(epoch, first): &(LeaderEpoch, Offset)| (epoch.get(), first.get());
    log.with_epochs(|epochs| epochs.iter().map(plain).collect())
}

async fn contents(log: &PartitionLog) -> Vec<u8> {
    let (mut from, mut bytes) = (log.log_start_offset(), Vec::new());
    loop {
        let read = log.read(from, log.log_end_offset(), 1 << 20).await.unwrap();
        if read.is_empty() {
            return bytes;
        }
        bytes.extend_from_slice(&read.to_bytes());
        from = read.next_offset;
    }
}

#[test]
fn a_copy_has_the_bytes_the_epochs_and_the_transactions_of_its_leader() {
    let (id, epoch) = (ProducerId::new(9), ProducerEpoch::new(0));
    let in_transaction = |base_offset, sequence| {
        let mut bytes = three(base_offset, 4);
        let stamp = ProducerStamp {
            id,
            epoch,
            base_sequence: Sequence::new(sequence),
            transactional: true,
        };
        patch_producer(&mut bytes, stamp);
        bytes
    };
    let abort = EndMarker {
        producer_id: id,
        producer_epoch: epoch,
        outcome: TransactionOutcome::Abort,
        coordinator_epoch: 0,
    };
    let batches = [
        three(5, 1),
        emptied(&three(20, 2)),
        in_transaction(23, 0),
        placed(&abort.batch(Timestamp::new(1)), 30, 4),
        in_transaction(40, 3),
    ]
    .concat();
    let check = async |_: &Rig, log: &PartitionLog| {
        assert_eq!(contents(log).await, batches);
        assert_eq!(epochs(log), [(1, 5), (2, 20), (4, 23)]);
        assert_eq!(log.first_unstable_offset(), Some(at(40)));
        let aborted = log.aborted_within(at(0), at(43)).await.unwrap();
        let ranges = aborted.iter().map(|it| (it.first_offset, it.last_offset));
        assert_eq!(ranges.collect::<Vec<_>>(), [(at(23), at(30))]);
        assert_eq!(log.high_watermark(), at(0), "nobody said so");
    };
    let mut restarts = Restarts::new(1, config());
    restarts.next(async |rig, log| {
        let info = log.append_as_is(&batches).await.unwrap();
        assert_eq!((info.base_offset, info.last_offset), (at(5), at(42)));
        synced(log).await;
        check(rig, log).await;
    });
    // From the journal, then from a checkpoint.
    restarts.next(check);
    restarts.next(check);
}

#[test]
fn nothing_is_appended_if_one_batch_is_damaged_or_out_of_order() {
    let mut damaged = three(16, 3);
    damaged[100] ^= 1;
    Restarts::new(1, config()).next(async |_, log| {
        log.append_as_is(&three(10, 2)).await.unwrap();
        for (batches, message) in [
            ([three(13, 3), damaged].concat(), "after offset 16"),
            (three(12, 2), "offset 12 where the log ends at 13"),
            ([three(13, 2), three(15, 2)].concat(), "the log ends at 16"),
            (three(13, 1), "behind one of epoch 2"),
            ([three(13, 4), three(16, 3)].concat(), "one of epoch 4"),
            (three(13, 2)[..80].to_vec(), "after offset 13"),
            (Vec::new(), "no batch"),
        ] {
            let rejected = log.append_as_is(&batches).await;
            let has_message =
                matches!(&rejected, Err(AppendError::Malformed(it)) if it.contains(message));
            assert!(has_message, "{message}: {rejected:?}");
            assert_eq!(contents(log).await, three(10, 2));
            assert_eq!(epochs(log), [(2, 10)]);
        }
    });
}

#[test]
fn a_batch_larger_than_a_segment_is_copied() {
    let large = placed(&batch(&[vec![7; 200 << 10]], 1), 3, 0);
    let batches = [three(0, 0), large, three(4, 0)].concat();
    let mut restarts = Restarts::new(1, config());
    restarts.next(async |_, log| {
        log.append_as_is(&batches).await.unwrap();
        synced(log).await;
    });
    restarts.next(async |_, log| {
        assert_eq!(contents(log).await, batches);
        assert_eq!(log.segments().len(), 3);
    });
}

/// The leader epoch cache after each step of a replica that alternates between roles.
fn epochs_of_a_changing_role() -> Vec<Vec<(i32, i64)>> {
    Restarts::new(1, config()).next(async |_, log| {
        let mut seen = Vec::new();
        log.append_as_is(&three(0, 1)).await.unwrap();
        for epoch in [3, 2, 5] {
            log.note_epoch(LeaderEpoch::new(epoch));
            seen.push(epochs(log));
        }
        log.append_as_is(&three(3, 4)).await.unwrap();
        seen.push(epochs(log));
        log.note_epoch(LeaderEpoch::new(6));
        log.truncate(at(6)).await.unwrap();
        seen.push(epochs(log));
        seen
    })
}

#[test]
fn an_epoch_begins_at_the_take_over_and_gives_way_while_it_has_no_record() {
    let expected = [(3, 3), (3, 3), (5, 3), (4, 3), (4, 3)].map(|last| vec![(1, 0), last]);
    assert_eq!(epochs_of_a_changing_role(), expected);
    let with_the_bug = Canary::EpochNotNoted.planted(epochs_of_a_changing_role);
    assert_ne!(with_the_bug, expected);
}

/// A startup notes an epoch for each of thousands of partitions, and a lone leader raises each high
/// watermark.
#[test]
fn an_epoch_and_a_high_watermark_are_noted_without_the_disk() {
    let mut restarts = Restarts::new(1, config());
    let disk = restarts.simulator.disk();
    restarts.next(async |rig, log| {
        log.append_as_is(&three(0, 1)).await.unwrap();
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        sleep(Duration::from_secs(1)).await;
        let before = disk.counters().syncs;
        log.note_epoch(LeaderEpoch::new(2));
        log.set_high_watermark(at(3));
        assert!(!log.state().needs_checkpoint());
        sleep(Duration::from_secs(600)).await;
        assert_eq!(disk.counters().syncs, before);
    });
}

#[test]
fn a_high_watermark_is_kept_by_a_stop_and_by_a_checkpoint() {
    let mut restarts = Restarts::new(1, config());
    restarts.next(async |rig, log| {
        let batches = [three(0, 1), three(3, 1), three(6, 1)].concat();
        log.append_as_is(&batches).await.unwrap();
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        // Of a log that has not changed since.
        log.set_high_watermark(at(3));
        rig.shard.checkpoint_now().await.unwrap();
        log.set_high_watermark(at(6));
    });
    restarts.next(async |rig, log| {
        assert_eq!(log.high_watermark(), at(3));
        log.set_high_watermark(at(6));
        log.set_high_watermark(at(4));
        rig.shard.close().await.unwrap();
    });
    restarts.next(async |_, log| {
        assert_eq!(log.high_watermark(), at(6));
        log.set_high_watermark(at(100));
        assert_eq!(log.high_watermark(), at(9));
    });
}

#[test]
fn nothing_is_deleted_that_is_not_committed() {
    Restarts::new(1, config()).next(async |_, log| {
        let batches = [three(0, 1), three(3, 1)].concat();
        log.append_as_is(&batches).await.unwrap();
        assert_eq!(log.advance_log_start(at(6)).await.unwrap(), at(0));
        log.set_high_watermark(at(3));
        assert_eq!(log.advance_log_start(at(6)).await.unwrap(), at(3));
    });
}

#[test]
fn kafkas_file_of_epochs_follows_a_truncation() {
    let mut restarts = Restarts::new(1, config());
    let disk = restarts.simulator.disk();
    let file = || disk.contents(Path::new("data/topic-0/leader-epoch-checkpoint"));
    restarts.next(async |rig, log| {
        let batches = [three(0, 1), three(3, 5)].concat();
        log.append_as_is(&batches).await.unwrap();
        log.roll_idle();
        log.flush().await.unwrap();
        rig.shard.checkpoint_now().await.unwrap();
        assert_eq!(file().unwrap(), b"0\n2\n1 0\n5 3\n");
        log.truncate(at(3)).await.unwrap();
        assert_eq!(file().unwrap(), b"0\n1\n1 0\n");
        log.start_anew_at(at(50)).await.unwrap();
        assert_eq!(file().unwrap(), b"0\n0\n");
    });
}

#[test]
fn a_disk_that_stands_still_is_noticed_while_a_write_waits() {
    let mut restarts = Restarts::new(1, config());
    let disk = restarts.simulator.disk();
    restarts.next(async |rig, log| {
        log.append_as_is(&three(0, 1)).await.unwrap();
        synced(log).await;
        disk.stall();
        sleep(Duration::from_secs(1)).await;
        assert_eq!(rig.shard.stalled_for(), Duration::ZERO);
        log.append_as_is(&three(3, 1)).await.unwrap();
        sleep(Duration::from_secs(3)).await;
        assert!(rig.shard.stalled_for() > Duration::from_secs(2));
        disk.resume();
        synced(log).await;
        assert_eq!(rig.shard.stalled_for(), Duration::ZERO);
    });
}
