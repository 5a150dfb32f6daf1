//! A full disk fails only the produces that do not fit. Acknowledged records, reads, restarts and
//! deletions are unaffected. The broker reports the condition and recovers automatically.
//!
//! `CORELOG_TEST_FILE_SYSTEM` chooses the file system: see [`SmallDisk::mount`].

mod allocation;
mod internal_writes;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use corelog_protocol::DeleteUntil;
use corelog_protocol::{ErrorCode, TopicId};

use crate::harness::{
    BrokerProcess, Connect, Connection, NewTopicBuilder, SmallDisk, batch_of, until,
};

const PARTITIONS: i32 = 4;
const VALUE_BYTES: usize = 20_000;

/// A small journal, so that checkpoints and their small files are in progress all the time.
const SETTINGS: &str = "
    journal.file.bytes = '4 MiB'
    journal.files = 2
    log.retention.check.interval.ms = 50
    log.segment.delete.delay.ms = 0
    offsets.topic.num.partitions = 1
    transaction.state.log.num.partitions = 1
";

fn topic() -> NewTopicBuilder {
    NewTopicBuilder::new("kept", PARTITIONS)
        .config("segment.bytes", "1 MiB")
        .config("max.message.bytes", "100 KiB")
}

fn start(disk: &SmallDisk) -> BrokerProcess {
    // The disk itself may have no room for the file.
    let file = disk.path().with_file_name("settings.toml");
    std::fs::write(&file, SETTINGS).unwrap();
    let options = ["--config", file.to_str().unwrap()];
    BrokerProcess::try_start(&disk.path().join("data"), 1, &options).unwrap()
}

/// The first partition must accept them all.
fn produce_megabytes(connection: &mut Connection, topic: TopicId, megabytes: u32) {
    let batch = batch_of(["v".repeat(500_000).as_str()]);
    for _ in 0..2 * megabytes {
        let response = connection.produce(topic, 0, &batch);
        assert_eq!(response.error, ErrorCode::None, "{response:?}");
    }
}

fn value(number: u64) -> String {
    format!("{number:020}{}", "v".repeat(VALUE_BYTES - 20))
}

/// What was acknowledged: the number at each offset, by partition.
#[derive(Default)]
struct Acknowledged {
    partitions: [BTreeMap<i64, u64>; PARTITIONS as usize],
    next_number: u64,
}

impl Acknowledged {
    /// Sends one record, and returns the error if it is rejected.
    fn produce(&mut self, connection: &mut Connection, topic: TopicId) -> Result<(), String> {
        let partition = (self.next_number % PARTITIONS as u64) as i32;
        self.produce_to(connection, topic, partition)
    }

    fn produce_to(
        &mut self,
        connection: &mut Connection,
        topic: TopicId,
        partition: i32,
    ) -> Result<(), String> {
        let number = self.next_number;
        self.next_number += 1;
        let response = connection.produce(topic, partition, &batch_of([value(number).as_str()]));
        if response.error == ErrorCode::None {
            let before =
                self.partitions[partition as usize].insert(response.base_offset.get(), number);
            assert_eq!(
                before, None,
                "offset {} was promised twice",
                response.base_offset
            );
            return Ok(());
        }
        let message = response.error_message.unwrap_or_default();
        if response.error == ErrorCode::RequestTimedOut {
            // Appended just before the disk filled up. It becomes durable once space is freed.
            return Err(message);
        }
        assert_eq!(response.error, ErrorCode::KafkaStorageError, "{message}");
        assert!(message.contains("no space left"), "{message}");
        Err(message)
    }

    /// Everything acknowledged can be read, from the log start on.
    fn assert_read(&self, connection: &mut Connection, topic: TopicId) {
        for (partition, acknowledged) in (0..).zip(&self.partitions) {
            let read: BTreeMap<i64, String> = connection
                .read_from_start(topic, partition)
                .into_iter()
                .map(|(offset, value)| (offset.get(), value))
                .collect();
            let start = connection.log_start(topic, partition).get();
            for (offset, number) in acknowledged.range(start..) {
                let found = read.get(offset).map(|value| &value[..20]);
                assert_eq!(
                    found,
                    Some(format!("{number:020}").as_str()),
                    "partition {partition}, offset {offset}"
                );
            }
        }
    }
}

