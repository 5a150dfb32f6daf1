//! Leading, following, and the change from one to the other.
//!
//! A change of role first refuses all who wait. Otherwise the next leader's records would move the high
//! watermark over their offsets, and they would be told that lost records are safe (KAFKA-20634). A leader in
//! a new epoch has changed its role too: others may have led in between. That cannot be where there are no
//! others, or where the epoch is the very next one: then who waits goes on waiting. Refused, they would send again what
//! the log keeps.

use corelog_protocol::{ErrorCode, Offset, RouteHint};
use corelog_types::Refusal;

use super::{Answers, LogMarks, Replica};
use crate::partition::assignment::{Assignment, Leader, not_leader};
use crate::partition::canary::{Canary, is_planted};
use crate::partition::follower::Follower;
use crate::partition::in_sync::{Ends, InSync};
use crate::partition::request::Produced;

#[derive(Debug)]
pub(super) enum Role {
    Leader(Leadership),
    /// Also of nobody.
    Follower(Follower),
}

#[derive(Debug)]
pub(super) struct Leadership {
    /// The log end at which it took over. Absent while the role before is still writing.
    began_at: Option<Offset>,
    /// It has led until just now, and an append that is under way is its own.
    goes_on: bool,
    /// Absent where the partition has no other replica.
    in_sync: Option<Box<InSync>>,
}

/// Tells one stay in a role from the next. Whoever has waited looks whether it is still the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tenure(u64);

/// What an assignment has brought about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    None,
    /// It leads on in another epoch, and nobody else has led in between.
    Epoch,
    /// All who wait are refused with this.
    Role(Refusal),
}

impl Role {
    pub(super) fn new(assignment: &Assignment<'_>) -> Self {
        if assignment.leader != Leader::This {
            return Self::Follower(Follower::new(assignment));
        }
        let mut leadership = Leadership {
            began_at: None,
            goes_on: false,
            in_sync: None,
        };
        leadership.update(assignment);
        Self::Leader(leadership)
    }
}

impl Leadership {
    fn update(&mut self, assignment: &Assignment<'_>) {
        if assignment.is_alone() {
            self.in_sync = None;
        } else {
            let in_sync = self.in_sync.get_or_insert_default();
            in_sync.update(assignment);
        }
    }
}

impl<P, F> Replica<P, F> {
    /// Takes what the metadata says now. After a change the caller has a leader
    /// [begin its epoch](Replica::begin_epoch).
    pub(crate) fn assign(
        &mut self,
        assignment: &Assignment<'_>,
        answers: &mut Answers<P, F>,
    ) -> Change {
        let is_same_epoch = assignment.leader_epoch == self.leader_epoch;
        let is_next_epoch =
            self.leader_epoch.get().checked_add(1) == Some(assignment.leader_epoch.get());
        let stays_alone = self.is_alone && assignment.is_alone();
        let is_to_lead = assignment.leader == Leader::This;
        (self.leader_epoch, self.is_alone) = (assignment.leader_epoch, assignment.is_alone());
        match &mut self.role {
            Role::Leader(leadership) if is_to_lead && is_same_epoch => {
                leadership.update(assignment);
                self.refuse_below_the_minimum(answers);
                Change::None
            }
            Role::Leader(_) if is_to_lead && stays_alone => Change::Epoch,
            // Its followers begin anew, as with any leader.
            Role::Leader(leadership) if is_to_lead && is_next_epoch && !self.is_ledger => {
                leadership.goes_on |= leadership.began_at.take().is_some();
                leadership.in_sync = None;
                leadership.update(assignment);
                self.refuse_below_the_minimum(answers);
                Change::Epoch
            }
            Role::Follower(follower) if !is_to_lead && is_same_epoch => {
                follower.update(assignment);
                Change::None
            }
            _ => {
                self.role = Role::new(assignment);
                self.tenure.0 += 1;
                let refusal = self.role_has_changed();
                if !is_planted(Canary::WaitersNotRefused) {
                    self.send_everybody_away(&refusal, answers);
                    self.forget_appends();
                }
                Change::Role(refusal)
            }
        }
    }

    /// From now on nobody waits for followers through a new epoch: a coordinator ends with its own, and the shard waits
    /// for that before it applies the image that may let a dead follower go.
    pub(crate) fn become_ledger(&mut self) {
        self.is_ledger = true;
    }

