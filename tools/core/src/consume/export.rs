//! Warns where a copy made from `--format json` would differ from the committed records.

use corelog_client::{Admin, ConsumerBatch, IsolationLevel, OffsetQuery, TopicPartition};

use crate::output;

pub(super) fn warn_of_uncommitted(batch: &ConsumerBatch) {
    output::print_stderr(format_args!(
        "corelog: warning: {} has transactions, and any aborted records are printed too; to export or copy it, add \
         --isolation-level read_committed",
        batch.topic
    ));
}

/// Call this before listing the end offsets, which then lie beyond what it does not warn of.
pub(super) async fn warn_of_open_transactions(admin: &Admin, partitions: &[TopicPartition]) {
    let queries = Vec::from_iter(
        partitions
            .iter()
            .map(|it| (it.clone(), OffsetQuery::Latest)),
    );
    let list = |isolation| admin.list_offsets_with_isolation(&queries, isolation);
    // In this order, so that new records are not taken for a transaction.
    let ends = list(IsolationLevel::ReadUncommitted).await;
    let stable_ends = list(IsolationLevel::ReadCommitted).await;
    for partition in partitions {
        if let (Ok(Some(end)), Ok(Some(stable))) = (&ends[partition], &stable_ends[partition])
            && stable.offset < end.offset
        {
            output::print_stderr(format_args!(
                "corelog: warning: an open transaction hides {partition} from offset {} on; `corelog transaction \
                 list` shows it",
                stable.offset
            ));
        }
    }
}