fn produce_until_rejected(
    acknowledged: &mut Acknowledged,
    connection: &mut Connection,
    topic: TopicId,
) {
    while acknowledged.produce(connection, topic).is_ok() {}
}

fn produce_until_accepted(
    acknowledged: &mut Acknowledged,
    connection: &mut Connection,
    topic: TopicId,
) {
    // Files are removed one at a time, so space is freed gradually.
    for _ in 0..20 {
        until(|| acknowledged.produce(connection, topic).is_ok());
    }
}

#[test]
fn a_full_disk_rejects_produces_serves_reads_and_recovers_by_itself() {
    let Some(disk) = SmallDisk::mount(96) else {
        return;
    };
    let broker = start(&disk);
    let mut connection = broker.connect();
    let topic = connection.create_topic(topic());
    let mut acknowledged = Acknowledged::default();
    for _ in 0..40 {
        acknowledged.produce(&mut connection, topic).unwrap();
    }
    for kibibytes_left in [0, 100, 1000, 5000] {
        disk.fill_but(kibibytes_left);
        produce_until_rejected(&mut acknowledged, &mut connection, topic);
        // Some segments still have preallocated space, which soon runs out.
        for _ in 0..200 {
            let _refused = acknowledged.produce(&mut connection, topic);
        }
        acknowledged.assert_read(&mut connection, topic);
        let health = broker.health();
        assert_eq!(health.status, 200, "{}", health.body);
        assert!(health.body.contains("the disk is full"), "{}", health.body);
        let metrics = broker.metrics();
        assert_eq!(metrics.total("corelog_disk_full"), 1.0);
        assert!(metrics.total("corelog_disk_free_bytes") < 16e6);
        assert!(metrics.total("corelog_appends_refused_disk_full_total") > 0.0);
        disk.free_space();
        produce_until_accepted(&mut acknowledged, &mut connection, topic);
        until(|| broker.health().body.contains("\"ok\""));
    }
    let (status, message) = broker.stop_with_stderr();
    assert!(status.success());
    let begins = message.matches("no space left on the disk").count();
    let ends = message.matches("there is space on the disk again").count();
    assert!((4..12).contains(&begins) && begins == ends, "{message}");

    let broker = start(&disk);
    let mut connection = broker.connect();
    acknowledged.assert_read(&mut connection, topic);
    acknowledged.produce(&mut connection, topic).unwrap();
    assert!(broker.stop().success());
}

/// Sets the flag on drop.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Under load, the disk fills up and is freed at arbitrary points of checkpoints, segment
/// preallocation and small-file replacement.
#[test]
fn a_disk_that_fills_up_again_and_again_under_load_loses_nothing() {
    let Some(disk) = SmallDisk::mount(96) else {
        return;
    };
    let broker = start(&disk);
    let mut admin = broker.connect();
    let topic = admin.create_topic(topic().config("retention.bytes", "4 MiB"));
    let (accepted, rejected, stop) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let acknowledged = std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let mut connection = broker.connect();
            let mut acknowledged = Acknowledged::default();
            while !stop.load(Ordering::Relaxed) {
                let count = match acknowledged.produce(&mut connection, topic) {
                    Ok(()) => &accepted,
                    Err(_) => &rejected,
                };
                count.fetch_add(1, Ordering::Relaxed);
            }
            acknowledged
        });
        // Whatever fails here, the load ends: the scope waits for it.
        let _ends = Ends(&stop);
        let more = |count: &AtomicU64, more: u64| {
            let goal = count.load(Ordering::Relaxed) + more;
            until(|| count.load(Ordering::Relaxed) >= goal || load.is_finished());
        };
        for round in 0..12 {
            more(&accepted, 30);
            disk.fill_but(round * 37 % 400);
            // Retention frees space from time to time, so produces may be both rejected and
            // accepted.
            let goals = [(&rejected, 10), (&accepted, 100)];
            let goals = goals.map(|(count, more)| (count, count.load(Ordering::Relaxed) + more));
            let reached = || {
                goals
                    .iter()
                    .any(|(count, goal)| count.load(Ordering::Relaxed) >= *goal)
            };
            until(|| reached() || load.is_finished());
            disk.free_space();
        }
        more(&accepted, 30);
        stop.store(true, Ordering::Relaxed);
        load.join().unwrap()
    });
    let health = broker.health();
    assert_eq!(health.status, 200, "{}", health.body);
    acknowledged.assert_read(&mut admin, topic);
    assert!(broker.stop().success());

    let broker = start(&disk);
    acknowledged.assert_read(&mut broker.connect(), topic);
    assert!(broker.stop().success());
}

