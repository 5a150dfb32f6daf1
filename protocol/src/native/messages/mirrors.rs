//! Mirrors, MirrorAppend and MirrorOffsetCommit. A mirror is a read-only topic that holds another
//! cluster's batches at their offsets, until it is promoted.

use bytes::Bytes;

use super::parts::split_payload;
use super::{NewTopic, OffsetCommitResponse, OffsetCommitTopic, TopicSelector};
use crate::native::DecodeError;
use crate::native::table::{OmitEmptyVec, fields, same_tables};
use crate::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

fields! {
    /// Creates, promotes or reverses mirrors. If it names none, it describes all.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorsRequest: MirrorsRequestArgs {
        /// True to check the request and change nothing.
        pub validate_only: bool,
        /// The mirrors to create.
        pub to_create: Vec<NewMirror>,
        /// The mirrors to make writable.
        pub to_promote: Vec<TopicSelector>,
        /// The topics to turn into mirrors.
        pub to_reverse: Vec<MirrorReversal> as OmitEmptyVec(to_reverse),
    }

    /// Turns a topic into a mirror of its own promoted mirror, in two steps. The first only makes
    /// the topic read-only, so that its last records can be saved. The second truncates it.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorReversal: MirrorReversalArgs {
        /// The topic's id in this cluster.
        pub id: TopicId,
        /// The cluster that has the promoted mirror.
        pub source_cluster_id: String,
        /// The promoted mirror's id. The first step gives `id` here, and no other field counts.
        pub source_topic_id: TopicId,
        /// As in [`NewMirror`], and above the topic's own leader epochs.
        pub first_epoch: LeaderEpoch,
        /// For each partition, the offset from which its records are removed.
        pub end_offsets: Vec<Offset>,
    }

    /// One mirror to create.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct NewMirror: NewMirrorArgs {
        /// Its name, partitions and settings.
        pub topic: NewTopic,
        /// The cluster that it copies.
        pub source_cluster_id: String,
        /// The topic's id there; zero if the source has no topic ids.
        pub source_topic_id: TopicId,
        /// The first leader epoch of all partitions: far above any that the source will reach.
        pub first_epoch: LeaderEpoch,
    }

    /// The results of a change, or the description of all mirrors.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorsResponse: MirrorsResponseArgs {
        /// One for each mirror that the request names, in its order.
        pub results: Vec<MirrorResult>,
        /// The named mirrors without an error, or all if none is named. Promoted ones count too.
        pub mirrors: Vec<Mirror>,
    }

    /// The result of changing one mirror.
    #[non_exhaustive]
    pub struct MirrorResult: MirrorResultArgs {
        /// The topic's id; zero if it does not exist, or after an error.
        pub id: TopicId,
        /// Why nothing changed.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }

    /// A topic that was created as a mirror.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct Mirror: MirrorArgs {
        /// Its name.
        pub name: String,
        /// Its id in this cluster.
        pub id: TopicId,
        /// How many partitions it has.
        pub partitions: i32,
        /// The cluster that it copies.
        pub source_cluster_id: String,
        /// The topic's id there; zero if the source has no topic ids.
        pub source_topic_id: TopicId,
        /// The leader epoch at which its partitions began.
        pub first_epoch: LeaderEpoch,
        /// The leader epoch from which it is writable. `None` until it is promoted.
        pub promoted_epoch: Option<LeaderEpoch>,
    }

    /// Appends the source's batches to mirrors, at `acks=all`. The payload is the partitions'
    /// batches, in the order of the list.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorAppendRequest: MirrorAppendRequestArgs {
        /// How long the broker may wait for replicas, in milliseconds.
        pub timeout_ms: u32,
        /// Where the payload's bytes go.
        pub partitions: Vec<MirrorAppendPartition>,
    }

    /// The part of the payload that goes to one partition.
    #[derive(Copy, Default)]
    #[non_exhaustive]
    pub struct MirrorAppendPartition: MirrorAppendPartitionArgs {
        /// The mirror's id in this cluster.
        pub topic_id: TopicId,
        /// The partition.
        pub partition: PartitionIndex,
        /// Nothing is appended unless the mirror's log ends here.
        pub expected_end: Offset,
        /// The source's log start offset. The mirror deletes its records below it.
        pub source_start: Offset,
        /// The source's high watermark. If it equals `source_start`, the mirror continues there.
        pub source_end: Offset,
        /// Bytes of the payload: whole batches, or none.
        pub length: u32,
    }

    /// The result for each partition, in request order.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorAppendResponse: MirrorAppendResponseArgs {
        /// The partitions.
        pub partitions: Vec<MirrorAppended>,
    }

    /// The result for one partition.
    #[non_exhaustive]
    pub struct MirrorAppended: MirrorAppendedArgs {
        /// `OFFSET_OUT_OF_RANGE`: the log ends at `end_offset` instead. `POLICY_VIOLATION`: the
        /// topic is promoted, or is no mirror. After other errors, some batches may be appended.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The mirror's log start offset.
        pub log_start_offset: Offset,
        /// Where to continue, after success or `OFFSET_OUT_OF_RANGE`. All below it is committed.
        pub end_offset: Offset,
    }

    /// Copies a group's offsets in mirrors from the source. An offset that was committed in this
    /// cluster stays as it is, without an error.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MirrorOffsetCommitRequest: MirrorOffsetCommitRequestArgs {
        /// The group. No member may subscribe to one of the topics.
        pub group: String,
        /// If false, a higher copied offset stays too, so that a late request undoes no newer one.
        pub may_lower: bool,
        /// The partitions, grouped by topic.
        pub topics: Vec<OffsetCommitTopic>,
    }
}

same_tables! {
    /// The result for each offset, in request order.
    #[non_exhaustive]
    pub struct MirrorOffsetCommitResponse(OffsetCommitResponse);
}

impl Default for MirrorResult {
    fn default() -> Self {
        Self {
            id: TopicId::ZERO,
            error: ErrorCode::None,
            error_message: None,
        }
    }
}

impl Default for MirrorAppended {
    fn default() -> Self {
        Self {
            error: ErrorCode::None,
            error_message: None,
            log_start_offset: Offset::ZERO,
            end_offset: Offset::ZERO,
        }
    }
}

impl From<OffsetCommitResponse> for MirrorOffsetCommitResponse {
    #[inline]
    fn from(response: OffsetCommitResponse) -> Self {
        Self(response)
    }
}

impl Mirror {
    /// Whether the topic is between the two steps of a [`MirrorReversal`]. It is then its own source.
    #[inline]
    pub fn is_being_reversed(&self) -> bool {
        self.source_topic_id == self.id && self.promoted_epoch.is_none()
    }

    /// Whether a committed offset with this leader epoch was copied from the source. One that was
    /// committed in this cluster has no epoch, or at least `first_epoch` - 1.
    #[inline]
    pub fn is_copied(&self, leader_epoch: Option<LeaderEpoch>) -> bool {
        leader_epoch.is_some_and(|it| it.get() < self.first_epoch.get() - 1)
    }
}

impl MirrorAppendRequest {
    /// The partitions, each with its part of the payload, shared and not copied.
    ///
    /// # Errors
    /// [`DecodeError::PayloadLength`] when the lengths do not add up to the payload's.
    #[inline]
    pub fn split_payload(
        &self,
        payload: &Bytes,
    ) -> Result<impl ExactSizeIterator<Item = (&MirrorAppendPartition, Bytes)>, DecodeError> {
        let named = self.partitions.iter().map(|it| u64::from(it.length)).sum();
        split_payload(payload.clone(), named, self.partitions.iter(), |it| {
            it.length
        })
    }
}
