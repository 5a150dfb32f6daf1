//! Imports partitions written by Apache Kafka. Partition directories placed in `import/` are served
//! after the next startup, with the same topic names and offsets.
//!
//! A topic is imported entirely or not at all: it stays in `import/` if one of its directories is
//! missing or cannot be moved. Topics are created first. Then their directories move to `data/`,
//! and the shards scan them once on opening (`recovery/adoption.rs`). This is crash safe: a
//! directory still in `import/` whose partition has none in `data/` moves at the next startup.
//! Directories of an existing topic move to `import/refused/`, so that deleting that topic does not
//! trigger their import. No topic is created before Kafka's ACLs are in force (`security.rs`).

#[cfg(test)]
mod fixture;
mod kafka_metadata;
mod leftovers;
mod metadata_log;
mod metadata_record;
mod security;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_authentication::InitialUsers;
use corelog_collections::InsertAll;
use corelog_config::{BrokerConfig, ImportSecurity};
use corelog_controller::Controller;
use corelog_datadir::data_dir::IMPORT;
use corelog_log::{
    DATA_FOLDER, LOG_START_CHECKPOINT, LogStarts, PARTITION_METADATA, Recovered, encode_log_start,
    owner_named_in, read_log_starts,
};
use corelog_metadata::command::{Command, NewTopic, Outcome};
use corelog_metadata::topic_name::check_name;
use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Storage, TrailingBytes};
use corelog_shard::OffsetsTopicOptions;
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use self::kafka_metadata::{KafkaMetadata, METADATA};
use self::leftovers::{is_kafka_internal, warn_share_groups, warn_unrecognised};
use self::security::SecurityImport;

const PARTITION_METADATA_BYTES_MAX: usize = 4096;
const SHARE_GROUP_STATE: &str = "__share_group_state";
/// Kafka's internal topics that are not imported.
const KAFKA_ONLY_TOPICS: [&str; 3] = [METADATA, TRANSACTIONS_TOPIC, SHARE_GROUP_STATE];
/// The default for imported topics. Kafka falls back on the broker's retention settings, which are
/// not in its data directory.
const INFINITE_RETENTION: [(&str, &str); 2] = [("retention.ms", "-1"), ("retention.bytes", "-1")];
/// The subdirectory of `import/` for partitions of topics that already exist.
const REFUSED: &str = "refused";
/// The most directories listed in one log line.
const LOGGED_NAMES_MAX: usize = 20;

/// The contents of `import/`.
#[derive(Debug, Default)]
pub struct Import {
    topics: BTreeMap<String, Topic>,
    kafka: KafkaMetadata,
    /// Log start offsets from Kafka's checkpoint files.
    log_starts: LogStarts,
}

#[derive(Debug, Default)]
struct Topic {
    partitions: BTreeSet<PartitionIndex>,
    /// The topic id in Kafka, which committed offsets refer to. Without one, the topic gets a new
    /// id.
    id: Option<TopicId>,
}

