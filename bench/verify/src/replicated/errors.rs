//! Classifies consumer errors for the report, ignoring partition, broker and time.

use std::fmt::Display;

use corelog_client::{AdminError, ConsumeError, GroupError, RequestError};

pub(super) trait ReaderError: Display {
    /// Whether an application would continue after this error.
    fn passes(&self) -> bool;

    /// The category in the report.
    fn kind(&self) -> String;
}

/// The category of rare errors. Most are also faults, and are reported in full as such.
const OTHER: &str = "other";

impl ReaderError for ConsumeError {
    fn passes(&self) -> bool {
        self.is_retriable()
    }

    fn kind(&self) -> String {
        match self {
            Self::Timeout { action, .. } => format!("timed out {action}"),
            Self::Broker { code, .. } => code.to_string(),
            Self::Request(error) => kind_of_request(error),
            Self::OffsetOutOfRange { .. } => "offset out of range".to_owned(),
            Self::LogTruncated { .. } => "log truncated".to_owned(),
            _ => OTHER.to_owned(),
        }
    }
}

impl ReaderError for GroupError {
    fn passes(&self) -> bool {
        // Commits fail with these two after the partition was reassigned.
        self.is_retriable() || matches!(self, Self::NotOwned { .. } | Self::Fenced { .. })
    }

    fn kind(&self) -> String {
        match self {
            Self::NotOwned { .. } => "partition no longer owned".to_owned(),
            Self::Fenced { code, .. } => format!("member put out with {code}"),
            Self::Timeout { action, .. } => format!("timed out {action}"),
            Self::Refused { code, .. } | Self::Partition { code, .. } => code.to_string(),
            Self::Request(error) => kind_of_request(error),
            Self::Consume(error) => error.kind(),
            _ => OTHER.to_owned(),
        }
    }
}

impl ReaderError for AdminError {
    fn passes(&self) -> bool {
        self.is_retriable()
    }

    fn kind(&self) -> String {
        match self {
            Self::Timeout { action, .. } => format!("timed out {action}"),
            Self::Group { code, .. } | Self::GroupOffset { code, .. } => code.to_string(),
            Self::Request(error) => kind_of_request(error),
            _ => OTHER.to_owned(),
        }
    }
}

fn kind_of_request(error: &RequestError) -> String {
    match error {
        RequestError::Broker { code, .. } => code.to_string(),
        _ => "connection failed".to_owned(),
    }
}
