//! The request, response and error types of inter-broker RPCs.

use bytes::Bytes;
use corelog_config::ListenAddress;
use corelog_protocol::native::ErrorResponse;
use corelog_protocol::{ErrorCode, ShardId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decoder::{DecodeError, decode};
use super::wire::MAX_BODY_BYTES;

/// An RPC request. Requests and responses are MessagePack with field names, so a later version can
/// add a field that has a default.
pub trait Call: Serialize + DeserializeOwned {
    /// The RPC's type id: 1 to 19 for the quorum, 20 to 39 for the controller, 40 to 59 for shards.
    const KIND: u16;
    type Answer: Serialize + DeserializeOwned;
}

/// The kind of the `Identify` RPC, the only one allowed after a handshake that names no target
/// node. Such a handshake is valid at any node, so it may have been relayed.
pub const IDENTIFY: u16 = 20;

/// The thread of a node that serves a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Endpoint {
    Metadata,
    Shard(ShardId),
}

impl Endpoint {
    pub(super) fn shard(self) -> Option<ShardId> {
        match self {
            Self::Metadata => None,
            Self::Shard(shard) => Some(shard),
        }
    }
}

/// Why an RPC got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The host is reachable, but nothing listens on the port.
    #[error("connection refused")]
    Refused(ListenAddress),
    #[error("{0}")]
    NotSent(String),
    /// The handshake or the request was rejected. A retry fails too until the cause is fixed.
    #[error("{0}")]
    Rejected(String),
    /// The request was sent, but the connection closed or the response was invalid.
    #[error("the request may have taken effect, but the response was lost: {0}")]
    Closed(String),
    #[error("the request timed out")]
    TimedOut,
}

impl LinkError {
    /// Whether the request may have been executed, or still may be.
    pub fn may_have_arrived(&self) -> bool {
        matches!(self, Self::Closed(_) | Self::TimedOut)
    }

    /// Whether the node runs a version that does not know the request's kind.
    pub fn is_unknown_call(&self) -> bool {
        matches!(self, Self::Rejected(reason) if reason.contains(UNKNOWN_KIND))
    }
}

/// An incoming request, not yet decoded.
#[derive(Debug, Clone)]
pub struct Request {
    pub kind: u16,
    pub(super) body: Bytes,
}

/// The encoded response to a [`Request`].
#[derive(Debug)]
pub struct Reply(pub(super) Result<Vec<u8>, ErrorResponse>);

/// The only error code that means that the request was executed.
pub(super) const RESPONSE_LOST: ErrorCode = ErrorCode::UnknownServerError;

impl Request {
    /// Decodes the request as `C`, runs the handler, and encodes its response.
    pub async fn answer<C: Call>(self, handler: impl AsyncFnOnce(C) -> C::Answer) -> Reply {
        assert_eq!(self.kind, C::KIND, "a request is read by its kind");
        let Self { kind, body } = self;
        let call = decode(&body);
        drop(body);
        match call {
            Ok(call) => Reply::encoded(encode(&handler(call).await)),
            Err(why) => Reply::unreadable(kind, why),
        }
    }

    /// Decodes those of the request's fields that `T` has.
    pub fn peek<T: DeserializeOwned>(&self) -> Option<T> {
        decode(&self.body).ok()
    }

    /// Responds with BROKER_NOT_AVAILABLE.
    pub fn not_ready(self, why: &str) -> Reply {
        Reply::error(ErrorCode::BrokerNotAvailable, why.to_owned())
    }

    /// Responds with UNSUPPORTED_VERSION, for a kind that this endpoint does not serve.
    pub fn unknown(self) -> Reply {
        let reason = format!("calls of kind {} {UNKNOWN_KIND}: {SAME_VERSION}", self.kind);
        Reply::error(ErrorCode::UnsupportedVersion, reason)
    }
}

/// Callers recognize these words, which all versions send.
const UNKNOWN_KIND: &str = "are unknown here";
pub(super) const SAME_VERSION: &str = "run the same version of Corelog on all nodes";

impl Reply {
    pub(super) fn error(code: ErrorCode, message: String) -> Self {
        Self(Err(ErrorResponse { code, message }))
    }

    #[inline]
    fn encoded(response: Result<Vec<u8>, String>) -> Self {
        match response {
            Ok(response) => Self(Ok(response)),
            Err(why) => Self::error(RESPONSE_LOST, why),
        }
    }

    fn unreadable(kind: u16, why: DecodeError) -> Self {
        let reason = format!("a call of kind {kind} cannot be read ({why}): {SAME_VERSION}");
        Self::error(ErrorCode::InvalidRequest, reason)
    }
}

pub(super) fn encode(body: &impl Serialize) -> Result<Vec<u8>, String> {
    within_limit(rmp_serde::to_vec_named(body))
}

fn within_limit(encoded: Result<Vec<u8>, rmp_serde::encode::Error>) -> Result<Vec<u8>, String> {
    let bytes = encoded.map_err(|error| error.to_string())?;
    match bytes.len() {
        length if length > MAX_BODY_BYTES => Err(format!(
            "the message takes {length} bytes, and nodes send each other at most {MAX_BODY_BYTES} \
             at once"
        )),
        _ => Ok(bytes),
    }
}
