//! The parameters and results of ShareFetch and ShareAcknowledge.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::Offset;
use corelog_replica::partition::FetchedData;
use corelog_types::{ApiError, TopicPartition};

/// A share fetch's limits, for all its partitions together.
#[derive(Clone, Copy, Debug)]
pub struct ShareFetchParams {
    pub max_wait: Duration,
    /// The wait ends when one partition has its equal part of this.
    pub min_bytes: usize,
    /// The first batch may exceed it.
    pub max_bytes: usize,
    pub max_records: u32,
    /// A range of acquired records ends with the batch in which it reaches this length.
    pub batch_size: u32,
    /// Whether to stop at `max_records` even within a batch (KIP-1206).
    pub is_record_limit: bool,
}

pub struct ShareResponse {
    pub lock_duration: Duration,
    /// Those that were acknowledged, have failed or have records, sorted by id.
    pub partitions: Vec<ShareOutcome>,
}

#[derive(Debug)]
pub struct ShareOutcome {
    pub id: TopicPartition,
    pub acknowledge_error: Option<ApiError>,
    pub fetch_error: Option<ApiError>,
    /// Consecutive batches of the log. They may hold records that are not in `acquired`.
    pub data: FetchedData,
    /// Replaces `data` if few of its records are acquired. The log does not have these bytes, so they
    /// cannot be read again.
    pub extract: Option<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
}

/// Consecutive records that are locked for the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRecords {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// Includes this delivery.
    pub delivery_count: i16,
}

/// The partitions of a response that is being built.
#[derive(Default)]
pub(super) struct Outcomes(pub(super) BTreeMap<TopicPartition, ShareOutcome>);

impl Outcomes {
    pub(super) fn of(&mut self, id: TopicPartition) -> &mut ShareOutcome {
        self.0.entry(id).or_insert(ShareOutcome {
            id,
            acknowledge_error: None,
            fetch_error: None,
            data: FetchedData::Empty,
            extract: None,
            acquired: Vec::new(),
        })
    }
}
