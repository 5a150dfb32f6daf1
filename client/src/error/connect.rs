//! Building a client.

use std::time::Duration;

use corelog_protocol::nearest_name;
use thiserror::Error;

use super::{RequestError, TransactionError};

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
}

/// A question after the setting that was meant, if there is one like it.
fn meant(name: &str, known: &str) -> String {
    let nearest = nearest_name(name, known.split(", "));
    nearest.map_or_else(String::new, |nearest| {
        format!("; did you mean `{nearest}`?")
    })
}

impl ConfigError {
    /// Never: settings do not mend themselves.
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
    /// No bootstrap server gave an answer in time, or one refused this client for good.
    #[error("no broker of {servers} {}: {last}", outcome(.last, .waited))]
    Unreachable {
        /// `bootstrap.servers`.
        servers: String,
        /// How long they were tried.
        waited: Duration,
        /// What the last attempt met.
        last: RequestError,
    },
    /// The producer could not take its `transactional.id` over.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
}

fn outcome(last: &RequestError, waited: &Duration) -> String {
    match last.is_retriable() {
        true => format!("answered within {} ms", waited.as_millis()),
        false => "can be used".to_owned(),
    }
}

impl ConnectError {
    /// True if no server could be reached, false if a setting is wrong or a server refuses this client for good.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Config(_) => false,
            Self::Unreachable { last, .. } => last.is_retriable(),
            Self::Transaction(error) => error.is_retriable(),
        }
    }
}
