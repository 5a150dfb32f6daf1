//! Startup with Kafka partitions in `import/`, on a simulated disk.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use corelog_controller::testing::alone;
use corelog_log::{JournalOptions, LogConfig, LogOptions, ShardLog, recover};
use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{BrokerId, Compression, LeaderEpoch, Offset, ShardId, Timestamp};
use corelog_runtime::sim::{Fault, Operation, SimulatedDisk};
use corelog_runtime::testing::seeds;
use corelog_runtime::{BufferPool, Simulator};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::known_topics;

const BROKER: BrokerId = BrokerId::new(1);
const THEIR_ID: &str = "uxRC4BlhTvqiSqLrrZbv4g";

/// Log start offset and log end offset.
type Extent = (i64, i64);

/// Creates a partition directory with one segment at base offset 100.
pub(super) fn put_partition(disk: &SimulatedDisk, dir: &str, records: i64) {
    let mut batch = BatchBuilder::new(Compression::None, 1024);
    for _ in 0..records {
        let appended = batch.append(Timestamp::new(1), None, Some(b"value"), &[]);
        appended.unwrap();
    }
    let mut bytes = batch.finish(None).to_vec();
    patch_base_offset(&mut bytes, Offset::new(100), LeaderEpoch::new(3));
    let dir = Path::new(dir);
    let segment = dir.join("00000000000000000100.log");
    disk.put(&segment, &bytes).unwrap();
    let metadata = format!("version: 0\ntopic_id: {THEIR_ID}");
    let path = dir.join(PARTITION_METADATA);
    disk.put(&path, metadata.as_bytes()).unwrap();
}

/// Runs startup through the segment scan, and returns each partition's offsets.
async fn start(storage: &Storage) -> BTreeMap<String, Extent> {
    let config = BrokerConfig::default();
    let (_node, controller) = alone::start(storage, 1).await.unwrap();
    let mut import = Import::find(storage).await.unwrap();
    import
        .create_metadata(storage, &controller, &config, None)
        .await
        .unwrap();
    let image = controller.image();
    controller.close().await.unwrap();
    let topics = known_topics(&image, BROKER);
    let recovered = recover(storage, &topics).await.unwrap();
    let moved = import.move_directories(storage, &image, &recovered).await;
    moved.unwrap();
    let options = LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 256 << 10,
            ..JournalOptions::default()
        },
        ..LogOptions::default()
    };
    let (pool, shard) = (BufferPool::new(16 << 20), ShardId::new(0));
    let shard = ShardLog::start_alone(storage.clone(), pool, options, shard, recovered.generation);
    let shard = shard.await.unwrap();
    let mut extents = BTreeMap::new();
    for (id, dir) in topics.partitions {
        let start = recovered.partitions.get(&id).cloned();
        let log = shard.load_log(id, &dir, LogConfig::default(), start);
        let log = log.await.unwrap();
        let extent = (log.log_start_offset().get(), log.log_end_offset().get());
        extents.insert(dir, extent);
    }
    shard.close().await.unwrap();
    extents
}

/// The import's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Begun,
    /// The topics exist, but their directories are still in `import/`.
    Recovered,
    Moving,
    /// No segment was read.
    Moved,
    TakenOver,
}

fn stage(disk: &SimulatedDisk) -> Stage {
    let has = |path: &str| disk.contents(Path::new(path)).is_some();
    let segment = "00000000000000000100.log";
    let waiting = ["a-0", "a-1", "b-0"].map(|it| has(&format!("import/{it}/{segment}")));
    match waiting.iter().filter(|is_there| **is_there).count() {
        3 if !has("journal/start.checkpoint") => Stage::Begun,
        3 => Stage::Recovered,
        1 | 2 => Stage::Moving,
        _ if !has("data/a-0/partition.metadata") => Stage::Moved,
        _ => Stage::TakenOver,
    }
}

fn extents<const N: usize>(expected: [(&str, Extent); N]) -> BTreeMap<String, Extent> {
    let expected = expected.into_iter();
    expected
        .map(|(dir, extent)| (dir.to_owned(), extent))
        .collect()
}

