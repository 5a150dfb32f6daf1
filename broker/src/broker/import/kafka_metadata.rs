//! Reads topics' partition counts and configs from a KRaft metadata log.
//!
//! Every Kafka broker keeps a copy in `__cluster_metadata-0`: the latest snapshot (`.checkpoint`)
//! and the log after it, both made of record batches. A record's value starts with its type and
//! version, followed by the fields of `TopicRecord.json`, `PartitionRecord.json` or
//! `ConfigRecord.json` in Kafka's `metadata` module. Other types are ignored.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_config::TopicConfig;
use corelog_protocol::TopicId;
use corelog_protocol::kafka::{ReadError, Reader};
use corelog_protocol::record::split_batches;
use corelog_runtime::Storage;

pub(super) const METADATA: &str = "__cluster_metadata";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct KafkaMetadata {
    /// The latest id of each topic name.
    ids: BTreeMap<String, TopicId>,
    /// Partition counts.
    partitions: BTreeMap<TopicId, i32>,
    /// Config overrides by topic name.
    settings: BTreeMap<String, BTreeMap<String, String>>,
}

/// Each file is read into memory whole, so larger ones are rejected.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The limit on a batch's decompressed size.
const BATCH_BYTES_MAX: usize = 64 << 20;
const FRAME_VERSION: u32 = 1;
const TOPIC_RECORD: u32 = 2;
const PARTITION_RECORD: u32 = 3;
const CONFIG_RECORD: u32 = 4;
/// `ConfigResource.Type.TOPIC`
const TOPIC_RESOURCE: i8 = 2;

impl KafkaMetadata {
    /// Reads the metadata partition's directory. Returns empty metadata if it does not exist.
    pub(super) async fn read(storage: &Storage, dir: &Path) -> io::Result<Self> {
        let mut metadata = Self::default();
        if !storage.exists(dir).await? {
            return Ok(metadata);
        }
        let names = storage.list(dir).await?.into_iter().map(|it| it.name);
        let (snapshots, others): (Vec<_>, Vec<_>) =
            names.partition(|name| name.ends_with(".checkpoint"));
        let snapshot = snapshots.into_iter().next_back();
        // A snapshot's name starts with its end offset.
        let behind = snapshot
            .as_deref()
            .and_then(|name| name.get(..20)?.parse().ok());
        let logs = others.into_iter().filter(|name| name.ends_with(".log"));
        for (name, from) in snapshot
            .map(|name| (name, 0))
            .into_iter()
            .chain(logs.map(|name| (name, behind.unwrap_or(0))))
        {
            let bytes = storage.read_file(&dir.join(name), FILE_BYTES_MAX).await?;
            metadata.apply_batches(&bytes, from);
        }
        Ok(metadata)
    }

    /// The partition count, or `None` for an unknown topic.
    pub(super) fn partitions_of(&self, topic: &str) -> Option<i32> {
        self.partitions.get(self.ids.get(topic)?).copied()
    }

