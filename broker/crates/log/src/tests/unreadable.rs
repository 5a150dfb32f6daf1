//! Read errors during a startup.
//!
//! Scenario: after a crash, a volume fails one read. Recovery takes the segment for corrupt, and the
//! records that only the journal holds are never served again.

use std::path::Path;

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::Simulator;
use corelog_runtime::sim::{Fault, Operation};

use crate::resources::failure_marker;
use crate::testing::rig::{
    EPOCH, batch, known, partition, small_options, start, start_any, storage, synced,
};
use crate::{LogConfig, Recovered, RecoveryError, recover};

const FIRST: &str = "data/topic-0/00000000000000000000.log";
const SECOND: &str = "data/topic-1/00000000000000000000.log";

fn configs() -> Vec<LogConfig> {
    vec![LogConfig::default(); 2]
}

/// Starts, and appends two records to each partition that is served.
fn run(simulator: &mut Simulator, closes: bool) {
    let disk = storage(simulator);
    simulator.run(async {
        let rig = start_any(disk, small_options(), &configs()).await;
        for log in rig.logs.values().chain(rig.logs.values()) {
            let (batch, end) = (batch(&[vec![b'x'; 1500]], 1), log.log_end_offset());
            log.append(&batch, end, EPOCH, None).await.unwrap();
            synced(log).await;
        }
        if closes {
            rig.shard.close().await.unwrap();
        }
    });
    simulator.kill();
}

/// Two partitions, each with two records in its segment and two in the journal.
fn crashed(seed: u64) -> Simulator {
    let mut simulator = Simulator::new(seed);
    run(&mut simulator, true);
    run(&mut simulator, false);
    simulator
}

fn make_unreadable(simulator: &Simulator, paths: &'static [&'static str]) {
    simulator.disk().set_fault_hook(move |operation, path| {
        let is_bad = paths.iter().any(|it| path == Path::new(it));
        (is_bad && operation == Operation::Read).then_some(Fault::Device)
    });
}

fn recovered(simulator: &mut Simulator) -> Result<Recovered, RecoveryError> {
    let disk = storage(simulator);
    simulator.run(async { recover(&disk, &known(2)).await })
}

/// The number of records that each partition serves on a healthy disk.
fn served(simulator: &mut Simulator) -> Vec<usize> {
    simulator.disk().clear_faults();
    let disk = storage(simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &configs()).await;
        let mut counts = Vec::new();
        for log in rig.logs.values() {
            let (mut from, mut count) = (Offset::ZERO, 0);
            while from < log.log_end_offset() {
                let read = log.read(from, log.log_end_offset(), 1 << 16).await.unwrap();
                count += split_batches(&read.to_bytes()).count();
                from = read.next_offset;
            }
            counts.push(count);
        }
        counts
    })
}

#[test]
fn no_single_read_error_makes_a_partition_suspect_or_marks_the_disk_as_failed() {
    for nth in 1..40 {
        let mut simulator = crashed(nth);
        let disk = storage(&simulator);
        (simulator.disk()).fail_nth(Operation::Read, nth, Fault::Device);
        if let Ok(found) = recovered(&mut simulator) {
            assert_eq!(found.suspects, [], "read {nth}");
        }
        assert!(!simulator.run(failure_marker::exists(&disk)).unwrap());
        assert_eq!(served(&mut simulator), [4, 4], "read {nth}");
    }
}

#[test]
fn an_unreadable_partition_holds_up_no_other_and_is_served_once_it_can_be_read() {
    let mut simulator = crashed(1);
    for closes in [false, true, false] {
        make_unreadable(&simulator, &[FIRST]);
        run(&mut simulator, closes);
    }
    assert_eq!(served(&mut simulator), [4, 10]);
}

#[test]
fn a_power_cut_at_any_step_of_the_later_replay_loses_nothing() {
    for steps in 1.. {
        let mut simulator = crashed(2);
        make_unreadable(&simulator, &[FIRST, SECOND]);
        assert_eq!(recovered(&mut simulator).unwrap().suspects.len(), 2);
        simulator.disk().clear_faults();
        let disk = storage(&simulator);
        let finished = simulator.run_steps(steps, async {
            recover(&disk, &known(2)).await.unwrap();
        });
        simulator.crash();
        // This start must keep the backup of the block that it cannot read.
        make_unreadable(&simulator, &[FIRST]);
        recovered(&mut simulator).unwrap();
        assert_eq!(served(&mut simulator), [4, 4], "cut after {steps} steps");
        if finished.is_some() {
            break;
        }
    }
}

#[test]
fn an_unreadable_partition_whose_journal_is_lost_before_or_afterwards_stays_suspect() {
    for dir in ["journal", "journal/set-aside-2"] {
        let mut simulator = crashed(3);
        let (disk, journal) = (simulator.disk(), Path::new(dir).join("shard-0-0.journal"));
        if dir == "journal" {
            // The header of the first group.
            disk.flip_bit(&journal, 20, 1).unwrap();
        }
        make_unreadable(&simulator, &[FIRST]);
        recovered(&mut simulator).unwrap();
        if dir != "journal" {
            disk.lose(&journal).unwrap();
        }
        disk.clear_faults();
        let suspects = recovered(&mut simulator).unwrap().suspects;
        assert_eq!(suspects[0].topic_partition, partition(0));
        assert!(!suspects[0].is_unreadable(), "{suspects:?}");
        let kept = suspects[0].journals();
        assert_eq!(kept, Some(Path::new("journal/set-aside-2")));
    }
}

#[test]
fn an_unreadable_partition_whose_set_aside_directory_is_removed_needs_a_repair() {
    let mut simulator = crashed(5);
    make_unreadable(&simulator, &[FIRST]);
    assert!(recovered(&mut simulator).unwrap().suspects[0].is_unreadable());
    let disk = simulator.disk();
    disk.clear_faults();
    disk.lose(Path::new("journal/set-aside-2")).unwrap();
    assert!(!recovered(&mut simulator).unwrap().suspects[0].is_unreadable());
}

#[test]
fn a_bad_sector_in_the_progress_file_keeps_nothing_from_being_served() {
    let mut simulator = crashed(4);
    make_unreadable(&simulator, &["journal/shard-0.progress"]);
    assert_eq!(recovered(&mut simulator).unwrap().suspects, []);
    assert_eq!(served(&mut simulator), [4, 4]);
}
