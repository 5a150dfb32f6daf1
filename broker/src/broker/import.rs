//! Partitions that Kafka wrote. Whoever puts their folders into `import/` finds them served after the next
//! start, under the same topics and offsets.
//!
//! A topic is taken over whole or not at all: one of which folders are missing, or cannot move, stays where it
//! is. The topics are made first. Then the folders move to `data/`, and the shards read them once as they open
//! them (`log/adoption.rs`). A crash in between takes nothing along: a folder that is still in `import/` while
//! its partition has none moves at the next start. What belongs to a topic that is there already moves to
//! `import/refused/`: it must not come to life when somebody deletes that topic.

mod kafka_metadata;
mod leftovers;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelog_controller::Controller;
use corelog_log::{
    DATA_FOLDER, LOG_START_CHECKPOINT, LogStarts, PARTITION_METADATA, Recovered, encode_log_start,
    owner_named_in, read_log_starts,
};
use corelog_metadata::command::{Command, NewTopic, Outcome};
use corelog_metadata::topic_name::check_name;
use corelog_metadata::{MetadataImage, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Behind, Storage};
use corelog_shard::OffsetsTopicOptions;
use corelog_types::TopicPartition;

use self::kafka_metadata::{KafkaMetadata, METADATA};
use self::leftovers::{is_kafkas, warn_of_others};
use crate::data_dir::IMPORT;

const LARGEST_METADATA: usize = 4096;
/// Topics of Kafka's own that mean nothing here.
const OF_KAFKA_ALONE: [&str; 3] = [METADATA, TRANSACTIONS_TOPIC, "__share_group_state"];
/// Kafka deletes by its broker's settings where a topic has none, and those are not in its data folder.
const KEEP_ALL: [(&str, &str); 2] = [("retention.ms", "-1"), ("retention.bytes", "-1")];
/// Where in `import/` the folders lie whose topics are there already.
const REFUSED: &str = "refused";
/// A line of the log names so many folders.
const MOST_NAMED: usize = 20;

/// What lies in `import/`.
#[derive(Debug, Default)]
pub(super) struct Import {
    topics: BTreeMap<String, Topic>,
    kafka: KafkaMetadata,
    /// Where the logs begin of which Kafka had deleted records.
    log_starts: LogStarts,
}

#[derive(Debug, Default)]
struct Topic {
    partitions: BTreeSet<PartitionIndex>,
    /// Its id there, which offsets of groups name. A folder may come without; then the topic gets a new one.
    id: Option<TopicId>,
}

impl Import {
    pub(super) async fn find(storage: &Storage) -> io::Result<Self> {
        let mut found = Self::default();
        let import = Path::new(IMPORT);
        if !storage.exists(import).await? {
            return Ok(found);
        }
        let (mut folders, mut others) = (Vec::new(), Vec::new());
        for entry in storage.list(import).await? {
            if let Some((topic, partition)) = partition_of(&entry.name).filter(|_| entry.is_dir) {
                let found = found.topics.entry(topic.to_owned()).or_default();
                found.partitions.insert(partition);
                folders.push(entry.name);
            } else if entry.name.starts_with(LOG_START_CHECKPOINT) && !entry.name.ends_with(".tmp")
            {
                // One of each log folder that Kafka had: `cp --backup=numbered` keeps them apart.
                let starts = match read_log_starts(storage, &import.join(entry.name)).await {
                    Ok(starts) => starts,
                    Err(error) => {
                        tracing::error!(
                            %error,
                            "all topics stay in `import`: nobody knows which of their records were deleted. Without \
                             this file all come back"
                        );
                        return Ok(Self::default());
                    }
                };
                for (folder, start) in starts {
                    let known = found.log_starts.entry(folder).or_insert(start);
                    *known = start.max(*known);
                }
            } else if !is_kafkas(&entry.name) && entry.name != REFUSED {
                others.push(entry);
            }
        }
        warn_of_others(storage, others).await;
        found.read_ids(storage, &folders).await;
        if !found.topics.is_empty() {
            let metadata = import.join(format!("{METADATA}-0"));
            match KafkaMetadata::read(storage, &metadata).await {
                Ok(kafka) => found.kafka = kafka,
                Err(error) => tracing::warn!("settings of Kafka's topics stay behind: {error}"),
            }
        }
        Ok(found)
    }