    /// Returns `defaults` overlaid with the topic's configs from Kafka. Unsupported configs are
    /// logged and skipped.
    pub(super) fn settings_of(
        &self,
        topic: &str,
        defaults: &[(&str, &str)],
    ) -> Vec<(String, String)> {
        let defaults = defaults.iter().map(|(name, value)| (*name, *value));
        let mut settings: BTreeMap<&str, &str> = defaults.collect();
        for (name, value) in self.settings.get(topic).into_iter().flatten() {
            match TopicConfig::canonical(name, value) {
                Ok(_) => drop(settings.insert(name, value)),
                Err(error) => tracing::warn!(topic, "skipping a Kafka topic config: {error}"),
            }
        }
        let settings = settings.into_iter();
        settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    /// Applies the records from offset `from`, stopping at a torn batch.
    fn apply_batches(&mut self, bytes: &[u8], from: i64) {
        for batch in split_batches(bytes).map_while(Result::ok) {
            if batch.is_control() || batch.verify_crc().is_err() {
                continue;
            }
            let mut decompressed = Vec::new();
            let Ok(records) = batch.records(&mut decompressed, BATCH_BYTES_MAX) else {
                continue;
            };
            for record in records.map_while(Result::ok) {
                if record.offset.get() < from {
                    continue;
                }
                // An unparsable record has an irrelevant type, or comes from a newer Kafka.
                let _ = self.apply(record.value.unwrap_or_default());
            }
        }
    }

    fn apply(&mut self, value: &[u8]) -> Result<(), ReadError> {
        let mut reader = Reader::new(value);
        reader.set_flexible(true);
        if reader.unsigned_varint("frame version")? != FRAME_VERSION {
            return Ok(());
        }
        let record_type = reader.unsigned_varint("type")?;
        reader.unsigned_varint("version")?;
        match record_type {
            TOPIC_RECORD => {
                let topic = reader.string("name")?;
                let id = reader.uuid("topic id")?;
                // Drop the configs of any earlier topic with this name.
                self.settings.remove(&topic);
                self.ids.insert(topic, id);
            }
            PARTITION_RECORD => {
                let partition = reader.int32("partition id")?;
                let partitions = self.partitions.entry(reader.uuid("topic id")?);
                let partitions = partitions.or_default();
                *partitions = partition.saturating_add(1).max(*partitions);
            }
            CONFIG_RECORD if reader.int8("resource type")? == TOPIC_RESOURCE => {
                let topic = reader.string("resource name")?;
                let name = reader.string("name")?;
                let settings = self.settings.entry(topic).or_default();
                match reader.nullable_string("value")? {
                    Some(value) => settings.insert(name, value),
                    None => settings.remove(&name),
                };
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, Timestamp};

    use super::*;

    /// Values as Apache Kafka 4.4 wrote them.
    const TOPIC: &[u8] =
        b"\x01\x02\x00\x07orders\xbb\x14B\xe0\x19aN\xfa\xa2J\xa2\xeb\xad\x96\xef\xe2\x00";
    const RETENTION: &[u8] = b"\x01\x04\x00\x02\x07orders\rretention.ms\x03-1\x00";
    const OF_THE_CLUSTER: &[u8] = b"\x01\x04\x00\x04\x01\x14min.insync.replicas\x021\x00";

    fn config(topic: &str, name: &str, value: Option<&str>) -> Vec<u8> {
        let text = |text: &str| [&[text.len() as u8 + 1], text.as_bytes()].concat();
        let value = value.map_or(vec![0], text);
        [&[1, 4, 0, 2][..], &text(topic), &text(name), &value, &[0]].concat()
    }

    fn partition(number: u8) -> Vec<u8> {
        // The topic id follows the name in `TOPIC`. The last part is the replica list.
        [
            &[1, 3, 0, 0, 0, 0, number][..],
            &TOPIC[10..26],
            &[2, 0, 0, 0, 1],
        ]
        .concat()
    }

    fn metadata(values: &[&[u8]]) -> KafkaMetadata {
        let mut batch = BatchBuilder::new(Compression::None, 1024);
        for value in values {
            batch
                .append(Timestamp::now(), None, Some(value), &[])
                .unwrap();
        }
        let mut metadata = KafkaMetadata::default();
        // A torn batch follows.
        let bytes = [&batch.finish(None)[..], &[0; 30]].concat();
        metadata.apply_batches(&bytes, 0);
        metadata
    }

    fn of_orders(values: &[&[u8]]) -> Vec<(String, String)> {
        metadata(values).settings_of("orders", &[("retention.bytes", "-1")])
    }

    fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
        let expected = expected.iter();
        expected
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn topics_keep_what_they_set_and_a_new_one_of_the_name_begins_anew() {
        let compact = config("orders", "cleanup.policy", Some("compact"));
        let unset = config("orders", "cleanup.policy", None);
        let other = config("other", "segment.ms", Some("1000"));
        let all = [OF_THE_CLUSTER, TOPIC, RETENTION, &compact, &other];
        let kept = [
            ("cleanup.policy", "compact"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
        ];
        assert_eq!(of_orders(&all), pairs(&kept));
        assert_eq!(
            of_orders(&[&all[..], &[&unset]].concat()),
            pairs(&kept[1..])
        );
        assert_eq!(
            of_orders(&[&all[..], &[TOPIC]].concat()),
            pairs(&kept[1..2])
        );
    }

    #[test]
    fn a_topic_has_the_partitions_that_were_recorded_of_it() {
        let partitions = |values: &[&[u8]]| metadata(values).partitions_of("orders");
        assert_eq!(partitions(&[RETENTION]), None);
        assert_eq!(
            partitions(&[&partition(0)]),
            None,
            "of a topic without a name"
        );
        let (first, last) = (partition(0), partition(7));
        assert_eq!(partitions(&[TOPIC, &last, &first]), Some(8));
        let mut another = TOPIC.to_vec();
        another[12] ^= 1;
        assert_eq!(
            partitions(&[TOPIC, &last, &another]),
            None,
            "it has none yet"
        );
    }

    #[test]
    fn what_means_nothing_here_stays_behind() {
        let unknown = config("orders", "remote.storage.enable", Some("true"));
        let bytes = config("orders", "retention.bytes", Some("5000"));
        let found = of_orders(&[&unknown, &bytes, b"\x01\x04\x00", b""]);
        assert_eq!(found, pairs(&[("retention.bytes", "5000")]));
    }
}
