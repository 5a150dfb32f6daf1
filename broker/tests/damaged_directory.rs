//! After any corruption of the data directory, the broker either starts or says what to do. It
//! reports suspect partitions with the reason and serves the others, consistently across restarts.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset, TopicId};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, Connection, NewTopicBuilder, batch_of};

const HARMED: i32 = 0;
const WHOLE: i32 = 1;
const RECORDS: usize = 200;

/// A data directory with a topic of two partitions, each of several segments, left by a clean
/// shutdown.
struct DataDirectory {
    folder: TempDir,
    topic: TopicId,
}

impl DataDirectory {
    fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let broker = BrokerProcess::start(folder.path(), 1);
        let mut connection = broker.connect();
        let topic = NewTopicBuilder::new("it", 2)
            .config("segment.bytes", "64 KiB")
            .config("max.message.bytes", "64 KiB");
        let topic = connection.create_topic(topic);
        for number in 0..RECORDS {
            for partition in [HARMED, WHOLE] {
                let response = produce(&mut connection, topic, partition, number);
                assert_eq!(response.0, ErrorCode::None, "{}", response.1);
            }
        }
        assert!(broker.stop().success());
        Self { folder, topic }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn partition(&self, partition: i32) -> PathBuf {
        self.path().join(format!("data/it-{partition}"))
    }

    /// The harmed partition's `.log` files, oldest first.
    fn segments(&self) -> Vec<PathBuf> {
        let mut segments: Vec<PathBuf> = fs::read_dir(self.partition(HARMED))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|it| it == "log"))
            .collect();
        segments.sort();
        assert!(segments.len() >= 3, "{segments:?}");
        segments
    }

    /// Two starts in a row: the whole partition is served in full each time, the harmed one as
    /// `check` says.
    fn assert_served(&self, mut check: impl FnMut(&mut Connection, TopicId)) {
        for _ in 0..2 {
            let broker = BrokerProcess::start(self.path(), 1);
            let mut connection = broker.connect();
            check(&mut connection, self.topic);
            assert_holds_all(&mut connection, self.topic, WHOLE);
            let health = broker.health();
            assert_eq!(health.status, 200, "{}", health.body);
            assert!(broker.stop().success());
        }
    }

    /// As [`DataFolder::assert_served`], with the harmed partition refused for a reason that names
    /// these things.
    fn assert_one_rejected(&self, named: &[&str]) {
        self.assert_served(|connection, topic| {
            let rejected = produce(connection, topic, HARMED, 0);
            assert_eq!(rejected.0, ErrorCode::KafkaStorageError, "{}", rejected.1);
            for name in named {
                assert!(rejected.1.contains(name), "no {name:?} in {:?}", rejected.1);
            }
            let (read, _) = connection.fetch(topic, HARMED, Offset::ZERO, Duration::ZERO);
            assert_eq!(read.error, ErrorCode::KafkaStorageError);
        });
    }
}

fn text(number: usize) -> String {
    format!("{number} {}", "p".repeat(1500))
}

fn produce(
    connection: &mut Connection,
    topic: TopicId,
    partition: i32,
    number: usize,
) -> (ErrorCode, String) {
    let batch = batch_of([text(number).as_str()]);
    let response = connection.produce(topic, partition, &batch);
    (response.error, response.error_message.unwrap_or_default())
}

fn assert_holds_all(connection: &mut Connection, topic: TopicId, partition: i32) {
    let read = connection.read_all(topic, partition);
    assert!(read.len() >= RECORDS, "{}", read.len());
    for (number, (offset, value)) in read.into_iter().take(RECORDS).enumerate() {
        assert_eq!(offset.get(), number as i64);
        assert_eq!(value, text(number));
    }
}

