//! One error type per operation. Each names the operation, its target and the cause. `is_retriable`
//! tells whether the same call may succeed later unchanged.

mod admin;
mod connect;
mod connection;
mod consume;
mod group;
mod produce;
mod transaction;

use std::fmt;

use corelog_protocol::ErrorCode;

pub use admin::AdminError;
pub use connect::{ConfigError, ConnectError};
pub use connection::{ConnectionError, RequestError};
pub use consume::ConsumeError;
pub use group::{GroupError, RunError};
pub use produce::ProduceError;
pub use transaction::{Remedy, TransactionError, TransformError};

/// Returns the broker's error message, or the code's default message if there is none.
pub(crate) fn message_or_default(code: ErrorCode, message: Option<impl fmt::Display>) -> String {
    match message {
        Some(message) => message.to_string(),
        None if is_authorization_failure(code) => {
            "the user lacks a right for this; `corelog acl add` grants it".to_owned()
        }
        None => code.message().to_owned(),
    }
}

fn is_authorization_failure(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
    )
}
