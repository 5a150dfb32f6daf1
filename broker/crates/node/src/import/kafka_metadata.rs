//! What a KRaft metadata log says of topics, ACLs, SCRAM users and quotas.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use corelog_collections::InsertAll;
use corelog_config::{REMOTE_STORAGE, TopicConfig};
use corelog_protocol::TopicId;
use corelog_runtime::Storage;
use corelog_security::ScramCredential;

use super::metadata_record::{AclId, KafkaAcl, KafkaEntity, MetadataRecord};
use super::{join_names, metadata_log};

pub(super) const METADATA: &str = corelog_config::METADATA_TOPIC;
// Of `ConfigResource.Type`.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// How the names of those broker settings begin that admit or limit clients.
const GUARD_PREFIXES: [&str; 5] = ["listener", "ssl.", "sasl.", "principal.", "max.connection"];

#[derive(Debug, Default, PartialEq)]
pub(super) struct KafkaMetadata {
    /// The latest id of each topic name.
    ids: BTreeMap<String, TopicId>,
    /// Partition counts.
    partitions: BTreeMap<TopicId, i32>,
    /// Config overrides by topic name.
    settings: BTreeMap<String, BTreeMap<String, String>>,
    /// Name and broker of the dynamic settings with [`GUARD_PREFIXES`]. Values may be secret.
    guards: BTreeSet<(String, String)>,
    has_issued_tokens: bool,
    pub(super) acls: BTreeMap<AclId, KafkaAcl>,
    /// By user and mechanism. Each user has at least one.
    pub(super) credentials: BTreeMap<String, BTreeMap<i8, ScramCredential>>,
    pub(super) quotas: BTreeMap<(KafkaEntity, String), f64>,
    /// Why all this may be incomplete or outdated.
    pub(super) damage: Option<String>,
}

impl KafkaMetadata {
    /// Reads the metadata partition's directory.
    pub(super) async fn read(storage: &Storage, dir: &Path) -> Self {
        let mut metadata = Self::default();
        // KIP-868. One that is open at the end would be aborted by Kafka's next controller.
        let mut transaction: Option<Vec<MetadataRecord>> = None;
        let mut apply = |record| match (record, &mut transaction) {
            (MetadataRecord::BeginTransaction, open) => *open = Some(Vec::new()),
            (MetadataRecord::AbortTransaction, open) => *open = None,
            (MetadataRecord::EndTransaction, open) => {
                for record in open.take().unwrap_or_default() {
                    metadata.apply(record);
                }
            }
            (record, Some(pending)) => pending.push(record),
            (record, None) => metadata.apply(record),
        };
        let replayed = metadata_log::replay(storage, dir, &mut apply).await;
        metadata.damage = replayed.err();
        metadata
    }

    /// Warns of what does not come with `topics`, which have these names and ids.
    pub(super) fn warn_left_behind<'a>(
        &self,
        topics: impl Iterator<Item = (&'a str, Option<TopicId>)>,
    ) {
        if let Some(damage) = &self.damage {
            tracing::warn!("Kafka's topic configs may be incomplete or outdated: {damage}");
        }
        let unknown = topics.filter(|(name, id)| {
            let known = self.ids.get(*name);
            known.is_none_or(|known| id.is_some_and(|id| id != *known))
        });
        let topics = join_names(unknown.map(|(name, _)| name.to_owned()));
        if !topics.is_empty() {
            tracing::warn!(
                topics,
                "`import` has no `__cluster_metadata-0` that knows these topics, so their ACLs and configs, and Kafka's users and quotas, are left behind. If Kafka had ACLs, create them, or add that directory and restart with import.security=all"
            );
        }
        let names: BTreeSet<_> = self.guards.iter().map(|(name, _)| name).insert_all();
        if !names.is_empty() {
            tracing::warn!(
                names = join_names(names.into_iter().cloned()),
                "Kafka's dynamic broker settings are not imported: add these to the configuration"
            );
        }
        if self.has_issued_tokens {
            tracing::warn!("Kafka's delegation tokens are not imported: create users instead");
        }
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
        let mut settings: BTreeMap<&str, &str> = defaults.insert_all();
        for (name, value) in self.settings.get(topic).into_iter().flatten() {
            match TopicConfig::canonical(name, value) {
                Ok(_) if name == REMOTE_STORAGE && value.trim().eq_ignore_ascii_case("true") => {
                    tracing::warn!(
                        topic,
                        "skipping `{REMOTE_STORAGE}`: the records in Kafka's remote storage are not imported"
                    );
                }
                Ok(_) => drop(settings.insert(name, value)),
                Err(error) => tracing::warn!(topic, "skipping a Kafka topic config: {error}"),
            }
        }
        let settings = settings.into_iter();
        settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    fn apply(&mut self, record: MetadataRecord) {
        match record {
            MetadataRecord::Topic { name, id } => {
                // Drop the configs of any earlier topic with this name.
                self.settings.remove(&name);
                self.ids.insert(name, id);
            }
            MetadataRecord::Partition { index, topic } => {
                let partitions = self.partitions.entry(topic).or_default();
                *partitions = index.saturating_add(1).max(*partitions);
            }
            MetadataRecord::Config {
                resource_type,
                resource,
                name,
                value,
            } => match resource_type {
                TOPIC_RESOURCE => set(self.settings.entry(resource).or_default(), name, value),
                BROKER_RESOURCE if GUARD_PREFIXES.iter().any(|it| name.starts_with(it)) => {
                    match value {
                        Some(_) => self.guards.insert((name, resource)),
                        None => self.guards.remove(&(name, resource)),
                    };
                }
                _ => {}
            },
            MetadataRecord::Acl { id, value } => set(&mut self.acls, id, value),
            MetadataRecord::Credential {
                user,
                mechanism,
                value,
            } => {
                let mut all = self.credentials.remove(&user).unwrap_or_default();
                set(&mut all, mechanism, value);
                if !all.is_empty() {
                    self.credentials.insert(user, all);
                }
            }
            MetadataRecord::Quota { entity, key, value } => {
                set(&mut self.quotas, (entity, key), value)
            }
            MetadataRecord::DelegationToken => self.has_issued_tokens = true,
            MetadataRecord::BeginTransaction
            | MetadataRecord::EndTransaction
            | MetadataRecord::AbortTransaction => {}
        }
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
