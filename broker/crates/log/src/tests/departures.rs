//! A replica is reassigned away from the broker, and may return.
//!
//! `start.checkpoint` and the journal still describe its old log. Treating that as data loss would
//! leave the partition suspect forever, and resuming from it would lose the new log's records.

use std::path::Path;
use std::rc::Rc;

use corelog_protocol::record::split_batches;
use corelog_runtime::{Progress, Simulator, Storage};

use crate::testing::model::Model;
use crate::testing::rig::{
    EPOCH, Rig, batch, known, partition, small_options, start, storage, synced,
};
use crate::{
    AbsenceReason, CorruptCopyAction, LogConfig, PartitionLog, QuarantineReason, Recovered,
    RecoveryRules, recover, recover_with_rules,
};

const DIR: &str = "topic-1";

fn elsewhere() -> AbsenceReason {
    let folder = DIR.to_owned();
    AbsenceReason::Elsewhere { folder }
}

fn not_in_topic() -> AbsenceReason {
    let folder = DIR.to_owned();
    AbsenceReason::NotInTopic { folder }
}

/// Nothing may be suspect.
async fn start_both(disk: &Storage) -> Rig {
    let configs = [LogConfig::default(), LogConfig::default()];
    start(disk.clone(), small_options(), &configs).await
}

/// A startup whose metadata has only partition 0 here.
async fn recover_without_it(disk: &Storage, absence: fn() -> AbsenceReason) -> Recovered {
    let (topics, progress) = (known(1), Progress::default());
    let absence = |_| Some(absence());
    let recovered = recover_with_rules(
        disk,
        Default::default(),
        &topics,
        &Default::default(),
        &absence,
        &progress,
        RecoveryRules::ALONE,
    )
    .await;
    recovered.unwrap()
}

async fn acknowledge(log: &PartitionLog, value: Vec<u8>) {
    let bytes = batch(&[value], 1);
    let appended = log.append(&bytes, log.log_end_offset(), EPOCH, None);
    appended.await.unwrap();
    synced(log).await;
}

/// Both partitions have a record in `start.checkpoint` and one in the journal.
fn running(seed: u64) -> (Simulator, Storage, Rig) {
    let mut simulator = Simulator::new(seed);
    let disk = storage(&simulator);
    let run = async || {
        let rig = start_both(&disk).await;
        for log in rig.logs.values() {
            acknowledge(log, vec![1; 5000]).await;
        }
        rig
    };
    drop(simulator.run(run()));
    simulator.kill();
    let rig = simulator.run(run());
    (simulator, disk, rig)
}

async fn give_up(rig: &Rig) {
    let given_up = rig.shard.remove_replica(partition(1), DIR).await;
    given_up.unwrap();
}

async fn take_back(rig: &Rig) -> Rc<PartitionLog> {
    let config = LogConfig::default();
    let opened = rig.shard.load_log(partition(1), DIR, config, None);
    opened.await.unwrap()
}

fn has_files_in(simulator: &Simulator, folder: &str) -> bool {
    let files = simulator.disk().files();
    let is_inside = |path: &Path| path.to_string_lossy().starts_with(folder);
    files.iter().any(|(path, _)| is_inside(path))
}

fn ends(rig: &Rig) -> [i64; 2] {
    [0, 1].map(|index| rig.logs[&index].log_end_offset().get())
}

#[test]
fn a_partition_that_has_left_is_forgotten_and_comes_back_empty() {
    for absence in [elsewhere, not_in_topic] {
        let (mut simulator, disk, rig) = running(1);
        simulator.run(async move { give_up(&rig).await });
        simulator.crash();
        let found = simulator.run(recover_without_it(&disk, absence));
        assert_eq!(found.suspects, []);
        assert!(!found.knows(partition(1)));
        assert!(!has_files_in(&simulator, "journal/set-aside"));
        assert_eq!(ends(&simulator.run(start_both(&disk))), [2, 0]);
    }
}