    async fn read_ids(&mut self, storage: &Storage, folders: &[String]) {
        let path = |folder: &String| Path::new(IMPORT).join(folder).join(PARTITION_METADATA);
        let parts = folders.iter().map(|it| (path(it), 0, LARGEST_METADATA));
        let read = storage.read_parts(parts.collect()).await;
        for (folder, read) in folders.iter().zip(read) {
            if let Some((topic, _)) = partition_of(folder)
                && let Some(topic) = self.topics.get_mut(topic)
                && let Ok((text, _)) = read
                && let Ok(id) = owner_named_in(&String::from_utf8_lossy(&text)).parse()
            {
                topic.id = Some(id);
            }
        }
    }

    /// Makes the topics that are not there yet.
    pub(super) async fn make_topics(
        &mut self,
        storage: &Storage,
        controller: &Controller,
        offsets_topic: &OffsetsTopicOptions,
    ) {
        let image = controller.image();
        let found = self.topics.keys();
        let new: Vec<String> = found
            .filter(|topic| image.topic(topic).is_none())
            .cloned()
            .collect();
        let mut topics = Vec::new();
        for name in new {
            let Some(partitions) = self.can_be_made(storage, &name).await else {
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
                        configs: self.kafka.settings_of(&name, &KEEP_ALL),
                        ..NewTopic::default()
                    },
                }
            });
        }
        if topics.is_empty() {
            return;
        }
        let command = Command::CreateTopics {
            topics,
            validate_only: false,
        };
        match controller.execute_alone(command).await {
            Ok(Outcome::CreateTopics(topics)) => {
                for error in topics.into_iter().filter_map(Result::err) {
                    tracing::error!(%error, "a topic stays in `import`");
                }
            }
            Ok(outcome) => unreachable!("topics were created, and it says {outcome:?}"),
            Err(error) => {
                tracing::error!(%error, "what is in `import` stays there until the next start");
            }
        }
    }

    /// In a cluster the controller would place the partitions on brokers that do not have their folders.
    pub(super) fn leave(&mut self) {
        if !std::mem::take(&mut self.topics).is_empty() {
            tracing::error!(
                "what is in `import` stays there: only a broker that is alone takes partitions over. Start one \
                 without `cluster.nodes`, and let the others join it afterwards"
            );
        }
    }

    /// How many partitions the topic has, if all its folders are there and can move.
    async fn can_be_made(&self, storage: &Storage, topic: &str) -> Option<i32> {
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
                missing = named(missing.map(|partition| format!("{topic}-{partition}"))),
                "a topic stays in `import`, because folders of it are missing there: add them, or make \
                 empty ones for partitions that are lost"
            );
            return None;
        }
        let folders = found.iter().map(|partition| format!("{topic}-{partition}"));
        let folders = folders.map(|folder| Path::new(IMPORT).join(folder));
        let data = Path::new(DATA_FOLDER);
        let to = match storage.exists(data).await {
            Ok(true) => data,
            _ => Path::new(""),
        };
        let checked = storage.check_movable(folders.collect(), to).await;
        if let Some(error) = checked.into_iter().find_map(Result::err) {
            let cure = cure(&error);
            tracing::error!(topic, %error, "a topic stays in `import`: {cure}");
            return None;
        }
        Some(partitions)
    }

    /// Gives the folders to their partitions. Before any of these is opened, and behind the recovery, which
    /// knows nothing of them.
    pub(super) async fn move_folders(
        self,
        storage: &Storage,
        image: &MetadataImage,
        recovered: &Recovered,
    ) -> io::Result<()> {
        if self.topics.is_empty() {
            return Ok(());
        }
        let (import, data) = (Path::new(IMPORT), Path::new(DATA_FOLDER));
        let there = storage.list(data).await?.into_iter().map(|it| it.name);
        let there: BTreeSet<String> = there.collect();
        let (mut free, mut refused) = (Vec::new(), Vec::new());
        let mut moved = BTreeMap::<&str, usize>::new();
        for (name, found) in &self.topics {
            let Some(topic) = image.topic(name) else {
                continue;
            };
            for &partition in &found.partitions {
                let folder = topic.partition_folder(partition);
                let id = TopicPartition {
                    topic_id: topic.id,
                    partition,
                };
                let is_free = topic.partition(partition).is_some()
                    && !recovered.knows(id)
                    && !there.contains(&folder);
                if is_free {
                    free.push(folder);
                    *moved.entry(name).or_default() += 1;
                } else {
                    refused.push(folder);
                }
            }
        }
        if !refused.is_empty() {
            refuse(storage, &refused).await;
        }
        if free.is_empty() {
            return Ok(());
        }
        self.make_ready(storage, &free).await?;
        for folder in &free {
            let (from, to) = (import.join(folder), data.join(folder));
            let renamed = storage.rename(&from, &to).await;
            renamed.map_err(|error| {
                let cure = cure(&error);
                io::Error::new(error.kind(), format!("{error}; {cure}"))
            })?;
        }
        storage.sync_dir(data).await?;
        storage.sync_dir(import).await?;
        for (topic, partitions) in moved {
            tracing::info!(topic, partitions, "took over a topic from `import`");
        }
        Ok(())
    }

    /// Has the folders hold what they are to hold in `data/`, durably. With a topic's id in it, a folder would
    /// pass there for one whose journal was lost; and whoever copied the segments may not have synced them.
    async fn make_ready(&self, storage: &Storage, folders: &[String]) -> io::Result<()> {
        let path = |folder: &String| Path::new(IMPORT).join(folder);
        let (mut files, mut starts, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        let listed = storage.list_folders(folders.iter().map(path).collect());
        for (folder, entries) in folders.iter().zip(listed.await) {
            let (at, before) = (path(folder), files.len());
            for entry in entries? {
                match entry.name.as_str() {
                    PARTITION_METADATA => storage.remove_file(&at.join(entry.name)).await?,
                    _ if entry.is_dir => {}
                    _ => files.push(at.join(entry.name)),
                }
            }
            if let Some(start) = self.log_starts.get(folder) {
                let start = encode_log_start(folder, *start).into_bytes();
                starts.push((at.join(LOG_START_CHECKPOINT), start));
            } else if files.len() == before {
                empty.push(at);
            }
        }
        files.extend(starts.iter().map(|(path, _)| path.clone()));
        storage.write_files(starts, Behind::Cut).await?;
        if !files.is_empty() {
            storage.sync_files(&files).await?;
        }
        for folder in empty {
            storage.sync_dir(&folder).await?;
        }
        Ok(())
    }
}

