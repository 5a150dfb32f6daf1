//! Offset commit validation and offset expiration rules for classic groups.

use std::collections::BTreeSet;

use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::error::ClassicError;
use super::group::{ClassicGroup, ClassicState};

/// The protocol type of consumer groups.
pub const CONSUMER: &str = "consumer";

/// The member that an offset commit claims to come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommitIdentity {
    pub member_id: Option<MemberId>,
    pub instance_id: Option<String>,
    /// `None` for an admin client or a consumer with manually assigned partitions.
    pub generation: Option<i32>,
    /// Part of a transaction (TxnOffsetCommit).
    pub is_transactional: bool,
}

/// Which of a group's offsets expire, and when `offsets.retention.minutes` starts to count.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OffsetExpiry {
    /// None expire: the group is active and its subscriptions are unknown.
    Never,
    /// All expire, counted from when the group became empty (Unix milliseconds). If the record
    /// lacks that time, each counts from its commit.
    SinceEmpty(Option<i64>),
    /// Offsets of unsubscribed topics expire, each counted from its commit.
    SinceCommit { subscribed: BTreeSet<String> },
}

impl ClassicGroup {
    /// Validates an offset commit. A member's commit also renews its session.
    ///
    /// If the group does not exist, a commit with a generation fails with ILLEGAL_GENERATION, and
    /// one without creates an offsets-only group.
    pub(crate) fn check_commit(
        &mut self,
        now: Instant,
        claim: &CommitIdentity,
    ) -> Result<(), ClassicError> {
        if self.phase == ClassicState::Dead {
            return Err(ClassicError::Removed(self.id.clone()));
        }
        if claim.generation.is_none() && self.phase == ClassicState::Empty {
            return Ok(());
        }
        let instance_id = claim.instance_id.as_deref();
        let is_anonymous = claim.member_id.is_none() && instance_id.is_none();
        if claim.generation.is_none() && is_anonymous {
            // Transactional producers older than KIP-447 send no member id.
            return match claim.is_transactional {
                true => Ok(()),
                false => Err(ClassicError::UnknownMember(String::new())),
            };
        }
        let nobody = MemberId::new("");
        let claimed = claim.member_id.as_ref().unwrap_or(&nobody);
        let member_id = self.check_member(claimed, instance_id)?;
        self.check_generation(claim.generation.unwrap_or(-1))?;
        let completing = matches!(self.phase, ClassicState::CompletingRebalance { .. });
        if completing && !claim.is_transactional {
            return Err(ClassicError::RebalanceInProgress);
        }
        if let Some(member) = self.members.get_mut(&member_id) {
            member.renew_session(now);
        }
        Ok(())
    }

    /// The members' subscribed topics. `parse` extracts them from a `ConsumerProtocolSubscription`
    /// of any version. `None` if the members are not consumers or their subscriptions are unknown.
    pub(crate) fn subscribed_topics(
        &self,
        parse: impl Fn(&[u8]) -> Option<Vec<String>>,
    ) -> Option<BTreeSet<String>> {
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(parse(&member.metadata(Some(protocol)))?);
        }
        Some(topics)
    }

    /// Which offsets of the group expire. See [`ClassicGroup::subscribed_topics`] for `parse`.
    pub(crate) fn offset_expiry(
        &self,
        parse: impl Fn(&[u8]) -> Option<Vec<String>>,
    ) -> OffsetExpiry {
        if self.protocol_type.is_none() {
            return OffsetExpiry::SinceCommit {
                subscribed: BTreeSet::new(),
            };
        }
        match self.phase {
            ClassicState::Empty => OffsetExpiry::SinceEmpty(self.state_timestamp),
            ClassicState::Stable { .. } => match self.subscribed_topics(parse) {
                Some(subscribed) => OffsetExpiry::SinceCommit { subscribed },
                None => OffsetExpiry::Never,
            },
            _ => OffsetExpiry::Never,
        }
    }
}