/// Reads up to the corruption, and returns its offset and the error.
fn read_up_to_the_damage(connection: &mut Connection, topic: TopicId) -> (i64, ErrorCode, String) {
    let mut offset = Offset::ZERO;
    loop {
        let (response, payload) = connection.fetch(topic, HARMED, offset, Duration::ZERO);
        if response.error != ErrorCode::None {
            let message = response.error_message.unwrap_or_default();
            return (offset.get(), response.error, message);
        }
        for (at, value) in crate::harness::values_in(&payload) {
            assert_eq!(value, text(usize::try_from(at.get()).unwrap()));
            offset = at.checked_add(1).unwrap();
        }
        assert!(
            offset < response.high_watermark,
            "the damage was not noticed"
        );
    }
}

#[test]
fn a_flipped_bit_in_a_closed_segment_is_never_served() {
    let data = DataDirectory::new();
    let segment = data.segments()[1].clone();
    let mut bytes = fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    fs::write(&segment, bytes).unwrap();
    data.assert_served(|connection, topic| {
        let (offset, error, message) = read_up_to_the_damage(connection, topic);
        assert_eq!(error, ErrorCode::CorruptMessage, "{message}");
        let (behind, _) = connection.fetch(topic, HARMED, Offset::new(offset + 1), Duration::ZERO);
        assert_eq!(behind.error, ErrorCode::None, "only one batch is refused");
    });
}

#[test]
fn a_damaged_header_in_a_closed_segment_is_reported_to_whoever_reads_it() {
    let data = DataDirectory::new();
    let segment = data.segments()[1].clone();
    let mut bytes = fs::read(&segment).unwrap();
    let first_batch = 12 + u32::from_be_bytes(bytes[8..12].try_into().unwrap()) as usize;
    // The magic of the second batch.
    bytes[first_batch + 16] = 7;
    fs::write(&segment, bytes).unwrap();
    let stem = segment.file_stem().unwrap().to_str().unwrap();
    let base: i64 = stem.parse().unwrap();
    data.assert_served(|connection, topic| {
        let (offset, error, message) = read_up_to_the_damage(connection, topic);
        assert!(offset > base, "what lies before the damage is served");
        assert_eq!(error, ErrorCode::CorruptMessage);
        let name = segment.file_name().unwrap().to_str().unwrap();
        assert!(
            message.contains(name) && message.contains("corrupt at byte"),
            "{message}"
        );
        // Records after the corruption are served too.
        let (behind, _) = connection.fetch(topic, HARMED, Offset::new(199), Duration::ZERO);
        assert_eq!(behind.error, ErrorCode::None, "{:?}", behind.error_message);
    });
}

/// The partial block has a copy beside the checkpoint.
#[test]
fn a_flipped_bit_in_the_last_block_is_repaired() {
    let data = DataDirectory::new();
    let segment = data.segments().pop().unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    let last = bytes.len() - 10;
    bytes[last] ^= 4;
    fs::write(&segment, bytes).unwrap();
    data.assert_served(|connection, topic| assert_holds_all(connection, topic, HARMED));
}

#[test]
fn a_cut_segment_is_noticed() {
    let data = DataDirectory::new();
    let segment = data.segments().pop().unwrap();
    let length = fs::metadata(&segment).unwrap().len();
    // More than the last block, of which there is a copy.
    fs::OpenOptions::new()
        .write(true)
        .open(&segment)
        .unwrap()
        .set_len(length - 9000)
        .unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap().to_owned();
    data.assert_one_rejected(&[&name, &(length - 9000).to_string(), &length.to_string()]);

    let data = DataDirectory::new();
    let closed = data.segments()[1].clone();
    let length = fs::metadata(&closed).unwrap().len();
    fs::OpenOptions::new()
        .write(true)
        .open(&closed)
        .unwrap()
        .set_len(length - 2000)
        .unwrap();
    let name = closed.file_name().unwrap().to_str().unwrap();
    data.assert_one_rejected(&[name, &(length - 2000).to_string(), &length.to_string()]);
}

#[test]
fn a_missing_closed_segment_makes_the_partition_suspect() {
    let data = DataDirectory::new();
    let closed = data.segments()[1].clone();
    fs::remove_file(&closed).unwrap();
    data.assert_one_rejected(&[closed.file_name().unwrap().to_str().unwrap(), "missing"]);
}

