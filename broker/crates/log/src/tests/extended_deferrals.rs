//! A busy shard with many partitions at `written` lets each wait until it can bypass the journal. Its
//! records are then only in the ring for longer, and the ring grows.

use std::time::Duration;

use corelog_protocol::record::CRC_COVERS_FROM;
use corelog_protocol::{Durability, Offset, ShardId};
use corelog_runtime::sim::{Fault, Operation};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BLOCK, Simulator, now, sleep, sleep_until, timeout};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::shared_disk::{Broker, Journals, append, configs, holds_records, options};
use crate::inspect::{GROUP_HEADER_BYTES, JournalGroup};
use crate::testing::rig::{batch, known, partition, storage};
use crate::{DiskOptions, LogConfig, ShardFile, recover};

const RING_BYTES: usize = 1 << 20;
const PARTITIONS: usize = 40;

/// Appends a batch of 4 KB to each partition in turn, `rounds` times. Returns their bytes.
async fn produce(broker: &Broker, rounds: usize, bytes_per_second: f64) -> f64 {
    let (batch, began, mut bytes) = (batch(&[vec![7; 4000]], 1), now(), 0.0);
    for _ in 0..rounds {
        for request in broker.logs.chunks(20) {
            sleep_until(began + Duration::from_secs_f64(bytes / bytes_per_second)).await;
            for log in request {
                append(log, &batch).await;
                bytes += batch.len() as f64;
            }
        }
    }
    bytes
}

#[test]
fn three_thousand_partitions_write_little_twice() {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.discard_writes(holds_records);
    let mut options = options(DiskOptions::default(), 64 << 20);
    options.open_files = 4096;
    let configs = configs(Durability::Written, 3000);
    simulator.run(async {
        let broker =
            Broker::start_with(storage, &options, 1, &configs, 192 << 20, Journals::New).await;
        produce(&broker, 20, 40e6).await;
        let checkpoints = || broker.shards[0].stats().checkpoints;
        let (before, first, mut produced) = (disk.counters().bytes_written, checkpoints(), 0.0);
        while checkpoints() == first {
            produced += produce(&broker, 5, 40e6).await;
        }
        // The first extents after a checkpoint are smaller.
        produced += produce(&broker, 12, 40e6).await;
        let ratio = (disk.counters().bytes_written - before) as f64 / produced;
        println!("{ratio:.3} disk bytes for a byte");
        assert!((1.0..1.15).contains(&ratio), "{ratio}");
    });
}

/// Produces too slowly for any partition to fill an extent in a second, waits for `rest`, and returns
/// the offset that each partition has at `level`.
fn after_load(
    simulator: &mut Simulator,
    configs: &[LogConfig],
    rounds: usize,
    (rest, level): (Duration, Durability),
) -> Vec<Offset> {
    let storage = storage(simulator);
    let options = options(DiskOptions::default(), RING_BYTES as u64);
    simulator.run(async {
        let broker = Broker::start(storage, &options, 1, configs).await;
        produce(&broker, rounds, 400e3).await;
        sleep(rest).await;
        let logs = broker.logs.iter();
        logs.map(|it| it.end_offset_at(level)).collect()
    })
}

fn recovered_ends(simulator: &mut Simulator) -> Vec<Offset> {
    let (storage, count) = (storage(simulator), PARTITIONS as i32);
    let found = simulator.run(async { recover(&storage, &known(count)).await.unwrap() });
    assert_eq!(found.suspects, []);
    let ends = (0..count).map(|it| found.partitions[&partition(it)].log_end_offset());
    ends.collect()
}

fn ring_bytes(simulator: &Simulator) -> usize {
    let path = ShardFile::CACHE_RING.path(ShardId::new(0));
    simulator.disk().contents(&path).unwrap().len()
}

#[test]
fn records_in_a_grown_ring_survive_the_process() {
    let configs = configs(Durability::Written, PARTITIONS);
    for seed in 0..12 {
        let mut simulator = Simulator::new(seed);
        let until = (Duration::from_micros(100 * seed), Durability::Written);
        let acknowledged = after_load(&mut simulator, &configs, 10 + 3 * seed as usize, until);
        simulator.kill();
        assert_eq!(ring_bytes(&simulator), 3 * RING_BYTES, "seed {seed}");
        for (found, end) in recovered_ends(&mut simulator).into_iter().zip(acknowledged) {
            assert!(found >= end, "seed {seed}: {found} of {end}");
        }
    }
}

