//! The API's errors: an HTTP status and `{"error": …}`.

use std::fmt::Display;

use axum::body::to_bytes;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use corelog_client::{AdminError, ConsumeError, ErrorCode, RequestError};
use serde_json::json;

pub const JSON: &str = "application/json";
const MAX_REJECTION_BYTES: usize = 4096;

#[derive(Clone, Debug)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Display) -> Self {
        let message = message.to_string();
        Self { status, message }
    }

    pub fn bad_request(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn unavailable(message: impl Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Brokers do not list what a user may not describe, so the two cases look the same.
    pub fn not_listed(kind: &str, name: &str) -> Self {
        let message =
            format!("{kind} {name} does not exist, or this user lacks the right to describe it");
        Self::new(StatusCode::NOT_FOUND, message)
    }

    fn of_code(code: ErrorCode, message: impl Display) -> Self {
        let status = match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => StatusCode::FORBIDDEN,
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::GroupIdNotFound => StatusCode::NOT_FOUND,
            ErrorCode::InvalidTopicException | ErrorCode::InvalidGroupId => StatusCode::BAD_REQUEST,
            ErrorCode::UnsupportedVersion => {
                return Self::unavailable(format!("upgrade the broker to see this: {message}"));
            }
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, message)
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Topic { code, .. }
            | AdminError::Broker { code, .. }
            | AdminError::Group { code, .. }
            | AdminError::GroupOffset { code, .. }
            | AdminError::Partition { code, .. }
            | AdminError::Transaction { code, .. }
            | AdminError::Request(RequestError::Broker { code, .. }) => Self::of_code(code, error),
            _ => Self::unavailable(error),
        }
    }
}

impl From<ConsumeError> for ApiError {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::NoSuchPartition { .. } => Self::new(StatusCode::NOT_FOUND, error),
            ConsumeError::Broker { code, .. }
            | ConsumeError::Request(RequestError::Broker { code, .. }) => {
                Self::of_code(code, error)
            }
            _ => Self::unavailable(error),
        }
    }
}

/// For the code that the console shares with other commands.
impl From<anyhow::Error> for ApiError {
    fn from(error: anyhow::Error) -> Self {
        let admin = error.downcast::<AdminError>().map(Self::from);
        let known = admin.or_else(|it| it.downcast::<ConsumeError>().map(Self::from));
        known.unwrap_or_else(Self::bad_request)
    }
}

/// For the errors that a sample keeps.
impl From<&Self> for ApiError {
    fn from(error: &Self) -> Self {
        error.clone()
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let body = json!({ "error": self.message }).to_string();
        (self.status, [(CONTENT_TYPE, JSON)], body).into_response()
    }
}

/// Gives axum's own rejections, which are plain text or empty, the form of all other errors.
pub async fn as_json(response: Response) -> Response {
    let status = response.status();
    let content_type = response.headers().get(CONTENT_TYPE);
    if status.is_success() || content_type.is_some_and(|it| it == JSON) {
        return response;
    }
    let error = match to_bytes(response.into_body(), MAX_REJECTION_BYTES).await {
        Ok(text) if !text.is_empty() => ApiError::new(status, String::from_utf8_lossy(&text)),
        _ => ApiError::new(status, status),
    };
    error.into_response()
}
