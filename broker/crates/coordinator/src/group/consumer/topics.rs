use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::Settings;
use corelog_metadata::{MetadataImage, SettingsOwner};
use corelog_protocol::TopicId;
use corelog_security::{Operation, Requester, ResourceType, SecurityImage};
use corelog_types::GroupId;

/// An immutable snapshot of topic metadata, ACLs and group configs, shared by a shard's groups.
#[derive(Clone, PartialEq, Debug)]
pub struct Topics {
    version: i64,
    by_name: BTreeMap<Arc<str>, Topic>,
    names: BTreeMap<TopicId, Arc<str>>,
    group_settings: BTreeMap<String, Settings>,
    security: Arc<SecurityImage>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Topic {
    pub id: TopicId,
    pub partitions: i32,
    /// A regex matches an internal topic only if it contains `__`.
    pub internal: bool,
}

impl Default for Topics {
    /// The snapshot of an empty metadata log.
    fn default() -> Self {
        Self::new(-1, [])
    }
}

impl Topics {
    /// `version` is the metadata offset: an equal version means equal topics.
    pub(crate) fn new(version: i64, topics: impl IntoIterator<Item = (Arc<str>, Topic)>) -> Self {
        let by_name: BTreeMap<Arc<str>, Topic> = topics.into_iter().collect();
        let names = by_name.iter();
        Self {
            version,
            names: names
                .map(|(name, topic)| (topic.id, Arc::clone(name)))
                .insert_all(),
            by_name,
            group_settings: BTreeMap::new(),
            security: Arc::default(),
        }
    }

    pub fn version(&self) -> i64 {
        self.version
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Topic> {
        self.by_name.get(name)
    }

    pub(crate) fn is_visible_to(&self, requester: &Requester, name: &str) -> bool {
        requester.may(
            &self.security,
            Operation::Describe,
            ResourceType::Topic,
            name,
        )
    }

    /// The group's config overrides.
    pub(crate) fn settings_of(&self, group: &GroupId) -> Option<&Settings> {
        self.group_settings.get(group.as_str())
    }

    pub(crate) fn name(&self, id: TopicId) -> Option<&Arc<str>> {
        self.names.get(&id)
    }

    /// Whether a topic in `before` has been deleted or recreated.
    pub fn has_deletions_since(&self, before: &Self) -> bool {
        let mut before = before.by_name.iter();
        before.any(|(name, topic)| self.get(name).is_none_or(|found| found.id != topic.id))
    }

    /// All topics in order of their names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Topic)> {
        self.by_name.iter()
    }
}

impl From<&MetadataImage> for Topics {
    fn from(image: &MetadataImage) -> Self {
        let topics = image.topics().map(|topic| {
            let partitions = i32::try_from(topic.partitions.len())
                .expect("a topic has fewer than 2^31 partitions: creation bounds them");
            let seen = Topic {
                id: topic.id,
                partitions,
                internal: topic.internal,
            };
            (Arc::clone(&topic.name), seen)
        });
        let settings = image
            .settings_owners()
            .filter_map(|(owner, settings)| match owner {
                SettingsOwner::Group(group) => Some((group.clone(), settings.clone())),
                _ => None,
            });
        Self {
            group_settings: settings.insert_all(),
            security: Arc::clone(&image.security),
            ..Self::new(image.offset, topics)
        }
    }
}
