//! Kafka's `log-start-offset-checkpoint`, for imported logs.
//!
//! DeleteRecords can move the log start offset into a segment. Kafka records these offsets in one
//! file per data directory: version, entry count, then one line of topic, partition and offset
//! each. An import writes the partition's entry to a file of the same name next to its segments,
//! which [`adoption`](super::adoption) reads. After that, the shard's checkpoint is authoritative.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;
use corelog_runtime::Storage;

pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
const LARGEST_FILE: u64 = 64 << 20;

/// Log start offsets by partition directory name.
pub type LogStarts = BTreeMap<String, Offset>;

/// Reads Kafka's file or a single partition's.
pub async fn read_log_starts(storage: &Storage, path: &Path) -> io::Result<LogStarts> {
    let bytes = storage.read_file(path, LARGEST_FILE).await?;
    let starts = std::str::from_utf8(&bytes).ok().and_then(decode);
    starts.ok_or_else(|| {
        let message = format!("{} is not a valid Kafka offset checkpoint", path.display());
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

/// The file of one partition.
pub fn encode_log_start(dir: &str, log_start: Offset) -> String {
    let (topic, partition) = dir.rsplit_once('-').unwrap_or((dir, "0"));
    format!("0\n1\n{topic} {partition} {log_start}\n")
}

/// Writes the file into a partition's directory, so that an import revives no deleted records.
pub(crate) async fn write_log_start(
    storage: &Storage,
    dir: &Path,
    log_start: Offset,
) -> io::Result<()> {
    if log_start == Offset::ZERO {
        return Ok(());
    }
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (path, text) = (
        dir.join(LOG_START_CHECKPOINT),
        encode_log_start(&name, log_start),
    );
    storage.replace_if_room(&path, text.as_bytes()).await
}

fn decode(text: &str) -> Option<LogStarts> {
    // Kafka makes the file before it has anything to write.
    if text.is_empty() {
        return Some(LogStarts::new());
    }
    let mut lines = text.lines();
    if lines.next() != Some("0") {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let starts = lines.map(|line| {
        let mut words = line.split(' ');
        let (topic, partition) = (words.next()?, words.next()?);
        let offset = Offset::from_sentinel(words.next()?.parse().ok()?)?;
        let is_all = words.next().is_none();
        is_all.then(|| (format!("{topic}-{partition}"), offset))
    });
    let starts: Vec<_> = starts.collect::<Option<_>>()?;
    (starts.len() == count).then(|| starts.into_iter().insert_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_read_as_kafka_writes_them_and_a_torn_list_is_not() {
        let found = decode("0\n2\norders 0 42\na-b 11 7\n");
        let expected = [("a-b-11", 7), ("orders-0", 42)];
        let expected = expected.map(|(dir, at)| (dir.to_owned(), Offset::new(at)));
        assert_eq!(found, Some(expected.into()));
        for empty in ["", "0\n0\n"] {
            assert_eq!(decode(empty), Some(LogStarts::new()));
        }
        let ours = encode_log_start("a-b-11", Offset::new(7));
        assert_eq!(ours, "0\n1\na-b 11 7\n");
        for torn in [
            "1\n0\n",
            "0\n2\norders 0 42\n",
            "0\n1\norders 0 -1\n",
            "0\n1\norders 0\n",
            "0\n1\norders 0 1 2\n",
        ] {
            assert_eq!(decode(torn), None, "{torn:?}");
        }
    }
}
