//! Entries of `import/` that are not partition directories: Kafka's own files are ignored, and
//! anything else gets a warning.

use std::path::Path;

use corelog_datadir::data_dir::IMPORT;
use corelog_runtime::{DirEntry, Storage};

use super::{KAFKA_ONLY_TOPICS, join_names, partition_of};

/// Files in Kafka's log directories. Matched as prefixes, because copies may have numbered
/// suffixes.
const FILES: [&str; 6] = [
    "meta.properties",
    "bootstrap.checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
];
/// Partitions that Kafka was deleting, had marked stray, or was moving to another log directory.
const TRANSIENT_SUFFIXES: [&str; 3] = ["-delete", "-stray", "-future"];

/// Whether the entry is Kafka's bookkeeping, which can be ignored silently.
pub(super) fn is_kafka_internal(name: &str) -> bool {
    let topic = name.rsplit_once('-').map(|(topic, _)| topic);
    name.starts_with('.')
        || name == "lost+found"
        || FILES.iter().any(|file| name.starts_with(file))
        || TRANSIENT_SUFFIXES
            .iter()
            .any(|suffix| name.ends_with(suffix))
        || topic.is_some_and(|topic| KAFKA_ONLY_TOPICS.contains(&topic))
}

pub(super) fn warn_share_groups() {
    tracing::warn!(
        "Kafka's share groups are not imported, so they would start at `share.auto.offset.reset`, \
         by default after the last record. Before their members start, set their start offsets \
         with `corelog group reset-offsets --share`"
    );
}

/// Warns about entries that are not imported, with a hint where the mistake is obvious.
pub(super) async fn warn_unrecognised(storage: &Storage, others: Vec<DirEntry>) {
    if others.is_empty() {
        return;
    }
    let (dirs, files): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| it.is_dir);
    let paths = dirs.iter().map(|it| Path::new(IMPORT).join(&it.name));
    let listed = storage.list_folders(paths.collect()).await;
    let dirs = dirs.into_iter().zip(listed).map(|(dir, entries)| {
        let entries = entries.unwrap_or_default();
        let mut partitions = entries.iter().filter(|it| partition_of(&it.name).is_some());
        match partitions.next() {
            Some(first) => format!(
                "{} (partitions lie in it, such as {}: move them up, into `import`)",
                dir.name, first.name
            ),
            None => dir.name,
        }
    });
    let files = files
        .into_iter()
        .map(|file| match partition_of(&file.name) {
            Some(_) => format!("{} (not a directory; links are not followed)", file.name),
            None => file.name,
        });
    tracing::warn!(
        names = join_names(dirs.chain(files)),
        "not partition directories, so they stay in `import`"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_kafka_keeps_beside_its_partitions_is_known() {
        for name in [
            ".lock",
            ".kafka_cleanshutdown",
            "meta.properties.~1~",
            "log-start-offset-checkpoint.tmp",
            "__cluster_metadata-0",
            "__transaction_state-12",
            "orders-0.0f3a-delete",
        ] {
            assert!(is_kafka_internal(name), "{name}");
        }
        for name in ["data", "orders", "orders-0", "kafka-logs", "x.log"] {
            assert!(!is_kafka_internal(name), "{name}");
        }
    }
}