#[test]
fn swapped_segment_files_are_noticed() {
    let data = DataDirectory::new();
    let segments = data.segments();
    let aside = data.path().join("aside");
    fs::rename(&segments[0], &aside).unwrap();
    fs::rename(&segments[1], &segments[0]).unwrap();
    fs::rename(&aside, &segments[1]).unwrap();
    data.assert_one_rejected(&[segments[0].file_name().unwrap().to_str().unwrap()]);
}

#[test]
fn a_missing_active_segment_makes_the_partition_suspect() {
    let data = DataDirectory::new();
    let segment = data.segments().pop().unwrap();
    fs::remove_file(&segment).unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap().to_owned();
    data.assert_one_rejected(&[&name, "missing"]);
}

#[test]
fn a_directory_in_the_place_of_a_segment_costs_that_partition_only() {
    let data = DataDirectory::new();
    let segment = data.segments().pop().unwrap();
    fs::remove_file(&segment).unwrap();
    fs::create_dir(&segment).unwrap();
    let name = segment.file_name().unwrap().to_str().unwrap().to_owned();
    data.assert_one_rejected(&[&name]);
}

#[test]
fn a_file_in_the_place_of_a_partitions_directory_costs_that_partition_only() {
    let data = DataDirectory::new();
    fs::remove_dir_all(data.partition(HARMED)).unwrap();
    fs::write(data.partition(HARMED), "what is this").unwrap();
    data.assert_one_rejected(&["it-0"]);
}

#[test]
fn a_missing_partition_directory_is_not_taken_for_an_empty_log() {
    let data = DataDirectory::new();
    fs::remove_dir_all(data.partition(HARMED)).unwrap();
    data.assert_one_rejected(&["missing"]);
}

#[test]
fn another_topics_directory_is_not_taken_for_ones_own() {
    let data = DataDirectory::new();
    let metadata = data.partition(HARMED).join("partition.metadata");
    let other = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABQ";
    fs::write(metadata, other).unwrap();
    data.assert_one_rejected(&["AAAAAAAAAAAAAAAAAAAABQ", "belongs to topic id"]);
}

#[test]
fn caches_that_are_lost_or_full_of_noise_cost_nothing() {
    let data = DataDirectory::new();
    for entry in fs::read_dir(data.partition(HARMED)).unwrap() {
        let path = entry.unwrap().path();
        match path.extension().and_then(|it| it.to_str()) {
            Some("index") => fs::remove_file(path).unwrap(),
            Some("timeindex") => fs::write(path, vec![0xA5; 1200]).unwrap(),
            _ => {}
        }
    }
    fs::write(
        data.partition(HARMED).join("leader-epoch-checkpoint"),
        "noise",
    )
    .unwrap();
    data.assert_served(|connection, topic| assert_holds_all(connection, topic, HARMED));
}

#[test]
fn unknown_files_are_left_alone() {
    let data = DataDirectory::new();
    let strangers = [
        data.path().join("notes.txt"),
        data.path().join("data/lost+found"),
        data.path().join("data/not-a-topic.txt"),
        data.partition(HARMED).join("00000000000000000000.snapshot"),
        data.partition(HARMED).join("12.log"),
        data.partition(HARMED).join("README"),
        data.path().join("journal/notes.txt"),
    ];
    for raw_client in &strangers {
        fs::write(raw_client, "mine").unwrap();
    }
    data.assert_served(|connection, topic| assert_holds_all(connection, topic, HARMED));
    for raw_client in &strangers {
        assert_eq!(
            fs::read(raw_client).unwrap(),
            b"mine",
            "{}",
            raw_client.display()
        );
    }
}

/// A checkpoint with format version 127 and generation 0.
fn newer_checkpoint() -> String {
    format!("CLCP\u{7f}{}", "\0".repeat(60))
}

#[test]
fn what_another_version_left_of_an_older_run_does_not_matter() {
    let data = DataDirectory::new();
    let of_no_shard = data.path().join("journal/shard-7.checkpoint");
    fs::write(of_no_shard, newer_checkpoint()).unwrap();
    let broker = BrokerProcess::start(data.path(), 1);
    let response = produce(&mut broker.connect(), data.topic, HARMED, RECORDS);
    assert_eq!(response.0, ErrorCode::None, "{}", response.1);
    assert!(broker.stop().success());
}