impl Import {
    pub fn find(storage: &Storage) -> LocalBoxFuture<'_, io::Result<Self>> {
        Box::pin(async move {
            let mut found = Self::default();
            let import = Path::new(IMPORT);
            if !storage.exists(import).await? {
                return Ok(found);
            }
            let (mut dirs, mut others) = (Vec::new(), Vec::new());
            let (entries, metadata) = (storage.list(import).await?, format!("{METADATA}-0"));
            let has_metadata = entries.iter().any(|it| it.name == metadata);
            let has_share_groups =
                (entries.iter()).any(|it| it.name.starts_with(SHARE_GROUP_STATE));
            for entry in entries {
                if let Some((topic, partition)) = partition_of(&entry.name).filter(|_| entry.is_dir)
                {
                    let found = found.topics.entry(topic.to_owned()).or_default();
                    found.partitions.insert(partition);
                    dirs.push(entry.name);
                } else if entry.name.starts_with(LOG_START_CHECKPOINT)
                    && !entry.name.ends_with(".tmp")
                {
                    // Kafka has one such file per log directory; `cp --backup=numbered` preserves them
                    // all.
                    let starts = match read_log_starts(storage, &import.join(entry.name)).await {
                        Ok(starts) => starts,
                        Err(error) => {
                            tracing::error!(
                                %error,
                                "no topic was imported from `import`: cannot read their log start \
                                 offsets. Remove the unreadable file to import them with their \
                                 deleted records"
                            );
                            return Ok(Self::default());
                        }
                    };
                    for (dir, start) in starts {
                        let known = found.log_starts.entry(dir).or_insert(start);
                        *known = start.max(*known);
                    }
                } else if !is_kafka_internal(&entry.name) && entry.name != REFUSED {
                    others.push(entry);
                }
            }
            warn_unrecognised(storage, others).await;
            if has_share_groups && !dirs.is_empty() {
                warn_share_groups();
            }
            found.read_ids(storage, &dirs).await;
            if has_metadata {
                found.kafka = KafkaMetadata::read(storage, &import.join(metadata)).await;
            }
            Ok(found)
        })
    }

    async fn read_ids(&mut self, storage: &Storage, dirs: &[String]) {
        let path = |dir: &String| Path::new(IMPORT).join(dir).join(PARTITION_METADATA);
        let parts = dirs
            .iter()
            .map(|it| (path(it), 0, PARTITION_METADATA_BYTES_MAX));
        let read = storage.read_parts(parts.collect()).await;
        for (dir, read) in dirs.iter().zip(read) {
            let Some((topic, _)) = partition_of(dir) else {
                continue;
            };
            if let Err(error) = &read
                && error.kind() != io::ErrorKind::NotFound
                && self.topics.remove(topic).is_some()
            {
                tracing::error!(
                    topic,
                    "the topic was not imported, and stays in `import`: cannot read {}: {error}. \
                     Check the disk and the files' owner, and restart",
                    path(dir).display()
                );
            }
            if let Some(topic) = self.topics.get_mut(topic)
                && let Ok((text, _)) = read
                && let Ok(id) = owner_named_in(&String::from_utf8_lossy(&text)).parse()
            {
                topic.id = Some(id);
            }
        }
    }

    /// Creates Kafka's ACLs, users and quotas, and then the topics that do not exist yet.
    pub fn create_metadata<'a>(
        &'a mut self,
        storage: &'a Storage,
        controller: &'a Controller,
        config: &'a BrokerConfig,
        initial_users: Option<&'a InitialUsers>,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let offsets_topic = OffsetsTopicOptions::from(config);
            let image = controller.image();
            let found = self.topics.keys();
            let new: Vec<String> = found
                .filter(|topic| image.topic(topic).is_none())
                .cloned()
                .collect();
            let mut topics = Vec::new();
            for name in new {
                let Some(partitions) = self.importable_partitions(storage, &name).await else {
                    self.topics.remove(&name);
                    continue;
                };
                topics.push(NewTopic {
                    partitions: Some(partitions),
                    id: self.topics[&name].id,
                    ..match name.as_str() {
                        OFFSETS_TOPIC => offsets_topic.new_topic(),
                        _ => NewTopic {
                            name: name.clone(),
                            // The default may be meant for the cluster that this broker grows into.
                            replication_factor: Some(1),
                            configs: self.kafka.settings_of(&name, &INFINITE_RETENTION),
                            ..NewTopic::default()
                        },
                    }
                });
            }
            let kafka = &self.kafka;
            let security = SecurityImport {
                storage,
                controller,
                config,
                initial_users,
                kafka,
            };
            if !security.run(!topics.is_empty()).await? || topics.is_empty() {
                return Ok(());
            }
            kafka.warn_left_behind(topics.iter().map(|it| (it.name.as_str(), it.id)));
            let command = Command::CreateTopics {
                topics,
                validate_only: false,
            };
            match controller.execute_standalone(command).await {
                Ok(Outcome::CreateTopics(topics)) => {
                    for error in topics.into_iter().filter_map(Result::err) {
                        tracing::error!(%error, "a topic cannot be imported, and stays in `import`");
                    }
                }
                Ok(outcome) => unreachable!("unexpected outcome of CreateTopics: {outcome:?}"),
                Err(error) => {
                    tracing::error!(%error, "cannot create the topics in `import`; the next startup retries");
                }
            }
            Ok(())
        })
    }

    /// Skips the import. In a cluster, the controller would assign partitions to brokers that lack
    /// their directories.
    pub fn leave(&mut self, config: &BrokerConfig) {
        let is_asked_for = matches!(
            config.import_security,
            ImportSecurity::All | ImportSecurity::Partial
        );
        let left = std::mem::take(self);
        if !left.topics.is_empty() || (is_asked_for && left.kafka != KafkaMetadata::default()) {
            tracing::error!(
                "skipping `import`: only a standalone broker imports. Start one \
                 without `cluster.nodes`, and let the others join it afterwards"
            );
        }
    }

    /// Returns the topic's partition count if all its directories are present and movable.
    async fn importable_partitions(&self, storage: &Storage, topic: &str) -> Option<i32> {
        let found = &self.topics[topic].partitions;
        let last = found.last().expect("a topic has a partition").get();
        let behind_last = last.checked_add(1)?;
        let partitions = self.kafka.partitions_of(topic).unwrap_or_default();
        let partitions = partitions.max(behind_last);
        if found.len() < partitions as usize {
            let indexes = (0..partitions).map(PartitionIndex::new);
            let missing = indexes.filter(|partition| !found.contains(partition));
            tracing::error!(
                topic,
                missing = join_names(missing.map(|partition| format!("{topic}-{partition}"))),
                "a topic stays in `import`, because partition directories are missing: add them, or make \
                 empty ones for partitions that are lost"
            );
            return None;
        }
        let dirs = found.iter().map(|partition| format!("{topic}-{partition}"));
        let dirs = dirs.map(|dir| Path::new(IMPORT).join(dir));
        let data = Path::new(DATA_FOLDER);
        let to = match storage.exists(data).await {
            Ok(true) => data,
            _ => Path::new(""),
        };
        let checked = storage.check_movable(dirs.collect(), to).await;
        if let Some(error) = checked.into_iter().find_map(Result::err) {
            let remedy = remedy(&error);
            tracing::error!(
                topic,
                %error,
                "a topic was not imported, and stays in `import`: {remedy}"
            );
            return None;
        }
        Some(partitions)
    }

    /// Moves the directories to `data/`. Must run after recovery, which does not know them, and
    /// before partitions are opened.
    pub fn move_directories<'a>(
        self,
        storage: &'a Storage,
        image: &'a MetadataImage,
        recovered: &'a Recovered,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            if self.topics.is_empty() {
                return Ok(());
            }
            let (import, data) = (Path::new(IMPORT), Path::new(DATA_FOLDER));
            let there = storage.list(data).await?.into_iter().map(|it| it.name);
            let there: BTreeSet<String> = there.insert_all();
            let (mut free, mut rejected) = (Vec::new(), Vec::new());
            let mut moved = BTreeMap::<&str, usize>::new();
            for (name, found) in &self.topics {
                let Some(topic) = image.topic(name) else {
                    continue;
                };
                for &partition in &found.partitions {
                    let dir = topic.partition_dir_name(partition);
                    let id = TopicPartition {
                        topic_id: topic.id,
                        partition,
                    };
                    let is_free = topic.partition(partition).is_some()
                        && !recovered.knows(id)
                        && !there.contains(&dir);
                    if is_free {
                        free.push(dir);
                        *moved.entry(name).or_default() += 1;
                    } else {
                        rejected.push(dir);
                    }
                }
            }
            if !rejected.is_empty() {
                move_rejected(storage, &rejected).await;
            }
            if free.is_empty() {
                return Ok(());
            }
            self.prepare_directories(storage, &free).await?;
            for dir in &free {
                let (from, to) = (import.join(dir), data.join(dir));
                let renamed = storage.rename(&from, &to).await;
                renamed.map_err(|error| {
                    let remedy = remedy(&error);
                    io::Error::new(error.kind(), format!("{error}; {remedy}"))
                })?;
            }
            storage.sync_dir(data).await?;
            storage.sync_dir(import).await?;
            for (topic, partitions) in moved {
                tracing::info!(topic, partitions, "imported a topic from `import`");
            }
            Ok(())
        })
    }

    /// Removes `partition.metadata`, writes the log start offset, and fsyncs. In `data/`, a
    /// directory with a topic id would look like a partition whose journal was lost; and the copied
    /// segments may never have been fsynced.
    async fn prepare_directories(&self, storage: &Storage, dirs: &[String]) -> io::Result<()> {
        let path = |dir: &String| Path::new(IMPORT).join(dir);
        let (mut files, mut starts, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        let listed = storage.list_folders(dirs.iter().map(path).collect());
        for (dir, entries) in dirs.iter().zip(listed.await) {
            let (at, before) = (path(dir), files.len());
            for entry in entries? {
                match entry.name.as_str() {
                    PARTITION_METADATA => storage.remove_file(&at.join(entry.name)).await?,
                    _ if entry.is_dir => {}
                    _ => files.push(at.join(entry.name)),
                }
            }
            if let Some(start) = self.log_starts.get(dir) {
                let start = encode_log_start(dir, *start).into_bytes();
                starts.push((at.join(LOG_START_CHECKPOINT), start));
            } else if files.len() == before {
                empty.push(at);
            }
        }
        files.extend(starts.iter().map(|(path, _)| path.clone()));
        storage.write_files(starts, TrailingBytes::Cut).await?;
        if !files.is_empty() {
            storage.sync_files(&files).await?;
        }
        for dir in empty {
            storage.sync_dir(&dir).await?;
        }
        Ok(())
    }
}

