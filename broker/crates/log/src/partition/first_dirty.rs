//! Persists a log's first dirty offset in `cleaner-offset-checkpoint`.
//!
//! The format is Kafka's: version, entry count, then topic, partition and offset. Kafka has one
//! file per data directory. Here each partition has its own, so that a recreated topic cannot
//! inherit an offset. If the file is missing or invalid, the whole log is compacted again.
//!
//! Version 1 has the same lines and means that transactions below the offset were compacted too.
//! With version 0, there are either none or they were skipped by a broker that did not know their
//! outcome.

use std::io;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_runtime::{SpacePriority, Storage, is_full};

pub const FILE_NAME: &str = "cleaner-offset-checkpoint";
const LARGEST_FILE: u64 = 4096;

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE_NAME)
}

/// Reads the offset, raised to `log_start`. Returns `None` if it is beyond `closed_end`, the end of
/// the closed segments.
pub(crate) async fn read(
    storage: &Storage,
    dir: &Path,
    log_start: Offset,
    closed_end: Offset,
) -> Option<Offset> {
    let (offset, _) = load(storage, dir).await?;
    (offset <= closed_end).then_some(offset.max(log_start))
}

/// Whether the file has version 0, so that transactions below its offset may be uncompacted.
pub(crate) async fn leaves_transactions_out(storage: &Storage, dir: &Path) -> bool {
    let found = load(storage, dir).await;
    found.is_some_and(|(_, with_transactions)| !with_transactions)
}

async fn load(storage: &Storage, dir: &Path) -> Option<(Offset, bool)> {
    let bytes = storage.read_file(&path(dir), LARGEST_FILE).await.ok()?;
    decode(std::str::from_utf8(&bytes).ok()?)
}

/// Durably writes the offset, and whether transactions below it were compacted.
pub(crate) async fn write(
    storage: &Storage,
    dir: &Path,
    offset: Offset,
    with_transactions: bool,
) -> io::Result<()> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (topic, partition) = name.rsplit_once('-').unwrap_or((&name, "0"));
    let version = u8::from(with_transactions);
    let text = format!("{version}\n1\n{topic} {partition} {offset}\n");
    storage
        .replace_with_space(SpacePriority::Compaction, &path(dir), text.as_bytes())
        .await
}

/// Durably removes the file, which makes the whole log dirty.
///
/// Callers retry after `StorageFull`. A failed fsync is final, so its error never has that kind.
pub(crate) async fn forget(storage: &Storage, dir: &Path) -> io::Result<()> {
    match storage.remove_file(&path(dir)).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    match storage.sync_dir(dir).await {
        Err(error) if is_full(&error) => Err(io::Error::other(error)),
        synced => synced,
    }
}

fn decode(text: &str) -> Option<(Offset, bool)> {
    let mut lines = text.lines();
    let with_transactions = match lines.next()? {
        "0" => false,
        "1" => true,
        _ => return None,
    };
    if lines.next() != Some("1") {
        return None;
    }
    let mut words = lines.next()?.split(' ').skip(2);
    let offset = words.next()?.parse().ok()?;
    if words.next().is_some() || lines.next().is_some() {
        return None;
    }
    Some((Offset::from_sentinel(offset)?, with_transactions))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_runtime::Simulator;

    use super::*;

    #[test]
    fn an_offset_comes_back_in_kafkas_format_and_what_makes_no_sense_does_not() {
        let mut simulator = Simulator::new(1);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let dir = Path::new("my-topic-3");
            storage.create_dir_all(dir).await.unwrap();
            let between = |start, end| {
                let (start, end) = (Offset::new(start), Offset::new(end));
                read(&storage, dir, start, end)
            };
            assert_eq!(between(0, 100).await, None, "missing");
            write(&storage, dir, Offset::new(42), false).await.unwrap();
            let bytes = storage.read_file(&path(dir), 100).await.unwrap();
            assert_eq!(bytes, b"0\n1\nmy-topic 3 42\n");
            assert_eq!(between(0, 100).await, Some(Offset::new(42)));
            assert_eq!(
                between(43, 100).await,
                Some(Offset::new(43)),
                "the log begins later"
            );
            assert_eq!(between(0, 41).await, None, "behind what is closed");
            assert!(leaves_transactions_out(&storage, dir).await);
            write(&storage, dir, Offset::new(50), true).await.unwrap();
            assert_eq!(between(0, 100).await, Some(Offset::new(50)));
            assert!(!leaves_transactions_out(&storage, dir).await);
            for text in [
                "",
                "0\n1\n",
                "2\n1\na 0 5\n",
                "0\n2\na 0 5\nb 0 6\n",
                "0\n1\na 0 -5\n",
            ] {
                let bytes = text.as_bytes();
                storage.replace_file(&path(dir), bytes).await.unwrap();
                assert_eq!(between(0, 100).await, None, "{text:?}");
            }
        });
    }
}
