//! Transactions in directories that another broker wrote.

use std::path::Path;

use corelog_protocol::record::patch_base_offset;
use corelog_protocol::{LeaderEpoch, Offset, ShardId};
use corelog_runtime::{BufferPool, Simulator, Storage};

use super::append_all;
use super::history::Kind::{Plain, Transactional};
use super::history::{ABORT, COMMIT, History, Kind, Sent, check_reads};
use super::txn_indexes::{bytes_of, list};
use crate::checkpoint::format::Checkpoint;
use crate::testing::rig::{MEMORY, Rig, known, partition, small_options, start, storage, synced};
use crate::transactions::Checkpointed;
use crate::{LogConfig, LogError, ShardFile, ShardLog, recover};

/// The bytes of the next segment.
fn segment(history: &mut History, batches: &[(i64, Kind)]) -> Vec<u8> {
    let stored = |&(id, kind): &(i64, Kind)| {
        let offset = Offset::new(history.end());
        let sent = Sent {
            id,
            epoch: 3,
            kind,
            key: 0,
        };
        let mut batch = history.send(sent, 10).to_vec();
        patch_base_offset(&mut batch, offset, LeaderEpoch::new(5));
        batch
    };
    batches.iter().flat_map(stored).collect()
}

/// A broker ran here, and two segments were laid beside in which producers 1 and 4 have
/// transactions open. Returns what the log holds once they are aborted.
fn foreign_dir(simulator: &mut Simulator) -> History {
    let disk = storage(simulator);
    simulator.run(async { drop(start(disk, small_options(), &[]).await) });
    simulator.kill();
    let (sim_disk, mut history) = (simulator.disk(), History::default());
    let first = [
        (2, Transactional),
        (1, Transactional),
        (2, ABORT),
        (3, Plain),
    ];
    let first = segment(&mut history, &first);
    let second = [(2, Transactional), (4, Transactional), (2, COMMIT)];
    let second = segment(&mut history, &second);
    let torn = [&second[..], &second[..40]].concat();
    sim_disk
        .put(&list(0).with_extension("log"), &first)
        .unwrap();
    sim_disk.put(&list(4).with_extension("log"), &torn).unwrap();
    segment(&mut history, &[(1, ABORT), (4, ABORT)]);
    history
}

async fn assert_is_served(disk: &Storage, history: &History) -> Rig {
    let rig = start(disk.clone(), small_options(), &[LogConfig::default()]).await;
    let log = &rig.logs[&0];
    assert_eq!(log.log_end_offset().get(), history.end());
    assert_eq!(log.first_unstable_offset(), None);
    assert_eq!(
        log.state().producers().len(),
        0,
        "their ids are given out again"
    );
    for max_bytes in [1, 1 << 20] {
        check_reads(log, history, max_bytes).await.unwrap();
    }
    rig
}

#[test]
fn open_transactions_are_aborted_and_the_txn_indexes_are_what_the_batches_say() {
    let right = bytes_of(&[[2, 0, 2, 1]]);
    for theirs in [None, Some(right.clone()), Some(bytes_of(&[[3, 0, 2, 1]]))] {
        let mut simulator = Simulator::new(1);
        let history = foreign_dir(&mut simulator);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        if let Some(theirs) = theirs {
            sim_disk.put(&list(0), &theirs).unwrap();
        }
        sim_disk.put(&list(4), &bytes_of(&[[2, 4, 6, 1]])).unwrap();
        simulator.run(async {
            drop(start(disk.clone(), small_options(), &[LogConfig::default()]).await)
        });
        simulator.crash();
        let ours = bytes_of(&[[1, 1, 7, 5], [4, 5, 8, 9]]);
        let found = [0, 4, 7].map(|base| sim_disk.contents(&list(base)));
        assert_eq!(found, [Some(right.clone()), None, Some(ours)]);
        simulator.run(async { drop(assert_is_served(&disk, &history).await) });
    }
}

#[test]
fn the_power_may_go_between_any_two_steps_of_taking_over() {
    let mut simulator = Simulator::new(2);
    let history = foreign_dir(&mut simulator);
    let (disk, restore) = (storage(&simulator), simulator.disk().snapshot());
    for steps in 1.. {
        restore();
        let has_started = simulator
            .run_steps(steps, assert_is_served(&disk, &history))
            .is_some();
        simulator.crash();
        simulator.run(async { drop(assert_is_served(&disk, &history).await) });
        simulator.kill();
        if has_started {
            assert!(steps > 50, "a start of {steps} steps");
            break;
        }
    }
}

