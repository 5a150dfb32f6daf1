//! A store, tiered topics with small segments, and records that tell their offsets.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::kafka::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig,
};
use corelog_protocol::kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::kafka::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListOffsetsRequest,
    ListOffsetsResponse,
};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, ErrorCode, Offset, Timestamp, TopicId};
use tempfile::TempDir;

pub(super) use crate::harness::copy_folder;
use crate::harness::{BrokerProcess, Connection, NewTopicBuilder, holds_in_time, values_in};
use crate::kafka::KafkaClient;

pub(super) const SETTINGS: &str = "
    log.retention.check.interval.ms = 20
    log.segment.delete.delay.ms = 0
    remote.log.delete.delay.ms = 0
    remote.copy.max.lag.ms = -1
";
/// Longer than any test, so that only a wake-up ends a fetch.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(600);
/// Record `n` has this timestamp plus `n`.
pub(super) const FIRST_TIME: i64 = 1_700_000_000_000;

pub(super) const LARGEST_TIMESTAMP: i64 = -3;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const LATEST_TIERED: i64 = -5;
pub(super) const EARLIEST_PENDING_UPLOAD: i64 = -6;

pub(super) struct Store(TempDir);

impl Store {
    pub(super) fn new() -> Self {
        let store = Self(TempDir::new().unwrap());
        fs::create_dir(store.path()).unwrap();
        store
    }

    pub(super) fn path(&self) -> PathBuf {
        self.0.path().join("store")
    }

    pub(super) fn settings(&self, more: &str) -> String {
        let url = format!("file://{}", self.path().display());
        format!("{SETTINGS}\nremote.log.storage.url = \"{url}\"\n{more}")
    }

    /// Leaves an empty mount point. A put that is under way would create its directory there, so this
    /// waits for the controller's first files, and locks the lease as its renewal does.
    pub(super) fn unmount(&self) {
        let is_settings = |it: &PathBuf| it.ends_with("current.settings");
        wait_until(|| files_in(&self.path()).iter().any(is_settings));
        let is_lease = |it: &PathBuf| {
            it.parent().unwrap().ends_with("lease") && it.extension().is_some_and(|it| it == "json")
        };
        let lock = || {
            let path = files_in(&self.path()).into_iter().find(is_lease)?;
            let file = fs::File::open(&path).ok()?;
            file.try_lock().ok()?;
            (path.metadata().ok()?.ino() == file.metadata().ok()?.ino()).then_some(file)
        };
        let mut locked = None;
        wait_until(|| {
            locked = lock();
            locked.is_some()
        });
        fs::rename(self.path(), self.0.path().join("away")).unwrap();
        fs::create_dir(self.path()).unwrap();
    }

    pub(super) fn mount(&self) {
        fs::rename(self.0.path().join("away"), self.path()).unwrap();
    }

    /// All files but the snapshots, the groups' offsets, the lease, and what a killed probe leaves.
    pub(super) fn files_of_logs(&self) -> Vec<PathBuf> {
        let mut files = files_in(&self.path());
        files.retain(|it| {
            !["cluster", "groups", "lease"]
                .iter()
                .any(|dir| it.parent().unwrap().ends_with(dir))
        });
        files.retain(|it| it.iter().all(|name| name != "probe"));
        files
    }

    /// That of partition 0, which must have an object.
    pub(super) fn producer_snapshot(&self) -> PathBuf {
        self.objects()[0]
            .parent()
            .unwrap()
            .with_file_name("producers/0.snapshot")
    }

    /// The objects with records, sorted.
    pub(super) fn objects(&self) -> Vec<PathBuf> {
        let mut files = files_in(&self.path());
        files.retain(|it| it.extension().is_none() && !it.to_str().unwrap().contains('#'));
        files.retain(|it| it.iter().all(|name| name != "probe"));
        files
    }
}

pub(super) fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let below = entries.flat_map(|entry| match entry.file_type().unwrap().is_dir() {
        true => files_in(&entry.path()),
        false => vec![entry.path()],
    });
    let mut files = Vec::from_iter(below);
    files.sort();
    files
}

