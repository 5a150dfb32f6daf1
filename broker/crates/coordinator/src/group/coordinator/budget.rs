//! The memory that the large groups of a shard share.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelog_runtime::Instant;
use corelog_telemetry::log_rate_limiter::LogRateLimiter;
use corelog_types::GroupId;

use super::group::{Group, Members};
use super::{Command, CoordinatorConfig, CoordinatorError};
use crate::group::classic::{ClassicError, charged};
use crate::group::share::ShareCommand;
use crate::share::RUNS_BYTES_MAX;

/// A share-partition's state is charged for what it has beyond this, Kafka's default limit for the
/// metadata of any committed offset.
pub(super) const UNCHARGED_STATE_BYTES: usize = 4096;

/// Shared by the coordinators of a shard. Loading a log may exceed it.
#[derive(Debug, Default)]
pub struct GroupBudget {
    used: Cell<usize>,
    warnings: RefCell<LogRateLimiter>,
}

impl GroupBudget {
    /// The limit leaves room for one classic group of the largest size.
    pub(super) fn check(
        &self,
        growth: usize,
        config: &CoordinatorConfig,
    ) -> Result<(), CoordinatorError> {
        let max = config.classic.max_metadata.as_usize() + config.classic.max_record.as_usize();
        match growth > max.saturating_sub(self.used.get()) {
            true => Err(CoordinatorError::GroupsTooLarge { max }),
            false => Ok(()),
        }
    }

    /// Logs a rejection for size, because classic responses have no field for a message.
    pub(super) fn warn(&self, group_id: &GroupId, error: &CoordinatorError, now: Instant) {
        let is_for_size = matches!(
            error,
            CoordinatorError::GroupsTooLarge { .. }
                | CoordinatorError::Classic(ClassicError::MetadataTooLarge { .. })
                | CoordinatorError::Classic(ClassicError::AssignmentsTooLarge { .. })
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
    bytes: usize,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.used.set(self.budget.used.get() - self.bytes);
    }
}

impl Group {
    /// By how much the command may raise the group's charge.
    pub(super) fn growth(&self, command: &Command) -> usize {
        match (command, &self.members) {
            (Command::Heartbeat(it), Members::Consumer(group)) => group.growth_by_heartbeat(it),
            (Command::Heartbeat(it), _) => it.charged_bytes(),
            (Command::Join(it, _), Members::Consumer(group)) => group.growth_by_join(it),
            (Command::Join(it, _), Members::Classic(group)) => group.growth_by_join(it),
            (Command::Join(it, _), Members::None) => charged(it.metadata_bytes()),
            (Command::Sync(it), Members::Classic(group)) => group.growth_by_sync(it),
            (Command::Share(ShareCommand::Heartbeat(it)), Members::Share(group)) => {
                group.growth(it)
            }
            (Command::Share(ShareCommand::Heartbeat(it)), _) => it.charged_bytes(),
            // No write is refused, so a new share-partition needs room for its largest state.
            (Command::Share(ShareCommand::Load(it)), _) if it.initial_offset.is_some() => {
                RUNS_BYTES_MAX
            }
            _ => 0,
        }
    }

    /// Measures the group, which visits every subscription.
    pub(super) fn update_charge(&mut self, budget: &Rc<GroupBudget>) {
        let bytes = match &self.members {
            Members::None => 0,
            Members::Consumer(group) => group.charged_bytes(),
            Members::Classic(group) => group.charged_bytes(),
            Members::Share(group) => {
                group.charged_bytes() + self.offsets.metadata_bytes_beyond(UNCHARGED_STATE_BYTES)
            }
        };
        budget.used.set(budget.used.get() + bytes);
        self.charge = (bytes > 0).then(|| Charge {
            budget: Rc::clone(budget),
            bytes,
        });
    }
}