#[test]
fn a_start_finishes_a_departure_wherever_the_power_was_cut() {
    for steps in 1.. {
        let (mut simulator, disk, rig) = running(steps);
        let finished = simulator.run_steps(steps, async move { give_up(&rig).await });
        simulator.crash();
        let found = simulator.run(recover_without_it(&disk, elsewhere));
        assert_eq!(found.suspects, [], "cut after {steps} steps");
        assert!(!has_files_in(&simulator, "data/topic-1"), "{steps} steps");
        assert_eq!(ends(&simulator.run(start_both(&disk))), [2, 0]);
        if finished.is_some() {
            assert!(steps > 5, "only {steps} cuts");
            break;
        }
    }
}

#[test]
fn a_partition_that_comes_back_in_the_same_run_keeps_what_it_acknowledges() {
    // The first goes directly to its segment, where the old log's journal must not overwrite it.
    let values = [vec![2; 100_000], vec![3; 10]];
    for steps in 1.. {
        let (mut simulator, disk, rig) = running(steps);
        let mut model = Model::default();
        let (mut has_left, written) = (false, &mut model);
        let finished = simulator.run_steps(steps, async {
            let rig = rig;
            give_up(&rig).await;
            has_left = true;
            let log = take_back(&rig).await;
            for value in &values {
                written.send([value.clone()]);
                acknowledge(&log, value.clone()).await;
                written.acknowledged += 1;
            }
        });
        simulator.crash();
        let context = format!("cut after {steps} steps");
        simulator.run(async {
            let rig = start_both(&disk).await;
            match has_left {
                true => model.check(&rig.logs[&1], &context).await.unwrap(),
                false => assert!(matches!(ends(&rig), [2, 0 | 2]), "{context}"),
            }
        });
        if finished.is_some() {
            assert_eq!(model.acknowledged, values.len());
            break;
        }
    }
}

#[test]
fn records_of_a_partition_that_old_metadata_does_not_know_are_kept() {
    let (mut simulator, disk, rig) = running(2);
    drop(rig);
    simulator.crash();
    for _ in 0..2 {
        let found = simulator.run(recover_without_it(&disk, not_in_topic));
        let suspects: Vec<_> = found.suspects.iter().map(|it| it.topic_partition).collect();
        assert_eq!(suspects, [partition(1)]);
        assert!(has_files_in(&simulator, "data/topic-1"));
    }
    let found = simulator.run(recover_without_it(&disk, elsewhere));
    assert_eq!(found.suspects, [], "it is another broker's now");
}

#[test]
fn files_of_a_partition_that_old_metadata_places_elsewhere_are_quarantined() {
    let (mut simulator, disk, rig) = running(2);
    drop(rig);
    simulator.crash();
    let found = simulator.run(recover_without_it(&disk, elsewhere));
    assert!(!found.knows(partition(1)));
    simulator.crash();
    assert!(!has_files_in(&simulator, "data/topic-1"));
    assert!(has_files_in(&simulator, "quarantine/topic-1."));
}

#[test]
fn a_suspect_partition_that_leaves_and_comes_back_is_suspect_no_more() {
    let (mut simulator, disk, rig) = running(3);
    drop(rig);
    simulator.crash();
    simulator.run(async {
        let found = recover(&disk, &known(1)).await.unwrap();
        assert_eq!(found.suspects.len(), 1);
        let rig = start(disk.clone(), small_options(), &[LogConfig::default()]).await;
        give_up(&rig).await;
        acknowledge(&*take_back(&rig).await, vec![2; 10]).await;
    });
    simulator.crash();
    assert_eq!(ends(&simulator.run(start_both(&disk))), [2, 1]);
}

