//! Why a call of the test driver fails.

use corelog_client::ConfigError;

use crate::{BoxError, TaskError};

/// An error of the [`TestDriver`](crate::TestDriver).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TestDriverError {
    /// The application would have ended. Until a restart, the driver processes nothing more.
    #[error(transparent)]
    Task(#[from] TaskError),
    /// A setting is unknown or invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The topology has no such topic, or a record does not fit the test's types.
    #[error("topic {topic}: {cause}")]
    #[non_exhaustive]
    Topic {
        /// The topic that the test named.
        topic: String,
        /// What is wrong.
        cause: BoxError,
    },
    /// The topology has no such store, or it has other types or is of another kind.
    #[error("store {store}: {cause}")]
    #[non_exhaustive]
    Store {
        /// The store that the test named.
        store: String,
        /// What is wrong.
        cause: BoxError,
    },
}

impl TestDriverError {
    pub(super) fn topic(topic: &str, cause: impl Into<BoxError>) -> Self {
        Self::Topic {
            topic: topic.to_owned(),
            cause: cause.into(),
        }
    }

    pub(super) fn store(store: &str, cause: impl Into<BoxError>) -> Self {
        Self::Store {
            store: store.to_owned(),
            cause: cause.into(),
        }
    }
}
