//! Records at `written` are acknowledged from the page cache ring, and journaled up to a second later.
//! The process dies or the power fails in between.

use std::path::Path;
use std::time::Duration;

use corelog_protocol::{Durability, Offset, ShardId};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{SimulatedDisk, Simulator, now, sleep};

use super::shared_disk::{append, configs};
use crate::canary::Canary;
use crate::journal::format::GROUP_HEADER_BYTES;
use crate::journal::ring_scan::copies_in;
use crate::testing::rig::{Rig, batch, known, partition, small_options, start, storage};
use crate::{PartitionLog, Recovered, ShardFile, recover};

const RING: &str = "journal/shard-0-65.journal";

async fn acknowledged(log: &PartitionLog, bytes: usize) {
    append(log, &batch(&[vec![7; bytes]], 1)).await;
    while log.end_offset_at(Durability::Written) < log.log_end_offset() {
        log.changed().await;
    }
}

/// Runs `work` on one partition at `written`, and kills the process.
fn killed_after(work: impl AsyncFnOnce(&Rig)) -> Simulator {
    let mut simulator = Simulator::new(1);
    let (storage, configs) = (storage(&simulator), configs(Durability::Written, 1));
    simulator.run(async { work(&start(storage, small_options(), &configs).await).await });
    simulator.kill();
    simulator
}

fn with_three_copies() -> Simulator {
    killed_after(async |rig| {
        for _ in 0..3 {
            acknowledged(&rig.logs[&0], 100).await;
        }
        assert_eq!(rig.shard.stats().journal_groups, 0);
    })
}

fn recovered(simulator: &mut Simulator) -> Recovered {
    let storage = storage(simulator);
    simulator.run(async { recover(&storage, &known(1)).await.unwrap() })
}

fn log_end(simulator: &mut Simulator) -> i64 {
    let found = recovered(simulator);
    assert_eq!(found.suspects, []);
    let start = found.partitions.get(&partition(0));
    start.map_or(0, |it| it.log_end_offset().get())
}

#[test]
fn records_that_are_only_in_the_ring_survive_the_process() {
    assert_eq!(log_end(&mut with_three_copies()), 3);
}

/// Acknowledges 31 records while their first group is in flight, and kills the process. The seed decides
/// whether that group reaches the disk.
fn log_end_after_stall(seed: u64) -> i64 {
    let mut simulator = Simulator::new(seed);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let rig = start(storage, small_options(), &configs(Durability::Written, 1)).await;
        acknowledged(&rig.logs[&0], 100).await;
        disk.stall();
        for _ in 0..30 {
            acknowledged(&rig.logs[&0], 100).await;
            sleep(Duration::from_millis(100)).await;
        }
    });
    simulator.kill();
    disk.resume();
    log_end(&mut simulator)
}

#[test]
fn records_are_acknowledged_while_the_disk_stalls() {
    for seed in 0..16 {
        assert_eq!(log_end_after_stall(seed), 31, "seed {seed}");
    }
}

#[test]
fn the_append_that_ends_a_deferral_does_not_wait_for_the_disk() {
    killed_after(async |rig| {
        acknowledged(&rig.logs[&0], 100).await;
        while rig.shard.stats().journal_groups < 3 {
            sleep(Duration::from_millis(10)).await;
            let log = &rig.logs[&0];
            append(log, &batch(&[vec![7; 10_000]], 1)).await;
            sleep(Duration::from_micros(1)).await;
            assert_eq!(written_end(rig), log.log_end_offset().get());
        }
    });
}

/// The journal's writes fail from before the roll on, so only the ring has it. The first recoveries
/// are cut short.
#[test]
fn a_roll_that_is_only_in_the_ring_survives_the_process() {
    for micros in (0..20_000).step_by(500) {
        let mut simulator = Simulator::new(micros);
        let (disk, storage) = (simulator.disk(), storage(&simulator));
        let mut configs = configs(Durability::Written, 1);
        configs[0].segment_bytes = 2500;
        simulator.run(async {
            let rig = start(storage.clone(), small_options(), &configs).await;
            for _ in 0..2 {
                acknowledged(&rig.logs[&0], 1000).await;
            }
            disk.set_fault_hook(|operation, path| {
                (operation == Operation::Write && path.ends_with("shard-0-0.journal"))
                    .then_some(Fault::Device)
            });
            acknowledged(&rig.logs[&0], 1000).await;
            assert_eq!(rig.logs[&0].state().segments().len(), 2);
        });
        simulator.kill();
        disk.clear_faults();
        if micros % 1000 == 0 {
            // A power cut may keep the copy, and take the new segment's file.
            let ring = disk.contents(Path::new(RING)).unwrap();
            simulator.crash();
            disk.put(Path::new(RING), &ring).unwrap();
        }
        simulator.run_until(Duration::from_micros(micros), recover(&storage, &known(1)));
        simulator.kill();
        assert_eq!(log_end(&mut simulator), 3, "{micros}");
    }
}

