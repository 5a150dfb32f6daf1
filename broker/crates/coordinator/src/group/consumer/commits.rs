//! OffsetCommit and OffsetFetch validation for consumer groups.

use corelog_types::MemberId;

use super::{ConsumerGroup, GroupError};
use crate::group::classic::ClassicError;

impl ConsumerGroup {
    /// Validates an offset commit. An empty group accepts a negative epoch, which consumers with
    /// manually assigned partitions send.
    pub(crate) fn check_commit(&self, member_id: &MemberId, epoch: i32) -> Result<(), GroupError> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        self.check_epoch(member_id, epoch)
    }

    /// Validates an offset fetch. Non-members send neither a member id nor an epoch.
    pub(crate) fn check_fetch(
        &self,
        member_id: Option<&MemberId>,
        epoch: i32,
    ) -> Result<(), GroupError> {
        match member_id {
            None if epoch < 0 => Ok(()),
            None => Err(GroupError::InvalidRequest {
                what: format!("epoch {epoch} is given without a member id"),
            }),
            Some(member_id) => self.check_epoch(member_id, epoch),
        }
    }

    fn check_epoch(&self, member_id: &MemberId, received: i32) -> Result<(), GroupError> {
        let member = self.check_known(member_id, None)?;
        let expected = member.current.member_epoch;
        if received == expected && !member.is_away() {
            return Ok(());
        }
        if member.metadata.classic.is_some() {
            return Err(GroupError::Classic(ClassicError::IllegalGeneration {
                given: received,
                current: expected,
            }));
        }
        Err(GroupError::StaleEpoch {
            member_id: member_id.clone(),
            received,
            expected,
        })
    }
}
