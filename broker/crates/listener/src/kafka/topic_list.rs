//! The topics and partitions of a Produce or Fetch, in buffers that the next request reuses.

use std::ops::Range;

use corelog_protocol::TopicId;
use corelog_runtime::prefetch_bytes;

use crate::spares::{Reusable, clear};

/// Each topic has a name or an id, depending on the version, and a `P` for each of its partitions.
pub(super) struct TopicList<P> {
    names: String,
    topics: Vec<Topic>,
    partitions: Vec<P>,
}

struct Topic {
    name: Range<usize>,
    id: TopicId,
    partitions: Range<usize>,
}

impl<P> Default for TopicList<P> {
    fn default() -> Self {
        Self {
            names: String::new(),
            topics: Vec::new(),
            partitions: Vec::new(),
        }
    }
}

impl<P> TopicList<P> {
    #[inline]
    pub(super) fn push(&mut self, partition: P) {
        self.partitions.push(partition);
    }

    /// Names the topic of the partitions that were pushed since the last call.
    #[inline]
    pub(super) fn end_topic(&mut self, name: &str, id: TopicId) {
        let first = self.topics.last().map_or(0, |it| it.partitions.end);
        let start = self.names.len();
        self.names.push_str(name);
        self.topics.push(Topic {
            name: start..self.names.len(),
            id,
            partitions: first..self.partitions.len(),
        });
    }

    /// Adds a partition to the last topic, or else to a new one.
    #[inline]
    pub(super) fn push_to(&mut self, name: &str, id: TopicId, partition: P) {
        self.push(partition);
        match self.topics.last_mut() {
            Some(last) if last.id == id && self.names[last.name.clone()] == *name => {
                last.partitions.end += 1;
            }
            _ => self.end_topic(name, id),
        }
    }

    /// Prefetches the first topic and partition.
    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch_bytes(self.names.as_ptr(), 1);
        prefetch_bytes(self.topics.as_ptr(), size_of::<Topic>());
        prefetch_bytes(self.partitions.as_ptr(), size_of::<P>());
    }

    /// Those of all topics.
    pub(super) fn partitions(&self) -> &[P] {
        &self.partitions
    }

    pub(super) fn partitions_mut(&mut self) -> &mut [P] {
        &mut self.partitions
    }

    #[inline]
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&str, TopicId, &[P])> {
        self.topics.iter().map(|topic| {
            let partitions = &self.partitions[topic.partitions.clone()];
            (&self.names[topic.name.clone()], topic.id, partitions)
        })
    }

    pub(super) fn for_each_mut(&mut self, mut visit: impl FnMut(TopicId, &mut P)) {
        for topic in &self.topics {
            let partitions = &mut self.partitions[topic.partitions.clone()];
            partitions.iter_mut().for_each(|it| visit(topic.id, it));
        }
    }
}

impl<P> Reusable for TopicList<P> {
    fn recycle(&mut self) -> Option<usize> {
        self.names.clear();
        Some(self.names.capacity() + clear(&mut self.topics) + clear(&mut self.partitions))
    }
}