/// The offsets in an object's name.
pub(super) fn offsets_of(object: &Path) -> Range<i64> {
    let name = object.file_name().unwrap().to_str().unwrap();
    let mut numbers = name.split('-').map(|it| it.parse().unwrap());
    numbers.next().unwrap()..numbers.next().unwrap()
}

/// A segment holds 19 of [`fill`]'s records, and two to three segments stay on the disk.
pub(super) fn tiered(name: &str, partitions: i32) -> NewTopicBuilder {
    NewTopicBuilder::new(name, partitions)
        .config("remote.storage.enable", "true")
        .config("segment.bytes", "20 KiB")
        .config("max.message.bytes", "20 KiB")
        // The records are old, and only their size is to close a segment.
        .config("segment.ms", &FIRST_TIME.to_string())
        .config("retention.ms", "-1")
        .config("local.retention.bytes", "30000")
}

#[track_caller]
pub(super) fn wait_until(condition: impl FnMut() -> bool) {
    assert!(holds_in_time(condition), "the condition never held");
}

pub(super) fn batch_at(offset: i64, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None, 2 * bytes);
    let value = format!("{offset:<9}{}", " ".repeat(bytes - 9));
    let time = Timestamp::new(FIRST_TIME + offset);
    (builder.append(time, None, Some(value.as_bytes()), &[])).unwrap();
    builder.finish(None)
}

/// Produces records of 1,000 bytes to partition 0, which must get these offsets.
pub(super) fn fill(connection: &mut Connection, topic: TopicId, offsets: Range<i64>) {
    let batches = Vec::from_iter(offsets.map(|offset| batch_at(offset, 1000)));
    for batches in batches.chunks(19) {
        let response = connection.produce(topic, 0, &batches.concat());
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
    }
}

/// Reads partition 0, and checks that it has exactly the records of [`fill`] at these offsets.
pub(super) fn assert_reads(connection: &mut Connection, topic: TopicId, offsets: Range<i64>) {
    let mut next = offsets.start;
    while next < offsets.end {
        let (response, batches) = connection.fetch(topic, 0, Offset::new(next), LONG_WAIT);
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
        assert!(!batches.is_empty(), "no records at {next}");
        for (offset, value) in values_in(&batches) {
            assert_eq!((offset.get(), value.trim_end()), (next, &*next.to_string()));
            next += 1;
        }
    }
    assert_eq!(next, offsets.end);
}

/// Kafka's ListOffsets for partition 0. -1 if there is no such offset, or on an error.
pub(super) fn listed(broker: &BrokerProcess, name: &str, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..Default::default()
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic { name, partitions }],
        ..Default::default()
    };
    let body = KafkaClient::connect(broker.kafka()).ask(KafkaApi::ListOffsets, 11, &request);
    ListOffsetsResponse::decode(&body, 11).unwrap().topics[0].partitions[0].offset
}

/// Waits until the records before `offset` are only in the store.
#[track_caller]
pub(super) fn wait_for_local_start(broker: &BrokerProcess, name: &str, offset: i64) {
    let has_passed = holds_in_time(|| listed(broker, name, EARLIEST_LOCAL) >= offset);
    assert!(has_passed, "{}", broker.stderr_text());
}

/// Takes the store's lease with the code that `/health` shows.
pub(super) fn take_over(broker: &BrokerProcess) {
    const BROKER_RESOURCE: i8 = 4;
    let mut code = None;
    wait_until(|| {
        let health = broker.health().body;
        let rest = health.split_once("remote.log.lease.takeover=");
        code = rest.and_then(|(_, rest)| Some(rest.split_once('`')?.0.to_owned()));
        code.is_some()
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: "",
            configs: vec![AlterableConfig {
                name: "remote.log.lease.takeover",
                config_operation: 0,
                value: code.as_deref(),
            }],
        }],
        ..Default::default()
    };
    let mut client = KafkaClient::connect(broker.kafka());
    let response: IncrementalAlterConfigsResponse<'_> =
        client.call(KafkaApi::IncrementalAlterConfigs, 1, &request);
    assert_eq!(response.responses[0].error_code, 0);
}