#[test]
fn a_ring_that_is_reused_too_early_is_caught() {
    let is_caught =
        Canary::RingFreedEarly.planted(|| (0..16).any(|seed| log_end_after_stall(seed) < 31));
    assert!(is_caught);
}

/// How long the kernel holds a write beside another program's dirty pages.
const THROTTLE: Duration = Duration::from_secs(60);

/// Appends a record that is fsynced and one that is only in the ring. Then runs `work` while the copy
/// of a third is delayed, and kills the process. Returns the log end after recovery.
fn log_end_after_delay(delay: Duration, work: impl AsyncFnOnce(&Rig, &SimulatedDisk)) -> i64 {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    simulator.run(async {
        let rig = start(storage, small_options(), &configs(Durability::Written, 1)).await;
        let log = &rig.logs[&0];
        acknowledged(log, 100).await;
        while log.end_offset_at(Durability::Sync) < log.log_end_offset() {
            sleep(Duration::from_secs(1)).await;
        }
        acknowledged(log, 100).await;
        disk.delay_cached_writes(100, delay);
        append(log, &batch(&[vec![7; 100]], 1)).await;
        sleep(Duration::from_millis(1)).await;
        disk.delay_cached_writes(0, delay);
        assert_eq!(written_end(&rig), 2);
        work(&rig, &disk).await;
    });
    simulator.kill();
    disk.clear_faults();
    log_end(&mut simulator)
}

fn written_end(rig: &Rig) -> i64 {
    rig.logs[&0].end_offset_at(Durability::Written).get()
}

#[test]
fn a_briefly_delayed_copy_and_the_next_are_acknowledged_without_a_group() {
    let log_end = log_end_after_delay(Duration::from_millis(5), async |rig, _| {
        let groups = rig.shard.stats().journal_groups;
        acknowledged(&rig.logs[&0], 100).await;
        assert_eq!(rig.shard.stats().journal_groups, groups);
    });
    assert_eq!(log_end, 4);
}

#[test]
fn the_journal_takes_over_from_a_throttled_ring_until_soon_after() {
    let log_end = log_end_after_delay(THROTTLE, async |rig, _| {
        let began = now();
        for _ in 0..5 {
            acknowledged(&rig.logs[&0], 100).await;
        }
        assert!(began.elapsed() < Duration::from_millis(500));
        sleep(THROTTLE + Duration::from_secs(3)).await;
        let groups = rig.shard.stats().journal_groups;
        acknowledged(&rig.logs[&0], 100).await;
        assert_eq!(rig.shard.stats().journal_groups, groups);
    });
    assert_eq!(log_end, 9);
}

#[test]
fn on_a_frozen_file_system_nothing_is_acknowledged_until_the_thaw() {
    let log_end = log_end_after_delay(Duration::from_millis(5), async |rig, disk| {
        disk.stall();
        append(&rig.logs[&0], &batch(&[vec![7; 100]], 1)).await;
        sleep(Duration::from_secs(6)).await;
        assert_eq!(written_end(rig), 2);
        disk.resume();
        acknowledged(&rig.logs[&0], 100).await;
    });
    assert_eq!(log_end, 5);
}

#[test]
fn the_records_of_a_delayed_copy_that_fails_wait_for_their_group() {
    let log_end = log_end_after_delay(Duration::from_millis(5), async |rig, disk| {
        disk.set_fault_hook(|operation, path| {
            (operation == Operation::Write && path == Path::new(RING)).then_some(Fault::Device)
        });
        let groups = rig.shard.stats().journal_groups;
        while written_end(rig) < 3 {
            rig.logs[&0].changed().await;
        }
        assert!(rig.shard.stats().journal_groups > groups);
    });
    assert_eq!(log_end, 3);
}

#[test]
fn a_copy_that_arrives_after_its_truncation_is_neither_acknowledged_nor_replayed() {
    let log_end = log_end_after_delay(THROTTLE, async |rig, _| {
        rig.logs[&0].truncate(Offset::new(2)).await.unwrap();
        sleep(2 * THROTTLE).await;
        assert_eq!(written_end(rig), 2);
    });
    assert_eq!(log_end, 2);
}

#[test]
fn below_its_feature_level_the_ring_stays_empty() {
    let mut simulator = killed_after(async |rig| {
        rig.shard.resources().copies.is_enabled.set(false);
        acknowledged(&rig.logs[&0], 100).await;
    });
    let ring = simulator.disk().contents(Path::new(RING)).unwrap();
    assert!(ring.iter().all(|byte| *byte == 0));
    assert_eq!(log_end(&mut simulator), 1);
}

#[test]
fn below_feature_level_7_a_roll_waits_for_its_group() {
    let mut simulator = killed_after(async |rig| {
        rig.shard.resources().copies.has_level_7.set(false);
        let mut config = configs(Durability::Written, 1).remove(0);
        config.segment_bytes = 2500;
        rig.logs[&0].reconfigure(config);
        for _ in 0..3 {
            acknowledged(&rig.logs[&0], 1000).await;
        }
    });
    let ring = simulator.disk().contents(Path::new(RING)).unwrap();
    assert_eq!(copies_in(&ring).count(), 2);
    assert_eq!(log_end(&mut simulator), 3);
}

