//! The results of a request in a share session.

use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::{ErrorCode, TopicId};
use corelog_shard::share::AcquiredRecords;
use corelog_types::ApiError;

use crate::access::Access;
use crate::access::Throttle;
use crate::response_part::Part;

#[derive(Default)]
pub(crate) struct Served {
    pub(crate) lock_duration: Duration,
    /// Sorted, and each only once.
    pub(crate) partitions: Vec<PartitionResult>,
    /// Set if the member is over its quota.
    pub(crate) throttle: Option<Throttle>,
}

#[derive(Default)]
pub(crate) struct PartitionResult {
    pub(crate) topic_id: TopicId,
    pub(crate) index: i32,
    pub(crate) acknowledge_error: Option<ApiError>,
    pub(crate) fetch_error: Option<ApiError>,
    pub(crate) acquired: Vec<AcquiredRecords>,
    pub(crate) records: Option<Part>,
}

impl Served {
    /// Adds a partition. If it is added again, the later entry replaces this one, but for an
    /// acknowledgement's error.
    pub(super) fn add(&mut self, topic_id: TopicId, index: i32) -> &mut PartitionResult {
        self.partitions.push(PartitionResult {
            topic_id,
            index,
            ..Default::default()
        });
        self.partitions.last_mut().expect("it was just added")
    }

    /// Merges the entries of each partition, and counts their errors.
    pub(super) fn finish(&mut self, access: &Access) {
        self.partitions
            .dyn_sort_by_key(|it| (it.topic_id, it.index));
        self.partitions.dedup_by(|later, first| {
            let is_same = (later.topic_id, later.index) == (first.topic_id, first.index);
            if is_same {
                later.acknowledge_error = first
                    .acknowledge_error
                    .take()
                    .or(later.acknowledge_error.take());
                std::mem::swap(first, later);
            }
            is_same
        });
        let partitions = self.partitions.iter_mut();
        let errors = partitions.flat_map(|it| [&mut it.acknowledge_error, &mut it.fetch_error]);
        for error in errors.flatten() {
            if access.router().is_unproven_absence(error.code) {
                error.code = ErrorCode::NotLeaderOrFollower;
            }
            access.record_error(error.code);
        }
    }
}

pub(crate) fn code_and_message(error: &Option<ApiError>) -> (ErrorCode, Option<&str>) {
    match error {
        Some(error) => (error.code, Some(&error.message)),
        None => (ErrorCode::None, None),
    }
}