/// A replica that has diverged may be the last copy of committed records.
#[test]
fn no_power_cut_loses_a_replica_that_is_being_quarantined() {
    for steps in 1.. {
        let (mut simulator, disk, rig) = running(steps);
        let quarantining = async move {
            assert!(rig.logs[&1].roll_idle());
            let quarantined = rig
                .shard
                .set_aside(partition(1), DIR, QuarantineReason::Diverged);
            quarantined.await.unwrap();
        };
        let is_done = simulator.run_steps(steps, quarantining).is_some();
        simulator.crash();
        let configs = [LogConfig::default(), LogConfig::default()];
        let rig = simulator.run(crate::testing::rig::start_any(
            disk,
            small_options(),
            &configs,
        ));
        let files = simulator.disk().files();
        let holders: Vec<_> = files
            .iter()
            .filter(|(_, length)| *length > 0)
            .map(|(path, _)| path)
            .filter(|path| path.ends_with("00000000000000000000.log"))
            .filter(|path| path.to_string_lossy().contains(DIR))
            .collect();
        assert_eq!(holders.len(), 1, "after {steps} steps");
        let end = rig.logs.get(&1).map(|log| log.log_end_offset().get());
        match holders[0].starts_with("quarantine") {
            true => assert!(matches!(end, None | Some(0)), "after {steps} steps"),
            false => assert_eq!(end, Some(2), "after {steps} steps"),
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn a_replica_that_is_quarantined_keeps_its_records_and_restarts_empty() {
    for why in [QuarantineReason::Damaged, QuarantineReason::Diverged] {
        let (mut simulator, disk, rig) = running(1);
        let files = simulator.disk();
        simulator.run(async {
            let size = rig.logs[&1].size_bytes() as usize;
            let quarantined = rig.shard.set_aside(partition(1), DIR, why).await.unwrap();
            let segment = quarantined.join("00000000000000000000.log");
            let kept = files.durable_contents(&segment).unwrap();
            assert_eq!(split_batches(&kept[..size]).flatten().count(), 2);
            let opened = (rig.shard).load_log(partition(1), DIR, LogConfig::default(), None);
            acknowledge(&opened.await.unwrap(), vec![3; 10]).await;
            rig.shard
                .dispose_of_corrupt(|_| CorruptCopyAction::Wait)
                .await
                .unwrap();
            assert!(files.contents(&segment).is_some());
            rig.shard
                .dispose_of_corrupt(|_| CorruptCopyAction::Remove)
                .await
                .unwrap();
            assert_eq!(
                files.contents(&segment).is_some(),
                why == QuarantineReason::Diverged
            );
        });
        drop(rig);
        simulator.crash();
        let end = simulator.run(async { start_both(&disk).await.logs[&1].log_end_offset() });
        assert_eq!(end.get(), 1);
    }
}

/// Its directory would block the name for a later topic.
#[test]
fn a_partition_of_a_topic_that_the_cluster_does_not_know_goes_to_quarantine() {
    let (mut simulator, disk, rig) = running(5);
    drop(rig);
    simulator.crash();
    let found = simulator.run(recover_without_it(&disk, || AbsenceReason::TopicGone));
    assert_eq!(found.suspects, []);
    simulator
        .run(found.quarantine_unassigned(&disk, &known(1)))
        .unwrap();
    simulator.crash();
    assert!(has_files_in(&simulator, "data/topic-0"));
    assert!(!has_files_in(&simulator, "data/topic-1"));
    assert!(has_files_in(&simulator, "quarantine/topic-1."));
    assert!(has_files_in(&simulator, "journal/set-aside-"));
}

#[test]
fn a_damaged_copy_that_is_kept_waits_for_an_operator() {
    let (mut simulator, _, rig) = running(1);
    simulator.run(async {
        let quarantining = rig
            .shard
            .set_aside(partition(1), DIR, QuarantineReason::Damaged);
        quarantining.await.unwrap();
        for decision in [CorruptCopyAction::Keep, CorruptCopyAction::Remove] {
            let disposed = rig.shard.dispose_of_corrupt(|folder| {
                assert_eq!(folder, DIR);
                decision
            });
            disposed.await.unwrap();
            assert_eq!(rig.shard.quarantined().await.unwrap().len(), 1);
        }
    });
}

#[test]
fn a_start_deletes_a_released_replica_wherever_the_power_is_cut() {
    let released = || AbsenceReason::Released {
        folder: DIR.to_owned(),
    };
    for steps in 1.. {
        let (mut simulator, disk, rig) = running(steps);
        drop(rig);
        simulator.crash();
        let finished = simulator.run_steps(steps, recover_without_it(&disk, released));
        simulator.crash();
        let found = simulator.run(recover_without_it(&disk, released));
        assert_eq!(found.suspects, [], "cut after {steps} steps");
        for folder in ["data/topic-1", "quarantine"] {
            assert!(!has_files_in(&simulator, folder), "{steps} steps");
        }
        if finished.is_some() {
            break;
        }
    }
}
