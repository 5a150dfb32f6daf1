//! Transaction indexes: their files, memory and I/O cost.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{Offset, ProducerId};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::{SimulatedDisk, Simulator, Storage, sleep};

use super::append_all;
use super::history::Kind::{Plain, Transactional};
use super::history::{ABORT, COMMIT, History, check_reads, read_committed};
use crate::testing::rig::{Rig, small_options, start, storage, synced};
use crate::transactions::{Aborted, ENTRY_BYTES, EXTENSION};
use crate::{LogConfig, LogOptions, ReadError};

pub(super) fn list(base: i64) -> PathBuf {
    Path::new("data/topic-0").join(format!("{base:020}.{EXTENSION}"))
}

/// The bytes of a list with these producers, first offsets, markers and last stable offsets.
pub(super) fn bytes_of(entries: &[[i64; 4]]) -> Vec<u8> {
    let encode = |&[id, first, last, stable]: &[i64; 4]| {
        let aborted = Aborted {
            producer_id: ProducerId::new(id),
            first_offset: Offset::new(first),
            last_offset: Offset::new(last),
            last_stable_offset: Offset::new(stable),
        };
        aborted.encode()
    };
    entries.iter().flat_map(encode).collect()
}

fn lists(disk: &SimulatedDisk) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = disk.files().into_iter().map(|(path, _)| path);
    let lists = paths.filter(|path| path.to_str().unwrap().contains(EXTENSION));
    lists
        .map(|path| (path.clone(), disk.contents(&path).unwrap()))
        .collect()
}

async fn started(disk: &Storage) -> Rig {
    start(disk.clone(), small_options(), &[LogConfig::default()]).await
}

/// Three segments, and a clean shutdown. The transaction that begins first is aborted last.
fn overlapping(simulator: &mut Simulator) -> History {
    let (disk, mut history) = (storage(simulator), History::default());
    simulator.run(async {
        let rig = started(&disk).await;
        for batches in [
            [
                (1, Transactional),
                (2, Transactional),
                (3, Plain),
                (2, COMMIT),
            ],
            [
                (2, Transactional),
                (3, Transactional),
                (2, ABORT),
                (3, ABORT),
            ],
            [
                (2, Transactional),
                (1, Transactional),
                (1, ABORT),
                (2, COMMIT),
            ],
        ] {
            rig.logs[&0].roll_idle();
            append_all(&rig.logs[&0], &mut history, &batches).await;
        }
        rig.shard.close().await.unwrap();
    });
    history
}

fn lists_of_overlapping() -> Vec<(PathBuf, Vec<u8>)> {
    vec![
        (list(4), bytes_of(&[[2, 4, 6, 0], [3, 5, 7, 0]])),
        (list(8), bytes_of(&[[1, 0, 10, 8]])),
    ]
}

#[test]
fn a_read_of_any_size_at_any_offset_names_what_it_has_something_of() {
    let mut simulator = Simulator::new(1);
    let history = overlapping(&mut simulator);
    assert_eq!(lists(&simulator.disk()), lists_of_overlapping());
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = started(&disk).await;
        let log = &rig.logs[&0];
        for (from, until) in (0..12).flat_map(|from| (from + 1..=12).map(move |to| (from, to))) {
            let seen = read_committed(log, from, until, 1 << 20).await.unwrap();
            assert_eq!(seen.next_offset, until);
            history.check_seen(from, &seen, false).unwrap();
            let named = log
                .aborted_within(Offset::new(from), Offset::new(until))
                .await
                .unwrap();
            let named: Vec<_> = named.iter().map(|it| it.first_offset.get()).collect();
            let all = [(4, 6), (5, 7), (0, 10)].into_iter();
            let overlapping = all.filter(|(first, marker)| *first < until && *marker >= from);
            assert_eq!(named, overlapping.map(|it| it.0).collect::<Vec<_>>());
        }
    });
}

#[test]
fn a_txn_index_that_is_missing_short_long_or_damaged_is_rebuilt_as_it_was() {
    for (path, right) in lists_of_overlapping() {
        let mut damaged = right.clone();
        damaged[9] ^= 1;
        let wrong = [
            right[..20].to_vec(),
            [&right[..], &right[..]].concat(),
            damaged,
        ];
        for bytes in wrong.map(Some).into_iter().chain([None]) {
            let mut simulator = Simulator::new(2);
            let history = overlapping(&mut simulator);
            let (disk, sim_disk) = (storage(&simulator), simulator.disk());
            simulator.run(async {
                match &bytes {
                    Some(bytes) => sim_disk.put(&path, bytes).unwrap(),
                    None => disk.remove_file(&path).await.unwrap(),
                }
                let rig = started(&disk).await;
                check_reads(&rig.logs[&0], &history, 1).await.unwrap();
            });
            simulator.crash();
            assert_eq!(lists(&sim_disk), lists_of_overlapping(), "{bytes:?}");
        }
    }
}

#[test]
fn a_txn_index_that_cannot_be_rebuilt_is_not_taken_for_empty() {
    let mut simulator = Simulator::new(3);
    overlapping(&mut simulator);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    sim_disk.put(&list(4), &[]).unwrap();
    // It turns the last abort of that segment into a commit.
    let segment = list(4).with_extension("log");
    let outcome_at = sim_disk.contents(&segment).unwrap().len() as u64 - 9;
    sim_disk.flip_bit(&segment, outcome_at, 0).unwrap();
    simulator.run(async {
        let rig = started(&disk).await;
        let rejected = read_committed(&rig.logs[&0], 4, 6, 1 << 20).await;
        assert!(matches!(rejected, Err(ReadError::Corrupt { .. })));
        let behind = read_committed(&rig.logs[&0], 8, 12, 1 << 20).await;
        assert_eq!(behind.unwrap().offsets, [8].into());
    });
}

