//! Caches the topic metadata that a shard's groups use.
//!
//! A new snapshot costs a pass over all topics, and makes every group resolve its subscriptions
//! again. So it is kept across the changes that groups ignore: leaders, ISRs and topic configs.

use std::rc::Rc;
use std::sync::Arc;

use corelog_coordinator::group::consumer::Topics;
use corelog_metadata::MetadataImage;

#[derive(Default)]
pub(crate) struct GroupTopics {
    topics: Rc<Topics>,
    /// The last image that `topics` was found to match.
    image: Option<Arc<MetadataImage>>,
}

impl GroupTopics {
    pub(crate) fn of(&mut self, image: &Arc<MetadataImage>) -> Rc<Topics> {
        let old = self.image.as_ref();
        if old.is_none_or(|old| old.offset != image.offset) {
            if old.is_none_or(|old| concerns_groups(old, image)) {
                self.topics = Rc::new(Topics::from(&**image));
            }
            self.image = Some(Arc::clone(image));
        }
        Rc::clone(&self.topics)
    }
}

/// Must compare everything that [`Topics`] takes from an image.
fn concerns_groups(old: &MetadataImage, new: &MetadataImage) -> bool {
    let [before, after] = [(old, new), (new, old)].map(|(image, other)| {
        let topics = image.topics_differing_from(other).into_iter();
        topics.map(|it| (it.id, &it.name, it.internal, it.partitions.len()))
    });
    before.ne(after)
        || old.settings_owners().ne(new.settings_owners())
        || !Arc::ptr_eq(&old.security, &new.security)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use corelog_metadata::{BrokerDefaults, MetadataRecord, PartitionImage, SettingsOwner};
    use corelog_protocol::{BrokerId, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn the_snapshot_is_rebuilt_only_for_changes_that_groups_see() {
        let id = TopicId::from_bytes([1; 16]);
        let partitions = vec![PartitionImage::with_replicas(&[BrokerId::new(1)])];
        let set = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let created = MetadataRecord::TopicCreated {
            id,
            name: "orders".to_owned(),
            internal: false,
            configs: BTreeMap::new(),
            partitions: partitions.clone(),
        };
        let topic_config = MetadataRecord::TopicConfigChanged {
            id,
            configs: set("durability", "written"),
        };
        let added = MetadataRecord::PartitionsAdded {
            id,
            first: PartitionIndex::new(1),
            partitions,
        };
        let group_config = MetadataRecord::SettingsChanged {
            owner: SettingsOwner::Group("billing".to_owned()),
            settings: set("consumer.session.timeout.ms", "50000"),
        };
        let mut image = Arc::new(MetadataImage::empty(BrokerDefaults::default()));
        let mut cache = GroupTopics::default();
        for (record, is_seen) in [
            (created, true),
            (topic_config, false),
            (added, true),
            (group_config, true),
            (MetadataRecord::TopicDeleted { id }, true),
        ] {
            let before = cache.of(&image);
            image = Arc::new(image.apply([&record]).expect("a valid record"));
            let expected = match is_seen {
                true => Rc::new(Topics::from(&*image)),
                false => before,
            };
            assert_eq!(cache.of(&image), expected, "{record:?}");
        }
    }
}
