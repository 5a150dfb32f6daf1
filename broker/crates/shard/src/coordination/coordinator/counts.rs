//! Group coordinator metrics.

use std::cell::Cell;

use corelog_protocol::kafka::GroupRecord;
use corelog_telemetry::metrics::ShardMetrics;

/// The coordinator's gauges.
#[derive(Debug, Default)]
pub(crate) struct CoordinatorStats {
    pub(crate) groups: Cell<usize>,
    /// Parked (long-polling) heartbeats.
    pub(crate) waiting_heartbeats: Cell<usize>,
}

/// Whether records result from a request or from a timer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Client,
    Time,
}

pub(super) fn count(records: &[GroupRecord], cause: Cause, metrics: &ShardMetrics) {
    // Members migrated to the classic protocol have not been fenced.
    let has_moved = |group: &str, member: &str| {
        records.iter().any(|record| match record {
            GroupRecord::GroupMetadata {
                group_id,
                value: Some(value),
            } => group_id == group && value.members.iter().any(|it| it.member_id == member),
            _ => false,
        })
    };
    for record in records {
        match (record, cause) {
            (GroupRecord::OffsetCommit { value: Some(_), .. }, _) => {
                metrics.offset_commits.increment();
            }
            (GroupRecord::OffsetCommit { value: None, .. }, Cause::Time) => {
                metrics.offsets_expired.increment();
            }
            (GroupRecord::TargetAssignmentMetadata { value: Some(_), .. }, _) => {
                metrics.group_rebalances.increment();
            }
            (
                GroupRecord::ConsumerGroupMember {
                    group_id,
                    member_id,
                    value: None,
                },
                Cause::Time,
            ) if !has_moved(group_id, member_id) => {
                metrics.group_members_fenced.increment();
                tracing::info!(
                    group = group_id,
                    member = member_id,
                    "fenced a member whose session or rebalance timeout expired"
                );
            }
            _ => {}
        }
    }
}
