//! What an operator asks of the quorum, and is told of it.

use std::time::Duration;

use corelog_config::ListenAddress;
use corelog_protocol::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use crate::DirectoryId;

/// The quorum as the controller sees it; where there is none, as the node that was asked does.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ClusterView {
    /// Whose view this is.
    pub seen_by: BrokerId,
    pub term: u64,
    pub controller: Option<BrokerId>,
    /// Entries of the metadata log that are committed.
    pub committed: u64,
    /// In the order of their broker ids.
    pub members: Vec<MemberView>,
}

/// A node that holds the metadata log: a broker, or a dedicated controller, which has no registration.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MemberView {
    pub broker: BrokerId,
    pub directory: DirectoryId,
    pub is_voter: bool,
    /// Where the other nodes reach it.
    pub address: Option<ListenAddress>,
    /// Entries of the log that it holds, where that is known.
    pub holds: Option<u64>,
    /// Since it was heard; `None` if it never was.
    pub silent_for: Option<Duration>,
    /// The version of the program that it runs, if it was heard.
    pub version: Option<String>,
    /// Why it does not vouch for its shards, in its own words.
    pub trouble: Option<String>,
}

/// A member is to vote, or no longer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct VoterChange {
    pub broker: BrokerId,
    /// Where it is given, the member's must be this one.
    pub directory: Option<DirectoryId>,
    pub votes: bool,
}

/// Why a command was not carried out, whatever it was.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum ControllerError {
    /// The command may or may not be found carried out after the next start.
    #[error("the metadata could not be written: {message}")]
    Storage { message: String },
    #[error("the broker is stopping")]
    Stopping,
    /// Nothing was changed.
    #[error(
        "the cluster has no controller, for which most of its voters must run and reach each other: \
         `corelog cluster describe` shows who is missing"
    )]
    NoController,
    #[error(
        "the controller did not answer in time, and the change may still take effect: look before you \
         try again"
    )]
    Unanswered,
    #[error("{message}")]
    Refused { code: ErrorCode, message: String },
}

impl ControllerError {
    pub fn refused(code: ErrorCode, message: String) -> Self {
        Self::Refused { code, message }
    }

    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Storage { .. } => ErrorCode::KafkaStorageError,
            Self::Stopping | Self::NoController => ErrorCode::NotController,
            Self::Unanswered => ErrorCode::RequestTimedOut,
            Self::Refused { code, .. } => *code,
        }
    }
}