/// The machine crashes after the topics are created, but before their directories are moved or
/// scanned. If startup mistook that for a finished import, it would create empty partitions and
/// leave the records in `import/` forever.
#[test]
fn an_interrupted_import_loses_no_record() {
    let mut stopped = BTreeSet::new();
    let seeds = seeds(100);
    let count = seeds.len();
    // These move one by one between `a` and `b`, which widens the window for a crash.
    let between: Vec<String> = (0..20).map(|partition| format!("ab-{partition}")).collect();
    for seed in seeds {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        disk.set_syncs_together(random.random());
        for (dir, records) in [("a-0", 10), ("a-1", 20), ("b-0", 30)] {
            put_partition(&disk, &format!("import/{dir}"), records);
        }
        for dir in &between {
            put_partition(&disk, &format!("import/{dir}"), 1);
        }
        let deleted = b"0\n1\na 1 107\n";
        let checkpoint = Path::new("import/log-start-offset-checkpoint");
        disk.put(checkpoint, deleted).unwrap();
        let storage = Storage::simulated(disk.clone());
        for _ in 0..4 {
            let life = Duration::from_micros(random.random_range(100..60_000));
            simulator.run_until(life, start(&storage));
            stopped.insert(stage(&disk));
            match random.random() {
                true => simulator.crash(),
                false => simulator.kill(),
            }
        }
        let found = simulator.run(start(&storage));
        let mut expected = extents([
            ("a-0", (100, 110)),
            ("a-1", (107, 120)),
            ("b-0", (100, 130)),
        ]);
        expected.extend(between.iter().map(|dir| (dir.clone(), (100, 101))));
        assert_eq!(found, expected);
        let files = disk.files();
        let left = files.iter().filter(|(path, _)| path.starts_with(IMPORT));
        let left: Vec<_> = left.map(|(path, _)| path.as_path()).collect();
        assert_eq!(left, [checkpoint]);
    }
    let all = [
        Stage::Recovered,
        Stage::Moving,
        Stage::Moved,
        Stage::TakenOver,
    ];
    assert!(
        count < 100 || stopped.is_superset(&all.into()),
        "only stopped at {stopped:?}"
    );
}

#[test]
fn an_incomplete_topic_waits_and_blocks_no_other() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    for dir in ["whole-0", "gap-0", "gap-2", "stuck-0"] {
        put_partition(&disk, &format!("import/{dir}"), 5);
    }
    let storage = Storage::simulated(disk.clone());
    // As if it belonged to another user.
    disk.set_fault_hook(|operation, path| {
        let is_refused = operation == Operation::List && path == Path::new("import/stuck-0");
        is_refused.then_some(Fault::Device)
    });
    let found = simulator.run(start(&storage));
    assert_eq!(found, extents([("whole-0", (100, 105))]));
    disk.clear_faults();
    put_partition(&disk, "import/gap-1", 6);
    let found = simulator.run(start(&storage));
    let expected = [
        ("gap-0", (100, 105)),
        ("gap-1", (100, 106)),
        ("gap-2", (100, 105)),
        ("stuck-0", (100, 105)),
        ("whole-0", (100, 105)),
    ];
    assert_eq!(found, extents(expected));
}

/// If left in `import/`, its records would appear once the existing topic is deleted.
#[test]
fn directories_of_a_topic_that_is_there_are_moved_away() {
    let mut simulator = Simulator::new(2);
    let disk = simulator.disk();
    let storage = Storage::simulated(disk.clone());
    for records in [5, 7, 9] {
        put_partition(&disk, "import/orders-0", records);
        let found = simulator.run(start(&storage));
        assert_eq!(found, extents([("orders-0", (100, 105))]));
    }
    for moved in ["orders-0", "orders-0.2"] {
        let moved = Path::new("import/refused").join(moved);
        assert!(disk.contents(&moved.join(PARTITION_METADATA)).is_some());
    }
    assert!(
        disk.contents(Path::new("import/orders-0/partition.metadata"))
            .is_none()
    );
}

#[test]
fn directories_are_partitions_if_kafka_would_name_them_so() {
    let found = |topic, partition| Some((topic, PartitionIndex::new(partition)));
    assert_eq!(partition_of("orders-0"), found("orders", 0));
    assert_eq!(partition_of("a-1-12"), found("a-1", 12));
    assert_eq!(
        partition_of("__consumer_offsets-7"),
        found(OFFSETS_TOPIC, 7)
    );
    for other in [
        "orders",
        "orders-",
        "-1",
        "orders-01",
        "orders-+1",
        "orders-99999999999",
        "orders-0.0f3a-delete",
        "orders-0.0f3a-stray",
        "__cluster_metadata-0",
        "__transaction_state-3",
        "lost+found",
    ] {
        assert_eq!(partition_of(other), None, "{other}");
    }
}