/// The disk is full to the last byte when the broker is killed, and when it starts again.
#[test]
fn a_start_on_a_full_disk_serves_reads_and_deletions() {
    let Some(disk) = SmallDisk::mount(96) else {
        return;
    };
    let mut acknowledged = Acknowledged::default();
    let broker = start(&disk);
    let mut connection = broker.connect();
    let topic = connection.create_topic(topic());
    let other = connection.create_topic(NewTopicBuilder::new("other", 1));
    for _ in 0..40 {
        acknowledged.produce(&mut connection, topic).unwrap();
    }
    let mut in_other = Acknowledged::default();
    for _ in 0..100 {
        in_other.produce_to(&mut connection, other, 0).unwrap();
    }
    disk.fill_but(0);
    produce_until_rejected(&mut acknowledged, &mut connection, topic);
    broker.kill();

    disk.fill_but(0);
    let broker = start(&disk);
    let mut connection = broker.connect();
    acknowledged.assert_read(&mut connection, topic);
    connection.delete_topic("other");
    produce_until_accepted(&mut acknowledged, &mut connection, topic);
    disk.fill_but(0);
    produce_until_rejected(&mut acknowledged, &mut connection, topic);
    assert!(broker.stop().success());

    let broker = start(&disk);
    let mut connection = broker.connect();
    acknowledged.assert_read(&mut connection, topic);
    disk.free_space();
    produce_until_accepted(&mut acknowledged, &mut connection, topic);
    assert!(broker.stop().success());
}

/// Another writer takes all free space, including any that the broker briefly releases.
#[test]
fn deleting_a_topic_frees_space_on_a_full_disk() {
    let Some(disk) = SmallDisk::mount(96) else {
        return;
    };
    let broker = BrokerProcess::start_with(&disk.path(), 2, SETTINGS);
    let mut connection = broker.connect();
    let topic = connection.create_topic(topic());
    let mut acknowledged = Acknowledged::default();
    for round in 0..6 {
        let name = format!("goes-{round}");
        let goes = connection.create_topic(NewTopicBuilder::new(&name, 1));
        let mut in_it = Acknowledged::default();
        for _ in 0..100 {
            in_it.produce_to(&mut connection, goes, 0).unwrap();
        }
        disk.fill_but(0);
        produce_until_rejected(&mut acknowledged, &mut connection, topic);
        disk.fill_but(0);
        connection.delete_topic(&name);
        produce_until_accepted(&mut acknowledged, &mut connection, topic);
        disk.free_space();
        until(|| acknowledged.produce(&mut connection, topic).is_ok());
        until(|| broker.health().body.contains("\"ok\""));
    }
    acknowledged.assert_read(&mut connection, topic);
    assert!(broker.stop().success());
}