/// Puts folders aside whose partitions are there already.
async fn refuse(storage: &Storage, folders: &[String]) {
    let refused = Path::new(IMPORT).join(REFUSED);
    let mut moved = storage.create_dir_all(&refused).await;
    for folder in folders {
        if moved.is_ok() {
            moved = match free_name(storage, &refused.join(folder)).await {
                Ok(to) => storage.rename(&Path::new(IMPORT).join(folder), &to).await,
                Err(error) => Err(error),
            };
        }
    }
    let folders = named(folders.iter().cloned());
    match moved {
        Ok(()) => tracing::warn!(
            folders,
            "moved to `import/refused`: their topics are there already, with partitions of their own"
        ),
        Err(error) => tracing::error!(
            folders,
            %error,
            "their topics are there already, with partitions of their own: take them out of `import`"
        ),
    }
}

/// The name, or one with a number behind it that nothing has.
async fn free_name(storage: &Storage, wanted: &Path) -> io::Result<PathBuf> {
    let mut free = wanted.to_owned();
    let mut number = 1;
    while storage.exists(&free).await? {
        number += 1;
        free = PathBuf::from(format!("{}.{number}", wanted.display()));
    }
    Ok(free)
}

/// What to do about a folder that cannot move.
fn cure(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "give the folder to the user that the broker runs as, with all that is in it (chown -R)"
        }
        io::ErrorKind::CrossesDevices => "copy the folder to the file system of the data folder",
        _ => "mend the folder, or take it out of `import`",
    }
}

/// Names for a line of the log.
fn named(mut names: impl Iterator<Item = String>) -> String {
    let mut told: Vec<String> = names.by_ref().take(MOST_NAMED).collect();
    if names.next().is_some() {
        told.push("and more".to_owned());
    }
    told.join(", ")
}

/// The topic and the number in the name of a partition's folder, as Kafka names it.
fn partition_of(folder: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, number) = folder.rsplit_once('-')?;
    let partition = PartitionIndex::try_from(number.parse::<i32>().ok()?).ok()?;
    let is_canonical = partition.to_string() == number;
    let is_topic = check_name(topic).is_ok() && !OF_KAFKA_ALONE.contains(&topic);
    (is_canonical && is_topic).then_some((topic, partition))
}
