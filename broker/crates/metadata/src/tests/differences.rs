//! What is computed from the difference of two images equals what a pass over all topics finds.

use std::sync::Arc;

use corelog_protocol::TopicId;
use proptest::collection::vec;
use proptest::prelude::*;

use super::{configs, created, empty};
use crate::{MetadataImage, MetadataRecord, TopicFilter, TopicImage};

/// One image per step. Each creates the numbered topic, or else deletes or reconfigures it.
fn history(steps: &[(u8, bool)]) -> Vec<Arc<MetadataImage>> {
    let mut image = empty();
    let mut images = Vec::new();
    for &(number, deletes) in steps {
        let id = TopicId::from_bytes([number; 16]);
        let reconfigured = |configs| MetadataRecord::TopicConfigChanged { id, configs };
        let record = match image.topic_by_id(id) {
            None if image.is_deleted(id) => MetadataRecord::DeletedTopicsForgotten {
                through_offset: image.offset,
            },
            None => created(id, &format!("t{number}"), 1),
            Some(_) if deletes => MetadataRecord::TopicDeleted { id },
            Some(topic) if has_overrides(topic) => reconfigured(configs(&[])),
            Some(_) => reconfigured(configs(&[("durability", "written")])),
        };
        image.apply_in_place(&record).unwrap();
        images.push(Arc::new(image.clone()));
    }
    images
}

fn has_overrides(topic: &TopicImage) -> bool {
    !topic.configs.is_empty()
}

proptest! {
    #[test]
    fn any_two_images_differ_by_the_topics_that_they_do_not_share(
        steps in vec((1..30_u8, any::<bool>()), 80),
        pairs in vec((0..80_usize, 0..80_usize), 10),
    ) {
        let images = history(&steps);
        for (one, other) in pairs {
            let (one, other) = (&images[one], &images[other]);
            let expected: Vec<_> = one
                .topics()
                .filter(|topic| !other.topics_by_id().any(|it| Arc::ptr_eq(it, topic)))
                .collect();
            assert_eq!(one.topics_differing_from(other), expected);
        }
    }

    #[test]
    fn a_filter_finds_the_matching_topics_whichever_image_it_saw_last(
        steps in vec((1..30_u8, any::<bool>()), 80),
        visited in vec(0..80_usize, 10),
    ) {
        let images = history(&steps);
        let mut filter = TopicFilter::new(has_overrides);
        for at in visited {
            let expected = images[at].topics_by_id().filter(|it| has_overrides(it));
            assert!(filter.matching(&images[at]).values().eq(expected));
        }
    }
}
