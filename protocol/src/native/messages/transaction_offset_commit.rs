//! TransactionOffsetCommit: offsets of a group that count once a transaction commits (KIP-447).

use super::group_parts::MemberEpoch;
use super::offset_commit::{OffsetCommitResponse, OffsetCommitTopic};
use crate::native::table::{fields, same_tables};
use crate::{ProducerEpoch, ProducerId};

fields! {
    /// Adds offsets of a group to the transaction of this epoch, and opens it if it is not open.
    pub struct TransactionOffsetCommitRequest: TransactionOffsetCommitRequestArgs {
        /// Whose transaction.
        pub transactional_id: String,
        /// The producer.
        pub producer_id: ProducerId,
        /// Its epoch.
        pub producer_epoch: ProducerEpoch,
        /// The group.
        pub group: String,
        /// Who has read up to these offsets; none: nobody of the group, and nothing is checked.
        pub member: Option<MemberEpoch> as MemberEpoch(member_id, member_epoch),
        /// What.
        pub topics: Vec<OffsetCommitTopic>,
    }
}

same_tables! {
    /// What became of each offset, in the request's order.
    pub struct TransactionOffsetCommitResponse(OffsetCommitResponse);
}