/// The journals of a broker with the usual settings are larger than this disk. Only ext4 comes in
/// such sizes.
#[test]
fn a_small_disk_gets_small_journals_and_a_tiny_one_is_rejected() {
    let Some(disk) = SmallDisk::mount_ext4(64) else {
        return;
    };
    let usual = "# journal.file.bytes is what it is by default\n";
    let broker = BrokerProcess::start_with(&disk.path(), 2, usual);
    let mut connection = broker.connect();
    let topic = connection.create_topic(topic());
    let mut acknowledged = Acknowledged::default();
    for _ in 0..500 {
        acknowledged.produce(&mut connection, topic).unwrap();
    }
    let health = broker.health();
    assert!(health.body.contains("\"ok\""), "{}", health.body);
    let (status, message) = broker.stop_with_stderr();
    assert!(status.success());
    assert!(message.contains("journal.file.bytes=64 MiB"), "{message}");

    let Some(tiny) = SmallDisk::mount_ext4(8) else {
        return;
    };
    let rejected = BrokerProcess::try_start(&tiny.path().join("data"), 2, &[]).err();
    let rejected = rejected.expect("two journals do not fit 8 MiB").errors;
    assert!(
        rejected.contains("they take 8 MiB at least (journal.files=4"),
        "{rejected}"
    );
}

/// The broker reports that its final checkpoint does not fit, exits anyway, and leaves the journal
/// for the next startup. Sometimes space is freed at that moment.
#[test]
fn a_clean_stop_on_a_full_disk_ends_soon_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount(96) else {
        return;
    };
    let mut acknowledged = Acknowledged::default();
    let mut topic_id = None;
    for frees_space in [false, true, false, true] {
        let broker = start(&disk);
        let mut connection = broker.connect();
        let topic = *topic_id.get_or_insert_with(|| connection.create_topic(topic()));
        acknowledged.assert_read(&mut connection, topic);
        for _ in 0..40 {
            acknowledged.produce(&mut connection, topic).unwrap();
        }
        disk.fill_but(0);
        produce_until_rejected(&mut acknowledged, &mut connection, topic);
        let stopped = std::thread::scope(|scope| {
            if frees_space {
                scope.spawn(|| disk.free_space());
            }
            broker.stop()
        });
        assert!(stopped.success());
        if !frees_space {
            disk.free_space();
        }
    }
    let broker = start(&disk);
    let topic = topic_id.unwrap();
    acknowledged.assert_read(&mut broker.connect(), topic);
    assert!(broker.stop().success());
}

/// This remedy needs neither shell access nor a closed segment.
#[test]
fn deleting_records_frees_space_on_a_full_disk() {
    let Some(disk) = SmallDisk::mount(64) else {
        return;
    };
    let broker = start(&disk);
    let mut connection = broker.connect();
    let topic = connection.create_topic(NewTopicBuilder::new("kept", PARTITIONS));
    let mut acknowledged = Acknowledged::default();
    produce_until_rejected(&mut acknowledged, &mut connection, topic);
    disk.fill_but(0);
    for partition in 0..PARTITIONS {
        let deleted = connection.delete_records(topic, partition, DeleteUntil::HighWatermark);
        assert_eq!(
            deleted.error,
            ErrorCode::None,
            "{:?}",
            deleted.error_message
        );
    }
    produce_until_accepted(&mut acknowledged, &mut connection, topic);
    acknowledged.assert_read(&mut connection, topic);
    assert!(broker.stop().success());
}

/// A topic with `retention.bytes` within the disk's size never fills it.
#[test]
fn retention_keeps_a_disk_from_filling_up() {
    let Some(disk) = SmallDisk::mount(48) else {
        return;
    };
    let broker = start(&disk);
    let mut connection = broker.connect();
    let topic = connection.create_topic(topic().config("retention.bytes", "2 MiB"));
    let mut acknowledged = Acknowledged::default();
    let sent = || (60 << 20) / VALUE_BYTES as u64;
    while acknowledged.next_number < sent() {
        until(|| acknowledged.produce(&mut connection, topic).is_ok());
    }
    acknowledged.assert_read(&mut connection, topic);
    assert!(connection.log_start(topic, 0).get() > 0);
    assert!(broker.stop().success());
    let held: u64 = files_below(&disk.path().join("data/data"));
    assert!(held < 24 << 20, "{held} bytes are held");
}

fn files_below(dir: &Path) -> u64 {
    let entries = std::fs::read_dir(dir).unwrap();
    entries
        .map(|entry| {
            let entry = entry.unwrap();
            let metadata = entry.metadata().unwrap();
            match metadata.is_dir() {
                true => files_below(&entry.path()),
                false => metadata.len(),
            }
        })
        .sum()
}
