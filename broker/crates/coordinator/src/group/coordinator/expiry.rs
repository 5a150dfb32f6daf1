//! Offset expiration (KIP-211). Offsets of unsubscribed topics expire `offsets.retention.minutes`
//! after their commit, or after the group became empty. As in Kafka, share groups and their
//! offsets never expire. Only the names that they keep of missing topics do.

use std::collections::BTreeSet;

use corelog_protocol::kafka::GroupRecord;
use corelog_types::GroupId;

use super::CoordinatorConfig;
use super::command::RequestContext;
use super::group::{Group, Members, subscription};
use super::share_starts::expire_names;
use crate::group::classic::{GroupState, OffsetExpiry};
use crate::group::share::ShareGroupState;

impl Group {
    /// Deletes up to `most` expired offsets, then the group if nothing is left. Returns false if
    /// more may remain.
    pub(super) fn expire(
        &mut self,
        group_id: &GroupId,
        context: &RequestContext<'_>,
        config: &CoordinatorConfig,
        most: usize,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let retention = i64::try_from(config.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        let rule = match &self.members {
            Members::None => OffsetExpiry::SinceCommit {
                subscribed: BTreeSet::new(),
            },
            Members::Consumer(group) => OffsetExpiry::SinceCommit {
                subscribed: group.subscribed_topics(),
            },
            Members::Classic(group) => group.offset_expiry(subscription),
            Members::Share(group) => {
                let offsets = &mut self.offsets;
                return expire_names(group, offsets, group_id, context, retention, most, records);
            }
        };
        let now = context.expiry_millis;
        let is_older = |since: i64| now.saturating_sub(since) >= retention;
        let is_complete = self.offsets.delete_expired(
            group_id,
            |topic, committed| {
                let committed_at = committed.committed_at.get();
                let may_expire = |otherwise: bool| match committed.expires_at {
                    Some(at) => at.get() <= now,
                    None => otherwise,
                };
                match &rule {
                    OffsetExpiry::Never => false,
                    OffsetExpiry::SinceEmpty(since) => {
                        may_expire(is_older(since.unwrap_or(committed_at).max(committed_at)))
                    }
                    OffsetExpiry::SinceCommit { subscribed } => {
                        !subscribed.contains(topic) && may_expire(is_older(committed_at))
                    }
                }
            },
            most,
            records,
        );
        if self.offsets.is_empty() && self.has_no_members() {
            // Cannot fail: the group is empty.
            let _ = self.delete(group_id, records);
        }
        is_complete
    }

    fn has_no_members(&self) -> bool {
        match &self.members {
            Members::None => true,
            Members::Consumer(group) => group.is_empty(),
            Members::Classic(group) => group.state() == GroupState::Empty,
            Members::Share(group) => group.state() == ShareGroupState::Empty,
        }
    }
}