/// The journal has only the older bytes of such an extent's first block. Recovery must neither trust
/// that block if it is torn, nor write it again if it is whole.
#[test]
fn no_power_cut_corrupts_the_block_in_which_an_extent_begins() {
    const LOGS: usize = 20;
    let configs = configs(Durability::Written, LOGS);
    let mut within_blocks = 0;
    for seed in seeds(12) {
        let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
        let (storage, topics) = (storage(&simulator), known(LOGS as i32));
        let options = options(DiskOptions::default(), RING_BYTES as u64);
        let synced: Vec<_> = simulator.run(async {
            let broker = Broker::start(storage.clone(), &options, 1, &configs).await;
            produce(&broker, random.random_range(20..30), 400e3).await;
            if random.random() {
                broker.shards[0].resources().checkpoints.request();
            }
            produce(&broker, random.random_range(1..25), 400e3).await;
            broker.logs.iter().for_each(|log| log.end_deferral());
            sleep(Duration::from_micros(1 << random.random_range(6..15))).await;
            let ends = broker.logs.iter();
            ends.map(|it| {
                (
                    it.active_segment().path().to_owned(),
                    it.end_offset_at(Durability::Sync),
                )
            })
            .collect()
        });
        within_blocks += extent_positions(&simulator)
            .iter()
            .filter(|it| **it > 0)
            .count();
        match random.random_ratio(3, 4) {
            true => simulator.crash(),
            false => simulator.kill(),
        }
        let until = Duration::from_micros(random.random_range(0..60_000));
        simulator.run(async { drop(timeout(until, recover(&storage, &topics)).await) });
        simulator.crash();
        let found = simulator.run(async { recover(&storage, &topics).await.unwrap() });
        assert_eq!(found.suspects, [], "seed {seed}");
        let expected = batch(&[vec![7; 4000]], 1);
        for (index, (path, synced)) in (0..).zip(synced) {
            let start = found.partitions.get(&partition(index));
            let end = start.map_or(Offset::ZERO, |it| it.log_end_offset());
            assert!(end >= synced, "seed {seed}: {end} of {synced}");
            let segment = simulator.disk().contents(&path).unwrap_or_default();
            for batch in segment[..end.get() as usize * expected.len()].chunks(expected.len()) {
                assert!(
                    batch[CRC_COVERS_FROM..] == expected[CRC_COVERS_FROM..],
                    "seed {seed}"
                );
            }
        }
    }
    assert!(within_blocks > 0);
}

/// Where the extents of the first journal file begin in their blocks.
fn extent_positions(simulator: &Simulator) -> Vec<u64> {
    let path = ShardFile::Journal(0).path(ShardId::new(0));
    let (journal, mut positions) = (simulator.disk().contents(&path).unwrap(), Vec::new());
    for at in (0..journal.len()).step_by(BLOCK) {
        if let Some(group) = JournalGroup::decode(&journal[at..]) {
            let body = &journal[at + GROUP_HEADER_BYTES..][..group.body_length() as usize];
            let extents = group
                .entries(body)
                .flatten()
                .filter(|(it, _)| it.kind == "extent");
            positions.extend(extents.map(|(it, _)| it.position % BLOCK as u64));
        }
    }
    positions
}

#[test]
fn below_feature_level_7_extents_begin_at_blocks() {
    let mut simulator = Simulator::new(1);
    let (storage, configs) = (storage(&simulator), configs(Durability::Written, 20));
    let options = options(DiskOptions::default(), RING_BYTES as u64);
    simulator.run(async {
        let broker = Broker::start(storage, &options, 1, &configs).await;
        broker.shards[0].resources().copies.has_level_7.set(false);
        produce(&broker, 60, 400e3).await;
    });
    let positions = extent_positions(&simulator);
    assert!(positions.len() > 2 * configs.len(), "{positions:?}");
    assert!(positions.iter().all(|it| *it == 0), "{positions:?}");
}

#[test]
fn a_power_cut_takes_nothing_older_than_the_flush_age_or_flush_ms() {
    for flush_interval in [None, Some(Duration::from_secs(2))] {
        let config = LogConfig {
            durability: Durability::Written,
            flush_interval,
            ..LogConfig::default()
        };
        let promised = flush_interval.unwrap_or(Duration::from_secs(30));
        let until = (promised + Duration::from_millis(200), Durability::Memory);
        let mut simulator = Simulator::new(1);
        let appended = after_load(&mut simulator, &vec![config; PARTITIONS], 20, until);
        simulator.crash();
        assert_eq!(recovered_ends(&mut simulator), appended);
    }
}

#[test]
fn at_memory_a_process_crash_takes_only_a_second() {
    let (mut simulator, configs) = (Simulator::new(1), configs(Durability::Memory, PARTITIONS));
    let until = (Duration::from_millis(1200), Durability::Memory);
    let appended = after_load(&mut simulator, &configs, 20, until);
    simulator.kill();
    assert_eq!(recovered_ends(&mut simulator), appended);
}

#[test]
fn a_ring_that_cannot_grow_still_takes_every_record() {
    let (mut simulator, configs) = (Simulator::new(1), configs(Durability::Written, PARTITIONS));
    let (ring, mut is_created) = (ShardFile::CACHE_RING.path(ShardId::new(0)), false);
    simulator.disk().set_fault_hook(move |operation, path| {
        let is_allocation = operation == Operation::Allocate && path == ring;
        (is_allocation && std::mem::replace(&mut is_created, true)).then_some(Fault::NoSpace)
    });
    let until = (Duration::from_millis(100), Durability::Memory);
    let appended = after_load(&mut simulator, &configs, 20, until);
    simulator.kill();
    assert_eq!(ring_bytes(&simulator), RING_BYTES);
    assert_eq!(recovered_ends(&mut simulator), appended);
}
