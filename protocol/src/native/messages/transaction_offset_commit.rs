//! TransactionOffsetCommit: group offsets that take effect when a transaction commits (KIP-447).

use super::group_parts::MemberEpoch;
use super::offset_commit::{OffsetCommitResponse, OffsetCommitTopic};
use crate::native::table::{fields, same_tables};
use crate::{ProducerEpoch, ProducerId};

fields! {
    /// Adds offsets of a group to the transaction of this epoch, and opens it if it is not open.
    pub struct TransactionOffsetCommitRequest: TransactionOffsetCommitRequestArgs {
        /// The transactional id.
        pub transactional_id: String,
        /// The producer.
        pub producer_id: ProducerId,
        /// Its epoch.
        pub producer_epoch: ProducerEpoch,
        /// The group.
        pub group: String,
        /// The consuming member. `None` skips the membership check.
        pub member: Option<MemberEpoch> as MemberEpoch(member_id, member_epoch),
        /// The partitions, grouped by topic.
        pub topics: Vec<OffsetCommitTopic>,
    }
}

same_tables! {
    /// The result for each offset, in request order.
    pub struct TransactionOffsetCommitResponse(OffsetCommitResponse);
}
