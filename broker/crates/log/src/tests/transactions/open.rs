//! Open transactions: what they block, and what must preserve them.

use std::time::Duration;

use corelog_protocol::{Durability, Offset, ProducerId};
use corelog_runtime::{Simulator, now, sleep};

use super::append_all;
use super::history::Kind::{Plain, Transactional};
use super::history::{ABORT, COMMIT, History, Sent, check_reads};
use crate::testing::rig::{EPOCH, small_options, start, storage, synced};
use crate::{LogConfig, LogOptions, PartitionLog};

fn known_ids(log: &PartitionLog) -> Vec<i64> {
    let mut ids: Vec<i64> =
        log.with_producers(|producers| producers.iter().map(|it| it.id().get()).collect());
    ids.sort_unstable();
    ids
}

#[test]
fn what_belongs_to_a_transaction_is_flushed_at_once_and_nothing_else() {
    for durability in [Durability::Memory, Durability::Written] {
        let mut simulator = Simulator::new(1);
        let disk = storage(&simulator);
        let config = LogConfig {
            durability,
            ..LogConfig::default()
        };
        simulator.run(async {
            let rig = start(disk, small_options(), &[config]).await;
            let (log, history) = (&rig.logs[&0], &mut History::default());
            let soon = small_options().journal.flush_age / 10;
            for kind in [Transactional, COMMIT] {
                let began = now();
                append_all(log, history, &[(1, kind)]).await;
                assert_eq!(log.first_unstable_offset(), Some(Offset::ZERO));
                synced(log).await;
                assert!(now() - began < soon, "{durability:?}, {kind:?}");
            }
            assert_eq!(log.first_unstable_offset(), None);
            append_all(log, history, &[(1, Plain)]).await;
            sleep(soon).await;
            assert_eq!(log.end_offset_at(Durability::Sync), Offset::new(2));
        });
    }
}

#[test]
fn a_producer_is_not_forgotten_for_its_age_while_its_transaction_is_open() {
    let mut simulator = Simulator::new(2);
    let (disk, configs) = (storage(&simulator), [LogConfig::default()]);
    let options = LogOptions {
        producer_expiration: Duration::from_secs(10),
        ..small_options()
    };
    simulator.run(async {
        let rig = start(disk.clone(), options.clone(), &configs).await;
        let (log, history) = (&rig.logs[&0], &mut History::default());
        let batches = [(1, Transactional), (2, Plain), (3, Transactional)];
        append_all(log, history, &batches).await;
        sleep(Duration::from_secs(11)).await;
        append_all(log, history, &[(3, COMMIT)]).await;
        log.expire_producers();
        assert_eq!(known_ids(log), [1, 3], "a marker counts as activity");
        rig.shard.close().await.unwrap();

        sleep(Duration::from_secs(11)).await;
        let rig = start(disk, options, &configs).await;
        assert_eq!(known_ids(&rig.logs[&0]), [1]);
        assert_eq!(rig.logs[&0].first_unstable_offset(), Some(Offset::ZERO));
    });
}

#[test]
fn at_the_bound_others_are_forgotten_and_no_further_transaction_is_opened() {
    let mut simulator = Simulator::new(3);
    let disk = storage(&simulator);
    let configs = [LogConfig::default(), LogConfig::default()];
    let options = LogOptions {
        producers: 3,
        ..small_options()
    };
    let may_open = |log: &PartitionLog, id| log.may_open_transaction(ProducerId::new(id));
    let (mut one, mut other) = (History::default(), History::default());
    simulator.run(async {
        let rig = start(disk.clone(), options.clone(), &configs).await;
        let (first, second) = (&rig.logs[&0], &rig.logs[&1]);
        append_all(first, &mut one, &[(1, Transactional), (2, Transactional)]).await;
        sleep(Duration::from_millis(5)).await;
        append_all(first, &mut one, &[(3, Plain)]).await;
        assert!(may_open(second, 4));
        append_all(second, &mut other, &[(4, Transactional)]).await;
        assert_eq!((known_ids(first), known_ids(second)), (vec![1, 2], vec![4]));
        assert!(!may_open(second, 1), "it has one open in another log");
        assert!(may_open(first, 1));
        rig.shard.close().await.unwrap();

        let rig = start(disk, options, &configs).await;
        let (first, second) = (&rig.logs[&0], &rig.logs[&1]);
        assert!(!may_open(second, 5));
        append_all(first, &mut one, &[(2, ABORT)]).await;
        assert!(may_open(second, 5));
    });
}

#[test]
fn a_marker_leaves_its_epoch_and_the_last_one_leaves_nothing() {
    let mut simulator = Simulator::new(4);
    let disk = storage(&simulator);
    simulator.run(async {
        let rig = start(disk, small_options(), &[LogConfig::default()]).await;
        let (log, history) = (&rig.logs[&0], &mut History::default());
        for (id, epoch) in [(1, 0), (2, 1), (3, i16::MAX)] {
            append_all(log, history, &[(id, Transactional)]).await;
            let marker = Sent {
                id,
                epoch,
                kind: ABORT,
                key: 0,
            };
            let (marker, end) = (history.send(marker, 0), log.log_end_offset());
            log.append(&marker, end, EPOCH, None).await.unwrap();
        }
        let reported = |id| {
            log.with_producers(|producers| {
                let producer = producers.get(ProducerId::new(id))?;
                let last = producer.last_sequence().map(|it| it.get());
                Some((producer.epoch().get(), last))
            })
        };
        assert_eq!(
            [1, 2, 3].map(reported),
            [Some((0, Some(0))), Some((1, None)), None]
        );
    });
}

#[test]
fn a_truncation_opens_a_transaction_again_that_began_segments_ago() {
    let mut simulator = Simulator::new(5);
    let (disk, configs) = (storage(&simulator), [LogConfig::default()]);
    let history = &mut History::default();
    simulator.run(async {
        let rig = start(disk.clone(), small_options(), &configs).await;
        let log = &rig.logs[&0];
        for batches in [
            [(1, Transactional), (1, COMMIT), (1, Transactional)],
            [(1, Transactional), (2, Transactional), (2, ABORT)],
            [(2, Transactional), (2, ABORT), (1, ABORT)],
        ] {
            log.roll_idle();
            append_all(log, history, &batches).await;
        }
        rig.shard.checkpoint_now().await.unwrap();
        log.truncate(Offset::new(8)).await.unwrap();
        assert_eq!(log.first_unstable_offset(), Some(Offset::new(2)));
    });
    history.truncate(8);
    simulator.crash();
    simulator.run(async {
        let rig = start(disk, small_options(), &configs).await;
        let log = &rig.logs[&0];
        history.check_producers(log).unwrap();
        // The new leader decided otherwise.
        append_all(log, history, &[(1, COMMIT)]).await;
        synced(log).await;
        check_reads(log, history, 1 << 20).await.unwrap();
    });
}
