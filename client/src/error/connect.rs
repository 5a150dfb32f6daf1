//! Errors from building a client.

use std::path::PathBuf;
use std::time::Duration;

use corelog_protocol::nearest_name;
use thiserror::Error;

use super::{ConnectionError, RequestError, TransactionError};

/// A setting that a client cannot be built with.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The name is not a setting of this kind of client.
    #[error("`{name}` is no setting of the {role}; it knows: {known}{}", meant(.name, .known))]
    UnknownName {
        /// The name given.
        name: String,
        /// The kind of client.
        role: String,
        /// Every name that this kind of client has.
        known: String,
    },
    /// A setting without a default was not given.
    #[error("{name} is required")]
    MissingValue {
        /// The setting.
        name: &'static str,
    },
    /// The value cannot be read or is out of its range.
    #[error("{name} = {value:?}: expected {expected}")]
    InvalidValue {
        /// The setting.
        name: &'static str,
        /// The text given.
        value: String,
        /// The values that are allowed.
        expected: String,
    },
    /// A file of settings, certificates or keys cannot be used.
    #[error("{}: {reason}", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

/// Returns a "did you mean" suffix, if a known key is similar.
fn meant(name: &str, known: &str) -> String {
    let nearest = nearest_name(name, known.split(", "));
    nearest.map_or_else(String::new, |nearest| {
        format!("; did you mean `{nearest}`?")
    })
}

impl ConfigError {
    /// Always false.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        false
    }
}

/// A client that could not be built.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// A setting is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No bootstrap server responded in time, or one returned a fatal error.
    #[error("no broker of {servers} {}: {last}", outcome(.last, .waited))]
    Unreachable {
        /// `bootstrap.servers`.
        servers: String,
        /// How long they were tried.
        waited: Duration,
        /// The last attempt's error.
        last: RequestError,
    },
    /// The producer could not initialize transactions for its `transactional.id`.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

fn outcome(last: &RequestError, waited: &Duration) -> String {
    let has_responded = matches!(
        last,
        RequestError::Connection(ConnectionError::Refused { .. })
    );
    match last.is_retriable() {
        true if has_responded => format!("was ready within {} ms", waited.as_millis()),
        true => format!("responded within {} ms", waited.as_millis()),
        false => "can be used".to_owned(),
    }
}

impl ConnectError {
    /// True if no server was reachable; false for an invalid config or a fatal error from a server.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Config(_) => false,
            Self::Unreachable { last, .. } => last.is_retriable(),
            Self::Transaction(error) => error.is_retriable(),
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_starting_broker_is_reported_with_what_it_waits_for() {
        let refused = ConnectionError::Refused {
            address: "a:9190".to_owned(),
            code: ErrorCode::LeaderNotAvailable,
            message: "waiting for node 2".to_owned(),
        };
        let error = ConnectError::Unreachable {
            servers: "a:9190".to_owned(),
            waited: Duration::from_secs(5),
            last: refused.into(),
        };
        let text = error.to_string();
        assert!(text.starts_with("no broker of a:9190 was ready"), "{text}");
        assert!(text.ends_with("waiting for node 2"), "{text}");
    }
}