#[test]
fn a_truncated_roll_does_not_come_back_from_the_ring() {
    for end in 1..=3 {
        let mut simulator = killed_after(async |rig| {
            let mut config = configs(Durability::Written, 1).remove(0);
            config.segment_bytes = 2500;
            rig.logs[&0].reconfigure(config);
            for _ in 0..4 {
                acknowledged(&rig.logs[&0], 1000).await;
            }
            rig.logs[&0].truncate(Offset::new(end)).await.unwrap();
        });
        assert_eq!(log_end(&mut simulator), end);
    }
}

#[test]
fn a_truncated_record_does_not_come_back_from_the_ring() {
    let truncated = || {
        killed_after(async |rig| {
            for _ in 0..3 {
                acknowledged(&rig.logs[&0], 100).await;
            }
            rig.logs[&0].truncate(Offset::new(1)).await.unwrap();
        })
    };
    assert_eq!(log_end(&mut truncated()), 1);
    let mut simulator = truncated();
    let with_canary = Canary::StaleCopyReplayed.planted(|| log_end(&mut simulator));
    assert_eq!(with_canary, 3);
}

/// The new log's records have the positions of the old one's.
#[test]
fn a_removed_replicas_records_do_not_come_back_in_its_next_log() {
    for (returns, new_records) in [(0, 0), (1, 0), (1, 1), (2, 1)] {
        let mut simulator = killed_after(async |rig| {
            let (id, config) = (partition(0), configs(Durability::Written, 1).remove(0));
            for _ in 0..3 {
                acknowledged(&rig.logs[&0], 100).await;
            }
            rig.shard.remove_replica(id, "topic-0").await.unwrap();
            for round in 1..=returns {
                let log = rig.shard.load_log(id, "topic-0", config.clone(), None);
                let log = log.await.unwrap();
                if round < returns {
                    rig.shard.remove_replica(id, "topic-0").await.unwrap();
                    continue;
                }
                rig.shard.checkpoint_now().await.unwrap();
                for _ in 0..new_records {
                    acknowledged(&log, 100).await;
                }
            }
        });
        assert_eq!(log_end(&mut simulator), new_records, "{returns}");
    }
}

#[test]
fn a_ring_that_lacks_acknowledged_records_makes_the_partition_suspect() {
    let path = ShardFile::CACHE_RING.path(ShardId::new(0));
    for (loss, problem) in [
        "copy 2 is missing",
        "all copies are missing",
        "all copies are missing",
    ]
    .iter()
    .enumerate()
    {
        let mut simulator = with_three_copies();
        let (disk, mut ring) = (simulator.disk(), simulator.disk().contents(&path).unwrap());
        let (second, ..) = copies_in(&ring).nth(1).unwrap();
        ring[second + GROUP_HEADER_BYTES + 100] ^= 1;
        match loss {
            0 => disk.put(&path, &ring).unwrap(),
            1 => disk.shorten(&path, 0).unwrap(),
            _ => disk.lose(&path).unwrap(),
        }
        let suspects = recovered(&mut simulator).suspects;
        assert!(
            suspects[0]
                .reason
                .starts_with(&format!("{problem} from {RING}")),
            "{suspects:?}"
        );
    }
}

#[test]
fn a_power_cut_may_take_any_copy_without_an_alarm() {
    let mut simulator = with_three_copies();
    let mut ring = simulator.disk().contents(Path::new(RING)).unwrap();
    let (second, ..) = copies_in(&ring).nth(1).unwrap();
    ring[second] = 0;
    simulator.crash();
    simulator.disk().put(Path::new(RING), &ring).unwrap();
    assert_eq!(log_end(&mut simulator), 1);
}

#[test]
fn a_light_load_uses_two_parts_of_the_ring() {
    let simulator = killed_after(async |rig| {
        for _ in 0..500 {
            acknowledged(&rig.logs[&0], 2000).await;
            sleep(Duration::from_millis(100)).await;
        }
    });
    let ring = simulator.disk().contents(Path::new(RING)).unwrap();
    assert!(ring[ring.len() / 8..].iter().all(|byte| *byte == 0));
}

/// The bytes that "The page cache ring" in `broker/docs/journal.md` describes.
#[test]
fn a_copy_has_the_layout_of_a_group() {
    let ring = with_three_copies()
        .disk()
        .contents(Path::new(RING))
        .unwrap();
    let length = batch(&[vec![7; 100]], 1).len();
    let second = (64 + 80 + length).next_multiple_of(8);
    let number = |at: usize| u64::from_le_bytes(ring[second + at..][..8].try_into().unwrap());
    assert_eq!(&ring[second..][..8], b"CLJC\x03\0\0\0");
    // Generation, sequence, redundant sequence, written sequence.
    assert_eq!([16, 24, 32, 56].map(number), [1, 2, 0, 0]);
    // Position, base offset, next offset, first group.
    assert_eq!(
        [40, 48, 56, 64].map(|at| number(64 + at)),
        [length as u64, 1, 2, 1]
    );
}