/// Moves the directories of existing partitions to `import/refused/`.
async fn move_rejected(storage: &Storage, dirs: &[String]) {
    let rejected = Path::new(IMPORT).join(REFUSED);
    let mut moved = storage.create_dir_all(&rejected).await;
    for dir in dirs {
        if moved.is_ok() {
            moved = match unused_path(storage, &rejected.join(dir)).await {
                Ok(to) => storage.rename(&Path::new(IMPORT).join(dir), &to).await,
                Err(error) => Err(error),
            };
        }
    }
    let dirs = join_names(dirs.iter().cloned());
    match moved {
        Ok(()) => tracing::warn!(
            folders = dirs,
            "moved to `import/refused`: their topics already exist"
        ),
        Err(error) => tracing::error!(
            folders = dirs,
            %error,
            "cannot move the directories of existing topics to `import/refused`: move them out of `import`"
        ),
    }
}

/// Returns `wanted`, with a numeric suffix if it exists.
async fn unused_path(storage: &Storage, wanted: &Path) -> io::Result<PathBuf> {
    let mut free = wanted.to_owned();
    let mut number = 1;
    while storage.exists(&free).await? {
        number += 1;
        free = PathBuf::from(format!("{}.{number}", wanted.display()));
    }
    Ok(free)
}

/// Advice for the operator when a directory cannot be moved.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "make the broker's user the owner of the directory and its files (chown -R)"
        }
        io::ErrorKind::CrossesDevices => {
            "copy the directory to the file system of the data directory"
        }
        _ => "repair the directory, or move its topic out of `import`",
    }
}

/// Joins names for a log line, up to `LOGGED_NAMES_MAX` of them.
fn join_names(mut names: impl Iterator<Item = String>) -> String {
    let mut listed: Vec<String> = names.by_ref().take(LOGGED_NAMES_MAX).collect();
    if names.next().is_some() {
        listed.push("and more".to_owned());
    }
    listed.join(", ")
}

/// Parses a Kafka partition directory name, `<topic>-<partition>`.
fn partition_of(dir: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, number) = dir.rsplit_once('-')?;
    let partition = PartitionIndex::try_from(number.parse::<i32>().ok()?).ok()?;
    let is_canonical = partition.to_string() == number;
    let is_topic = check_name(topic).is_ok() && !KAFKA_ONLY_TOPICS.contains(&topic);
    (is_canonical && is_topic).then_some((topic, partition))
}