/// Without the checkpoint the acknowledged offsets are unknown, so serving an empty log would hide
/// data loss.
#[test]
fn a_missing_damaged_or_newer_checkpoint_is_rejected_with_what_to_do() {
    let newer = newer_checkpoint();
    for (instead, remedy) in [
        (None, "restore it from a backup"),
        (Some("noise"), "restore it from a backup"),
        (Some(&*newer), "start the version that wrote it"),
    ] {
        let data = DataDirectory::new();
        let checkpoints: Vec<PathBuf> = fs::read_dir(data.path().join("journal"))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|it| it == "checkpoint"))
            .collect();
        assert!(!checkpoints.is_empty());
        for checkpoint in &checkpoints {
            match instead {
                None => fs::remove_file(checkpoint).unwrap(),
                Some(bytes) => fs::write(checkpoint, bytes).unwrap(),
            }
        }
        for _ in 0..2 {
            let rejected = BrokerProcess::try_start(data.path(), 1, &[]).err().unwrap();
            assert_eq!(rejected.status.code(), Some(1), "{}", rejected.errors);
            let message = &rejected.errors;
            assert!(message.contains("checkpoint"), "{message}");
            assert!(message.contains(remedy), "{message}");
            assert!(!message.contains("panicked"), "{message}");
        }
    }
}

/// The journals and the shard's checkpoint are gone. The previous startup's checkpoint remains, but
/// its log end offsets are stale.
#[test]
fn an_older_checkpoint_is_not_taken_for_the_last_one() {
    let data = DataDirectory::new();
    let broker = BrokerProcess::start(data.path(), 1);
    let response = produce(&mut broker.connect(), data.topic, HARMED, RECORDS);
    assert_eq!(response.0, ErrorCode::None, "{}", response.1);
    assert!(broker.stop().success());
    for entry in fs::read_dir(data.path().join("journal")).unwrap() {
        let path = entry.unwrap().path();
        if path.file_name().unwrap() != "start.checkpoint" {
            fs::remove_file(path).unwrap();
        }
    }
    data.assert_one_rejected(&["no checkpoint names it, and one did once"]);
}

/// Simulates the checkpoint of a shard that lost track of its partitions.
#[test]
fn a_checkpoint_that_names_no_partition_is_not_believed() {
    let data = DataDirectory::new();
    let path = data.path().join("journal/shard-0.checkpoint");
    let mut checkpoint = fs::read(&path).unwrap();
    // The header ends with the numbers of partitions and of suspects; a checksum covers what is
    // behind it.
    checkpoint.truncate(52);
    checkpoint[44..].fill(0);
    let crc = crc32c::crc32c(&checkpoint[12..]);
    checkpoint[8..12].copy_from_slice(&crc.to_le_bytes());
    fs::write(&path, checkpoint).unwrap();
    let names = || -> Vec<_> {
        let entries = fs::read_dir(data.partition(HARMED)).unwrap();
        let mut names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
        names.sort();
        names
    };
    let before = names();
    for _ in 0..2 {
        let broker = BrokerProcess::start(data.path(), 1);
        let mut connection = broker.connect();
        for partition in [HARMED, WHOLE] {
            let rejected = produce(&mut connection, data.topic, partition, 0);
            assert_eq!(rejected.0, ErrorCode::KafkaStorageError, "{}", rejected.1);
            assert!(rejected.1.contains("does not name it"), "{}", rejected.1);
            assert!(rejected.1.contains("corelog log repair"), "{}", rejected.1);
        }
        let health = broker.health();
        assert!(health.body.contains("degraded"), "{}", health.body);
        let message = "2 partitions are not served";
        assert!(health.body.contains(message), "{}", health.body);
        assert!(broker.stop().success());
        assert_eq!(names(), before, "its files changed");
    }
}
