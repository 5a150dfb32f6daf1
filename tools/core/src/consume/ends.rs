//! Where reading ends in each partition.

use std::collections::HashMap;

use corelog_client::{ConsumerRecord, Offset, TopicPartition};

use super::partition_of;
use crate::moment::Moment;

/// The first offset that is not printed, for each partition. A stop time is compared with the
/// records as they come, as in kcat, so it may lie in the future.
pub(super) struct Ends {
    offsets: HashMap<TopicPartition, Offset>,
    stop: Option<Moment>,
}

impl Ends {
    /// `listed` has the end offsets for `--exit-at-end`. `None` if reading never ends.
    pub(super) fn new(
        partitions: &[TopicPartition],
        listed: Option<HashMap<TopicPartition, Offset>>,
        stop: Option<Moment>,
    ) -> Option<Self> {
        let never = |partition: &TopicPartition| (partition.clone(), Offset::new(i64::MAX));
        let offsets = listed.or_else(|| stop.map(|_| partitions.iter().map(never).collect()))?;
        Some(Self { offsets, stop })
    }

    /// Whether `record` is left out. The first one at the stop time ends its partition.
    pub(super) fn excludes(&mut self, record: &ConsumerRecord) -> bool {
        let partition = partition_of(record);
        let end = self.offsets.get(&partition);
        if end.is_some_and(|end| record.offset >= *end) {
            return true;
        }
        let is_late = self.stop.is_some_and(|it| record.timestamp.get() >= it.0);
        if is_late {
            self.offsets.insert(partition, record.offset);
        }
        is_late
    }

    /// Whether a consumer at `position` has more to read. A partition that was created after the
    /// start is not waited for.
    pub(super) fn is_unread(&self, partition: &TopicPartition, position: Option<Offset>) -> bool {
        let end = self.offsets.get(partition);
        end.is_some_and(|end| position.is_none_or(|position| position < *end))
    }
}
