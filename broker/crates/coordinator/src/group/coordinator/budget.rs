//! The memory that a shard's large groups and share groups take.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelog_runtime::Instant;
use corelog_telemetry::log_rate_limiter::LogRateLimiter;
use corelog_types::GroupId;

use super::group::{Group, Members};
use super::{Command, CoordinatorConfig, CoordinatorError};
use crate::group::classic::{ClassicError, charged};
use crate::group::share::ShareError;

/// Shared by the coordinators of a shard. Loading a log may exceed it.
#[derive(Debug, Default)]
pub struct GroupBudget {
    pub(super) used: Cell<Usage>,
    warnings: RefCell<LogRateLimiter>,
    /// When low memory for share groups may be logged again.
    pub(super) next_share_warning: Cell<Option<Instant>>,
}

/// In bytes. Each has its own limit, so that stored state keeps no member from joining.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    large_groups: usize,
    pub(super) share_members: usize,
    pub(super) share_state: usize,
}

impl GroupBudget {
    /// The limit leaves room for one classic group of the largest size.
    pub(super) fn check(
        &self,
        growth: usize,
        config: &CoordinatorConfig,
    ) -> Result<(), CoordinatorError> {
        let max = config.classic.max_metadata.as_usize() + config.classic.max_record.as_usize();
        match growth > max.saturating_sub(self.used.get().large_groups) {
            true => Err(CoordinatorError::GroupsTooLarge { max }),
            false => Ok(()),
        }
    }

    fn replace(&self, before: Usage, after: Usage) {
        self.used.update(|used| Usage {
            large_groups: used.large_groups - before.large_groups + after.large_groups,
            share_members: used.share_members - before.share_members + after.share_members,
            share_state: used.share_state - before.share_state + after.share_state,
        });
    }

    /// Logs a rejection for size, because classic responses have no field for a message.
    pub(super) fn warn(&self, group_id: &GroupId, error: &CoordinatorError, now: Instant) {
        let is_for_size = matches!(
            error,
            CoordinatorError::GroupsTooLarge { .. }
                | CoordinatorError::Classic(ClassicError::MetadataTooLarge { .. })
                | CoordinatorError::Classic(ClassicError::AssignmentsTooLarge { .. })
                | CoordinatorError::Share(ShareError::MemberMemoryFull)
        );
        if is_for_size && let Some(suppressed) = self.warnings.borrow_mut().allow(now) {
            tracing::warn!(group = %group_id, suppressed, "a member is rejected: {error}");
        }
    }
}

/// A group's part of the budget, released on drop.
#[derive(Debug)]
pub(super) struct Charge {
    budget: Rc<GroupBudget>,
    pub(super) usage: Usage,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.replace(self.usage, Usage::default());
    }
}

impl Group {
    /// By how much the command may raise the group's charge as a large group.
    pub(super) fn growth(&self, command: &Command) -> usize {
        match (command, &self.members) {
            (Command::Heartbeat(it), Members::Consumer(group)) => group.growth_by_heartbeat(it),
            (Command::Heartbeat(it), _) => it.charged_bytes(),
            (Command::Join(it, _), Members::Consumer(group)) => group.growth_by_join(it),
            (Command::Join(it, _), Members::Classic(group)) => group.growth_by_join(it),
            (Command::Join(it, _), Members::None) => charged(it.metadata_bytes()),
            (Command::Sync(it), Members::Classic(group)) => group.growth_by_sync(it),
            _ => 0,
        }
    }

    /// Measures the group, which visits every subscription and share-partition.
    pub(super) fn update_charge(&mut self, budget: &Rc<GroupBudget>) {
        let mut usage = Usage::default();
        match &self.members {
            Members::None => {}
            Members::Consumer(group) => usage.large_groups = group.charged_bytes(),
            Members::Classic(group) => usage.large_groups = group.charged_bytes(),
            Members::Share(group) => {
                usage.share_members = group.charged_bytes();
                usage.share_state = self.share_state_bytes();
            }
        }
        self.set_charge(usage, budget);
    }

    pub(super) fn set_charge(&mut self, usage: Usage, budget: &Rc<GroupBudget>) {
        budget.replace(Usage::default(), usage);
        self.charge = (usage != Usage::default()).then(|| Charge {
            budget: Rc::clone(budget),
            usage,
        });
    }
}