    /// It is told of every append, also while its epoch has not begun.
    pub(super) fn knows_its_log_end(&self) -> bool {
        matches!(&self.role, Role::Leader(it) if it.began_at.is_some() || it.goes_on)
    }

    /// Its broker is no replica any more. Whoever is refused from now on is told of that leader.
    pub(crate) fn step_down(&mut self, leader: Option<RouteHint>) {
        self.role = Role::Follower(Follower::new(&Assignment {
            leader: leader.map_or(Leader::Nobody, Leader::Other),
            ..Assignment::alone(self.leader_epoch)
        }));
        self.tenure.0 += 1;
    }

    /// Nothing of an earlier role is on its way into the log any more: a leader takes it over as it is.
    pub(crate) fn begin_epoch(&mut self, log: LogMarks) {
        let Role::Leader(Leadership {
            began_at: began_at @ None,
            ..
        }) = &mut self.role
        else {
            return;
        };
        *began_at = Some(log.log_end_offset);
        self.take_ends(log);
        // What it has found may end in a marker that no other replica has. A repetition of it waits.
        if !self.is_alone || log.flushed_end_offset < log.log_end_offset {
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

    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// The only replica need not lead for that: on a full disk it may need the room to get there.
    pub(crate) fn decides_log_start(&self) -> bool {
        self.leads() || self.is_alone
    }

    pub(crate) fn tenure(&self) -> Tenure {
        self.tenure
    }

    /// The log end at which a leader took over, once it has.
    pub(crate) fn epoch_start(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leadership) => leadership.began_at,
            Role::Follower(_) => None,
        }
    }

    /// What a client is told if this replica does not lead.
    pub(crate) fn not_leading(&self) -> Option<Refusal> {
        match &self.role {
            Role::Leader(_) => None,
            Role::Follower(follower) => Some(not_leader(follower.leader())),
        }
    }

    /// It is open, and it leads.
    pub(crate) fn check_leads(&self) -> Result<(), Refusal> {
        match &self.closed {
            Some(refusal) => Err(refusal.clone()),
            None => self.not_leading().map_or(Ok(()), Err),
        }
    }

    /// Its role has not changed since.
    pub(crate) fn check_tenure(&self, tenure: Tenure) -> Result<(), Refusal> {
        match tenure == self.tenure {
            true => Ok(()),
            false => Err(self.role_has_changed()),
        }
    }

    /// The followers of a leader that has some.
    pub(in crate::partition) fn in_sync(&self) -> Option<&InSync> {
        match &self.role {
            Role::Leader(leadership) => leadership.in_sync.as_deref(),
            Role::Follower(_) => None,
        }
    }

    pub(in crate::partition) fn in_sync_mut(&mut self) -> Option<&mut InSync> {
        match &mut self.role {
            Role::Leader(leadership) => leadership.in_sync.as_deref_mut(),
            Role::Follower(_) => None,
        }
    }

    /// The follower that it is, if it is open.
    pub(in crate::partition) fn follower(&mut self) -> Result<&mut Follower, Refusal> {
        match (&self.closed, &mut self.role) {
            (Some(refusal), _) => Err(refusal.clone()),
            (None, Role::Follower(follower)) => Ok(follower),
            (None, Role::Leader(_)) => Err(Refusal::new(
                ErrorCode::FencedLeaderEpoch,
                format!("this replica leads, in epoch {}", self.leader_epoch),
            )),
        }
    }

    /// How far the other replicas let this one's marks rise.
    pub(super) fn ends_elsewhere(&self) -> Ends {
        match &self.role {
            // The log may yet be cut.
            Role::Leader(Leadership { began_at: None, .. }) => Ends::NONE,
            _ if self.is_alone => Ends::ALL,
            Role::Leader(leadership) => leadership
                .in_sync
                .as_ref()
                .map_or(Ends::ALL, |it| it.ends()),
            Role::Follower(follower) => Ends {
                durable: follower.high_watermark(),
                ..Ends::NONE
            },
        }
    }

    fn role_has_changed(&self) -> Refusal {
        self.not_leading().unwrap_or_else(|| {
            Refusal::new(
                ErrorCode::NotLeaderOrFollower,
                format!(
                    "the partition has gone on to leader epoch {}: try again",
                    self.leader_epoch
                ),
            )
        })
    }
}