#[test]
fn an_abort_costs_the_disk_what_a_commit_does_and_a_checkpoint_appends_to_its_txn_index() {
    let costs = [COMMIT, ABORT].map(|marker| {
        let mut simulator = Simulator::new(4);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        simulator.run(async {
            let rig = started(&disk).await;
            let (log, history) = (&rig.logs[&0], &mut History::default());
            // Until all journal files are filled.
            sleep(Duration::from_secs(1)).await;
            let before = sim_disk.counters();
            for _ in 0..20 {
                append_all(log, history, &[(1, Transactional), (1, marker)]).await;
                synced(log).await;
            }
            let after = sim_disk.counters();
            rig.shard.checkpoint_now().await.unwrap();
            append_all(log, history, &[(1, Transactional), (1, marker)]).await;
            synced(log).await;
            let written = sim_disk.counters().bytes_written;
            rig.shard.checkpoint_now().await.unwrap();
            let by_checkpoint = sim_disk.counters().bytes_written - written;
            (
                after.syncs - before.syncs,
                after.writes - before.writes,
                by_checkpoint,
            )
        })
    });
    let [commit, abort] = costs;
    assert_eq!((abort.0, abort.1), (commit.0, commit.1));
    let more = abort.2 - commit.2;
    assert!((1..3 * ENTRY_BYTES as u64).contains(&more), "{more} bytes");
}

#[test]
fn a_full_txn_index_closes_its_segment_and_txn_indexes_keep_to_the_memory_of_indexes() {
    let mut simulator = Simulator::new(5);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    let config = LogConfig {
        segment_index_bytes: 10 * ENTRY_BYTES as u64,
        ..LogConfig::default()
    };
    let options = LogOptions {
        index_bytes: 1000,
        ..small_options()
    };
    simulator.run(async {
        let rig = start(disk, options, &[config]).await;
        let (log, history) = (&rig.logs[&0], &mut History::default());
        append_all(log, history, &[(1, Transactional), (1, ABORT)].repeat(200)).await;
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        check_reads(log, history, 500).await.unwrap();
        let state = log.state();
        let in_memory = state.transactions().lists().values();
        let in_memory: usize = in_memory.map(|list| list.memory_bytes()).sum();
        assert!((1..=1000).contains(&in_memory), "{in_memory} bytes");
    });
    let lengths: Vec<_> = lists(&sim_disk).iter().map(|it| it.1.len()).collect();
    assert_eq!(lengths, [10 * ENTRY_BYTES; 20]);
}

#[test]
fn a_txn_index_goes_with_its_segment_and_with_its_partition() {
    let mut simulator = Simulator::new(6);
    overlapping(&mut simulator);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    simulator.run(async {
        let rig = started(&disk).await;
        let log = &rig.logs[&0];
        log.advance_log_start(Offset::new(8)).await.unwrap();
        sleep(LogConfig::default().file_delete_delay * 2).await;
        assert_eq!(lists(&sim_disk), lists_of_overlapping()[1..]);
        let seen = read_committed(log, 8, 12, 1 << 20).await.unwrap();
        assert_eq!(seen.offsets, [8].into());
        rig.shard.delete_partition(log.id()).await.unwrap();
        assert_eq!(lists(&sim_disk), []);
        assert!(rig.shard.stats().index_bytes > 0, "the test holds the log");
        drop(rig.logs);
        sleep(LogConfig::default().file_delete_delay * 2).await;
        assert_eq!(rig.shard.stats().index_bytes, 0);
    });
}

/// Checkpoints free space, so they must not wait for space for a transaction index.
#[test]
fn a_checkpoint_goes_on_where_a_txn_index_finds_no_space() {
    let mut simulator = Simulator::new(7);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    let (history, rejected) = (&mut History::default(), Rc::new(Cell::new(0)));
    let counted = Rc::clone(&rejected);
    sim_disk.set_fault_hook(move |operation, path| {
        let is_rejected = operation == Operation::Write && path == list(0);
        counted.set(counted.get() + u32::from(is_rejected));
        is_rejected.then_some(Fault::NoSpace)
    });
    simulator.run(async {
        let rig = started(&disk).await;
        let log = &rig.logs[&0];
        append_all(log, history, &[(1, Transactional), (1, ABORT)]).await;
        synced(log).await;
        rig.shard.checkpoint_now().await.unwrap();
        assert_eq!(rejected.get(), 1);
        check_reads(log, history, 1).await.unwrap();
    });
    sim_disk.clear_faults();
    simulator.crash();
    simulator.run(async {
        let rig = started(&disk).await;
        check_reads(&rig.logs[&0], history, 1).await.unwrap();
    });
    assert_eq!(lists(&sim_disk), [(list(0), bytes_of(&[[1, 0, 1, 2]]))]);
}

#[test]
fn no_segment_goes_while_the_txn_indexes_are_being_written() {
    let mut simulator = Simulator::new(1);
    overlapping(&mut simulator);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = started(&disk).await;
        let log = &rig.logs[&0];
        let before = log.segments();
        let index_guard = log.lock_txn_indexes().await;
        let last = before.last().unwrap().base_offset;
        log.advance_log_start(last).await.unwrap();
        assert_eq!(log.segments()[0], before[0]);
        drop(index_guard);
        rig.shard.checkpoint_now().await.unwrap();
        assert_eq!(log.segments()[0].base_offset, last);
    });
}