#[test]
fn txn_indexes_that_no_checkpoint_names_are_rebuilt_and_named() {
    let mut simulator = Simulator::new(3);
    let history = foreign_dir(&mut simulator);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    let serve_and_close = async || {
        let rig = assert_is_served(&disk, &history).await;
        rig.shard.close().await.unwrap();
        let path = ShardFile::Checkpoint.path(rig.logs[&0].resources.shard);
        (
            Checkpoint::decode(&sim_disk.contents(&path).unwrap()).unwrap(),
            path,
        )
    };
    let (mut checkpoint, path) = simulator.run(serve_and_close());
    let start = checkpoint.partitions.get_mut(&partition(0)).unwrap();
    let named = std::mem::take(&mut start.transactions);
    sim_disk.put(&path, &checkpoint.encode()).unwrap();
    let (checkpoint, _) = simulator.run(serve_and_close());
    assert_eq!(checkpoint.partitions[&partition(0)].transactions, named);
}

/// Writes a log with these batches and a checkpoint as in format 3: without transaction or producer
/// state, as after an import.
fn from_format_3(simulator: &mut Simulator, batches: &[(i64, Kind)]) -> History {
    from_format_3_with(simulator, LogConfig::default(), batches)
}

fn from_format_3_with(
    simulator: &mut Simulator,
    config: LogConfig,
    batches: &[(i64, Kind)],
) -> History {
    let (disk, sim_disk) = (storage(simulator), simulator.disk());
    let mut history = History::default();
    simulator.run(async {
        let rig = start(disk, small_options(), &[config]).await;
        append_all(&rig.logs[&0], &mut history, batches).await;
        rig.shard.close().await.unwrap();
    });
    simulator.kill();
    let path = ShardFile::Checkpoint.path(ShardId::new(0));
    let mut checkpoint = Checkpoint::decode(&sim_disk.contents(&path).unwrap()).unwrap();
    let start = checkpoint.partitions.get_mut(&partition(0)).unwrap();
    start.transactions = Checkpointed::unknown();
    start.producers.clear();
    sim_disk.put(&path, &checkpoint.encode()).unwrap();
    history
}

const LEFT_BY_KAFKA: [(i64, Kind); 5] = [
    (2, Transactional),
    (1, Transactional),
    (2, ABORT),
    (2, Transactional),
    (2, COMMIT),
];

/// The marker that opening appends for producer 1.
fn abort_the_open_one(history: &mut History) {
    let sent = Sent {
        id: 1,
        epoch: 0,
        kind: ABORT,
        key: 0,
    };
    history.send(sent, 0);
}

#[test]
fn an_upgrade_aborts_what_kafka_left_open_whenever_the_power_goes() {
    let mut simulator = Simulator::new(5);
    let mut history = from_format_3(&mut simulator, &LEFT_BY_KAFKA);
    abort_the_open_one(&mut history);
    let (disk, restore) = (storage(&simulator), simulator.disk().snapshot());
    for steps in 1.. {
        restore();
        let has_started = simulator
            .run_steps(steps, assert_is_served(&disk, &history))
            .is_some();
        simulator.crash();
        simulator.run(async { drop(assert_is_served(&disk, &history).await) });
        simulator.kill();
        if has_started {
            assert!(steps > 50, "a start of {steps} steps");
            break;
        }
    }
}

#[test]
fn what_kafka_aborted_stays_hidden_after_an_upgrade_an_abort_and_a_kill() {
    let mut simulator = Simulator::new(6);
    let mut history = from_format_3(&mut simulator, &LEFT_BY_KAFKA);
    abort_the_open_one(&mut history);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = assert_is_served(&disk, &history).await;
        let ours = [(7, Transactional), (7, ABORT)];
        append_all(&rig.logs[&0], &mut history, &ours).await;
        synced(&rig.logs[&0]).await;
    });
    simulator.kill();
    simulator.run(async {
        let rig = start(disk, small_options(), &[LogConfig::default()]).await;
        check_reads(&rig.logs[&0], &history, 1 << 20).await.unwrap();
    });
    let all = bytes_of(&[[2, 0, 2, 1], [1, 1, 5, 6], [7, 6, 7, 8]]);
    assert_eq!(simulator.disk().contents(&list(0)), Some(all));
}

/// The open transaction shows whether the log was read.
#[test]
fn an_upgrade_reads_only_logs_with_files_of_kafka_s() {
    for (file, end) in [("snapshot", 2), ("unrelated", 1)] {
        let mut simulator = Simulator::new(7);
        from_format_3(&mut simulator, &[(1, Transactional)]);
        let (disk, path) = (storage(&simulator), list(1).with_extension(file));
        simulator.disk().put(&path, b"producers").unwrap();
        simulator.run(async {
            let rig = start(disk, small_options(), &[LogConfig::default()]).await;
            assert_eq!(rig.logs[&0].log_end_offset().get(), end);
        });
    }
}

