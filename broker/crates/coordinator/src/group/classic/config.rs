use std::time::Duration;

use corelog_config::ByteSize;

use super::error::ClassicError;

/// Classic group limits. The defaults of Kafka's settings match Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicConfig {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout: Duration,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after the
    /// first joins. Each new member extends the delay, up to the first one's rebalance timeout.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`: limits members and, separately, pending members (GROUP_MAX_SIZE_REACHED).
    /// By default `max_metadata` is the effective limit, since every member counts against it.
    pub max_members: usize,
    /// Limits the memory for the members' ids and all their protocols (GROUP_MAX_SIZE_REACHED).
    pub max_metadata: ByteSize,
    /// Limits the group's record, with one protocol and the assignment of each member. A JoinGroup
    /// gets GROUP_MAX_SIZE_REACHED, and a SyncGroup UNKNOWN_SERVER_ERROR as in Kafka.
    pub max_record: ByteSize,
}

impl Default for ClassicConfig {
    fn default() -> Self {
        Self {
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_secs(30 * 60),
            initial_rebalance_delay: Duration::from_secs(3),
            max_members: i32::MAX as usize,
            max_metadata: ByteSize::mib(64),
            max_record: ByteSize::mib(32),
        }
    }
}

impl ClassicConfig {
    pub(in crate::group) fn check_session_timeout(
        &self,
        given: Duration,
    ) -> Result<(), ClassicError> {
        let (min, max) = (self.min_session_timeout, self.max_session_timeout);
        match (min..=max).contains(&given) {
            true => Ok(()),
            false => Err(ClassicError::SessionTimeout { given, min, max }),
        }
    }
}
