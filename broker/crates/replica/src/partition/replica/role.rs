//! The leader and follower roles, and the transitions between them.
//!
//! A role change first fails all pending requests. Otherwise the next leader's records would move
//! the high watermark past their offsets, and lost records would be acknowledged (KAFKA-20634).
//!
//! Leading in a new epoch also counts as a role change, because another broker may have led in
//! between. That is impossible with a single replica or if the epoch increased by exactly one.
//! Requests then stay pending, since failing them would make producers resend records that the log
//! keeps.

use corelog_protocol::{ErrorCode, Offset, RouteHint};
use corelog_types::ApiError;

use super::{Completions, LogOffsets, Replica};
use crate::partition::assignment::{Assignment, Leader, not_leader};
use crate::partition::canary::{Canary, is_planted};
use crate::partition::follower::Follower;
use crate::partition::in_sync::{IsrTracker, ReplicatedOffsets};
use crate::partition::request::Produced;

#[derive(Debug)]
pub(super) enum Role {
    Leader(LeaderState),
    /// Also the role while the partition has no leader.
    Follower(Box<Follower>),
}

#[derive(Debug)]
pub(super) struct LeaderState {
    /// The epoch's start offset. `None` while a write of the previous role or epoch is in progress.
    epoch_start_offset: Option<Offset>,
    /// The replica also led the previous epoch, so any append in progress is its own.
    continues_leading: bool,
    /// The topic is a mirror that is not promoted.
    is_read_only: bool,
    /// `None` for a single-replica partition.
    in_sync: Option<Box<IsrTracker>>,
}

/// Incremented on each role change. Compare it after an `.await` to detect one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoleGeneration(u64);

/// The effect of applying an assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RoleChange {
    None,
    /// Still the leader, in a new epoch, with no other leader in between.
    Epoch,
    /// The role changed. Pending requests fail with this error.
    Role(ApiError),
}

impl Role {
    pub(super) fn new(assignment: &Assignment<'_>) -> Self {
        if assignment.leader != Leader::This {
            return Self::Follower(Box::new(Follower::new(assignment)));
        }
        let mut leadership = LeaderState {
            epoch_start_offset: None,
            continues_leading: false,
            is_read_only: false,
            in_sync: None,
        };
        leadership.update(assignment);
        Self::Leader(leadership)
    }
}

impl LeaderState {
    fn update(&mut self, assignment: &Assignment<'_>) {
        self.is_read_only = assignment.mirror.is_some_and(|it| it.is_read_only());
        if assignment.is_single_replica() {
            self.in_sync = None;
        } else {
            let in_sync = self.in_sync.get_or_insert_default();
            in_sync.update(assignment);
        }
    }
}

impl<P> Replica<P> {
    /// Applies an assignment. After any change, the caller must have a leader [begin its
    /// epoch](Replica::begin_epoch).
    pub(crate) fn assign(
        &mut self,
        assignment: &Assignment<'_>,
        completions: &mut Completions<P>,
    ) -> RoleChange {
        let is_same_epoch = assignment.leader_epoch == self.leader_epoch;
        let is_next_epoch =
            self.leader_epoch.get().checked_add(1) == Some(assignment.leader_epoch.get());
        let becomes_mirror = assignment
            .mirror
            .is_some_and(|it| self.leader_epoch < it.first);
        let stays_alone =
            self.is_single_replica && assignment.is_single_replica() && !becomes_mirror;
        let is_to_lead = assignment.leader == Leader::This;
        (self.leader_epoch, self.is_single_replica) =
            (assignment.leader_epoch, assignment.is_single_replica());
        match &mut self.role {
            Role::Leader(leadership) if is_to_lead && is_same_epoch => {
                leadership.update(assignment);
                self.reject_if_under_min_isr(completions);
                RoleChange::None
            }
            Role::Leader(leadership) if is_to_lead && stays_alone => {
                leadership.update(assignment);
                RoleChange::Epoch
            }
            // Followers repeat the divergence check, as in any new epoch.
            Role::Leader(leadership) if is_to_lead && is_next_epoch && !self.is_coordinator_log => {
                leadership.continues_leading |= leadership.epoch_start_offset.take().is_some();
                leadership.in_sync = None;
                leadership.update(assignment);
                self.reject_if_under_min_isr(completions);
                RoleChange::Epoch
            }
            Role::Follower(follower) if !is_to_lead && is_same_epoch => {
                follower.update(assignment);
                RoleChange::None
            }
            _ => {
                self.role = Role::new(assignment);
                self.role_generation.0 += 1;
                let rejection = self.role_has_changed();
                if !is_planted(Canary::WaitersNotRejected) {
                    self.fail_all_waiters(&rejection, completions);
                    self.forget_appends();
                }
                RoleChange::Role(rejection)
            }
        }
    }

    /// Makes every epoch bump of a replicated partition fail its pending produces. A coordinator
    /// ends with its epoch, and the shard waits for that before it applies the next image, which
    /// may be the one that removes a dead follower from the ISR.
    pub(crate) fn become_coordinator_log(&mut self) {
        self.is_coordinator_log = true;
    }

    /// Whether every append is reported through `appended`, which can hold before the epoch has
    /// begun.
    pub(super) fn knows_its_log_end(&self) -> bool {
        matches!(&self.role, Role::Leader(it) if it.epoch_start_offset.is_some() || it.continues_leading)
    }