#[test]
fn a_transaction_that_is_opened_right_after_an_upgrade_outlives_a_kill() {
    let mut simulator = Simulator::new(8);
    let mut history = from_format_3(&mut simulator, &[(3, Plain)]);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk.clone(), small_options(), &[LogConfig::default()]).await;
        let ours = [(7, Transactional), (7, ABORT), (8, Transactional)];
        append_all(&rig.logs[&0], &mut history, &ours).await;
        synced(&rig.logs[&0]).await;
    });
    simulator.kill();
    simulator.run(async {
        let rig = start(disk, small_options(), &[LogConfig::default()]).await;
        assert_eq!(rig.logs[&0].first_unstable_offset(), Some(Offset::new(3)));
        check_reads(&rig.logs[&0], &history, 1 << 20).await.unwrap();
    });
}

/// Starts a shard without opening its log. The returned function opens it and yields its end.
async fn before_opening(disk: Storage) -> impl AsyncFn() -> Result<i64, LogError> {
    let recovered = recover(&disk, &known(1)).await.unwrap();
    let (pool, id) = (BufferPool::new(MEMORY), ShardId::new(0));
    let shard = ShardLog::start_alone(disk, pool, small_options(), id, recovered.generation);
    let shard = shard.await.unwrap();
    async move || {
        let found = recovered.partitions.get(&partition(0)).cloned();
        let log = shard.load_log(partition(0), "topic-0", LogConfig::default(), found);
        Ok(log.await?.log_end_offset().get())
    }
}

#[test]
fn damage_stops_an_upgrade_only_where_there_is_a_sign_of_transactions() {
    for (last, file, is_served) in [
        (Plain, "snapshot", true),
        (Transactional, "snapshot", false),
        (Plain, "txnindex", false),
    ] {
        let mut simulator = Simulator::new(9);
        let one_batch_each = LogConfig {
            segment_bytes: 130,
            ..LogConfig::default()
        };
        from_format_3_with(
            &mut simulator,
            one_batch_each,
            &[(3, Plain), (3, Plain), (1, last)],
        );
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        let (sign, first) = (list(0).with_extension(file), list(0).with_extension("log"));
        sim_disk.put(&sign, &bytes_of(&[[2, 0, 0, 1]])).unwrap();
        let mut bytes = sim_disk.contents(&first).unwrap();
        bytes[16] = 9; // the batch's version
        sim_disk.put(&first, &bytes).unwrap();
        let opened = simulator.run(async {
            let open = before_opening(disk).await;
            open().await
        });
        if is_served {
            assert_eq!(opened.unwrap(), 3);
        } else {
            let error = opened.unwrap_err();
            assert!(matches!(error, LogError::Io { .. }) && !error.is_retriable());
            assert!(
                error.to_string().contains("`corelog log repair`"),
                "{error}"
            );
        }
    }
}

#[test]
fn on_a_full_disk_an_upgrade_postpones_only_logs_with_transactions() {
    for (batches, is_postponed, end) in [
        (&[(3, Plain)][..], false, 1),
        (&[(2, Transactional), (2, ABORT)], true, 2),
        (&LEFT_BY_KAFKA, true, 6),
    ] {
        let mut simulator = Simulator::new(10);
        from_format_3(&mut simulator, batches);
        let (disk, sim_disk) = (storage(&simulator), simulator.disk());
        let sign = list(1).with_extension("snapshot");
        sim_disk.put(&sign, b"producers").unwrap();
        simulator.run(async {
            let open = before_opening(disk).await;
            sim_disk.leave_room(Some(0));
            if is_postponed {
                let error = open().await.unwrap_err();
                assert!(error.is_retriable(), "{error}");
                sim_disk.leave_room(None);
            }
            assert_eq!(open().await.unwrap(), end);
        });
    }
}

#[test]
fn the_transactions_of_another_broker_s_coordinator_are_rejected() {
    let mut simulator = Simulator::new(4);
    let (disk, sim_disk) = (storage(&simulator), simulator.disk());
    let path = Path::new("data/__transaction_state-7/00000000000000000000.log");
    let theirs = segment(&mut History::default(), &[(1, Plain)]);
    simulator.run(async {
        let rig = start(disk, small_options(), &[]).await;
        sim_disk.put(path, &theirs).unwrap();
        let (id, config) = (partition(7), LogConfig::default());
        let opened = rig
            .shard
            .load_log(id, "__transaction_state-7", config, None);
        let Err(LogError::Suspect { reason, .. }) = opened.await else {
            panic!("it was not refused");
        };
        assert!(reason.contains("move the folder away"), "{reason}");
    });
    assert_eq!(sim_disk.contents(path), Some(theirs));
}
