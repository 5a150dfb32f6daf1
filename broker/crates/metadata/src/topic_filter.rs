//! Tracks the topics that match a predicate from one image to the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_protocol::TopicId;

use super::{MetadataImage, TopicImage};

/// Filters the topics of successive images, and tests only those that changed in between.
#[non_exhaustive]
pub struct TopicFilter {
    predicate: fn(&TopicImage) -> bool,
    /// The image that `matches` is from.
    image: Option<Arc<MetadataImage>>,
    matches: BTreeMap<TopicId, Arc<TopicImage>>,
}

impl TopicFilter {
    pub fn new(predicate: fn(&TopicImage) -> bool) -> Self {
        Self {
            predicate,
            image: None,
            matches: BTreeMap::new(),
        }
    }

    /// The topics of `image` that match.
    pub fn matching(&mut self, image: &Arc<MetadataImage>) -> &BTreeMap<TopicId, Arc<TopicImage>> {
        let untested = match self.image.replace(Arc::clone(image)) {
            Some(old) => {
                for topic in old.topics_differing_from(image) {
                    self.matches.remove(&topic.id);
                }
                image.topics_differing_from(&old)
            }
            None => image.topics_by_id().collect(),
        };
        for topic in untested {
            if (self.predicate)(topic) {
                self.matches.insert(topic.id, Arc::clone(topic));
            }
        }
        &self.matches
    }
}