    /// Becomes a follower because the replica was reassigned. Later errors carry `leader` as their
    /// hint.
    pub(crate) fn step_down(&mut self, leader: Option<RouteHint>) {
        self.role = Role::Follower(Box::new(Follower::new(&Assignment {
            leader: leader.map_or(Leader::Nobody, Leader::Other),
            ..Assignment::alone(self.leader_epoch)
        })));
        self.role_generation.0 += 1;
    }

    /// Starts the leader's epoch at the log end offset. No write of an earlier role may be in
    /// progress.
    pub(crate) fn begin_epoch(&mut self, log: LogOffsets) {
        let Role::Leader(LeaderState {
            epoch_start_offset: epoch_start_offset @ None,
            ..
        }) = &mut self.role
        else {
            return;
        };
        *epoch_start_offset = Some(log.log_end_offset);
        self.reset_offsets(log);
        // The log may end in a marker that is not yet replicated or fsynced. A duplicate of it must
        // wait.
        if !self.is_single_replica || log.flushed_end_offset < log.log_end_offset {
            let last = log.log_end_offset.get() - 1;
            self.last_transactional = (last >= 0).then(|| Produced {
                base_offset: Offset::new(last),
                last_offset: Offset::new(last),
                log_append_time: None,
            });
        }
    }

    pub(crate) fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether it leads a mirror that is not promoted.
    #[inline]
    pub(crate) fn leads_mirror(&self) -> bool {
        matches!(&self.role, Role::Leader(it) if it.is_read_only)
    }

    pub(crate) fn is_single_replica(&self) -> bool {
        self.is_single_replica
    }

    /// A single replica enforces retention even while not the leader: on a full disk it may need
    /// the space to become one.
    pub(crate) fn decides_log_start(&self) -> bool {
        self.leads() || self.is_single_replica
    }

    pub(crate) fn role_generation(&self) -> RoleGeneration {
        self.role_generation
    }

    /// The start offset of the leader's epoch, once it has begun.
    pub(crate) fn epoch_start(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leadership) => leadership.epoch_start_offset,
            Role::Follower(_) => None,
        }
    }

    /// NOT_LEADER_OR_FOLLOWER, if this replica is a follower.
    #[inline]
    pub(crate) fn not_leading(&self) -> Option<ApiError> {
        match &self.role {
            Role::Leader(_) => None,
            Role::Follower(follower) => Some(not_leader(follower.leader())),
        }
    }

    /// Fails unless the replica is open and is the leader.
    #[inline]
    pub(crate) fn check_leads(&self) -> Result<(), ApiError> {
        match (&self.closed, &self.role) {
            (None, Role::Leader(_)) => Ok(()),
            _ => Err(self.why_not_leading()),
        }
    }

    #[cold]
    fn why_not_leading(&self) -> ApiError {
        let rejection = self.closed().cloned().or_else(|| self.not_leading());
        rejection.expect("it is closed or a follower")
    }

    /// Fails if the role has changed since `role_generation` was read.
    pub(crate) fn check_role_generation(
        &self,
        role_generation: RoleGeneration,
    ) -> Result<(), ApiError> {
        match role_generation == self.role_generation {
            true => Ok(()),
            false => Err(self.role_has_changed()),
        }
    }

    /// The ISR state, on the leader of a replicated partition.
    pub(in crate::partition) fn isr_tracker(&self) -> Option<&IsrTracker> {
        match &self.role {
            Role::Leader(leadership) => leadership.in_sync.as_deref(),
            Role::Follower(_) => None,
        }
    }

    pub(in crate::partition) fn isr_mut(&mut self) -> Option<&mut IsrTracker> {
        match &mut self.role {
            Role::Leader(leadership) => leadership.in_sync.as_deref_mut(),
            Role::Follower(_) => None,
        }
    }

    /// The follower state. Fails if the replica is closed or is the leader.
    pub(in crate::partition) fn follower(&mut self) -> Result<&mut Follower, ApiError> {
        match (self.closed.as_deref(), &mut self.role) {
            (Some(rejection), _) => Err(rejection.clone()),
            (None, Role::Follower(follower)) => Ok(follower),
            (None, Role::Leader(_)) => Err(ApiError::new(
                ErrorCode::FencedLeaderEpoch,
                format!(
                    "this replica is not a follower: it leads in epoch {}",
                    self.leader_epoch
                ),
            )),
        }
    }

    /// The limit that the other replicas put on this one's high watermark.
    pub(super) fn replicated_offsets(&self) -> ReplicatedOffsets {
        match &self.role {
            // A truncation may still be in progress.
            Role::Leader(LeaderState {
                epoch_start_offset: None,
                ..
            }) => ReplicatedOffsets::NONE,
            _ if self.is_single_replica => ReplicatedOffsets::ALL,
            Role::Leader(leadership) => leadership
                .in_sync
                .as_ref()
                .map_or(ReplicatedOffsets::ALL, |it| it.ends()),
            Role::Follower(follower) => ReplicatedOffsets {
                durable: follower.high_watermark(),
                ..ReplicatedOffsets::NONE
            },
        }
    }

    fn role_has_changed(&self) -> ApiError {
        self.not_leading().unwrap_or_else(|| {
            ApiError::new(
                ErrorCode::NotLeaderOrFollower,
                format!(
                    "the partition's leader epoch has changed to {}: try again",
                    self.leader_epoch
                ),
            )
        })
    }
}
