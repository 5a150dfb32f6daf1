//! A call, as its two ends see it.

use bytes::Bytes;
use corelog_config::ListenAddress;
use corelog_protocol::native::ErrorResponse;
use corelog_protocol::{ErrorCode, ShardId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wire::MAX_BODY_BYTES;

/// What one node asks of another. Both bodies travel with the names of their fields, so that a later version can
/// add one that has a default.
pub trait Call: Serialize + DeserializeOwned {
    /// 1 to 19 are the quorum's, 20 to 39 the controller's, 40 to 59 the shards'.
    const KIND: u16;
    type Answer: Serialize + DeserializeOwned;
}

/// The kind of the call that asks who is there: the only one for a caller that has not named the node it means.
/// Such a greeting is good at any node, so whoever was dialled may have passed it on.
pub const IDENTIFY: u16 = 20;

/// The thread of a node that a connection leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Seat {
    Metadata,
    Shard(ShardId),
}

impl Seat {
    pub(super) fn shard(self) -> Option<ShardId> {
        match self {
            Self::Metadata => None,
            Self::Shard(shard) => Some(shard),
        }
    }
}

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The machine is there, and no process on it has the port.
    #[error("connection refused")]
    Refused(ListenAddress),
    #[error("{0}")]
    NotSent(String),
    /// One side did not accept the other, or the call. Trying again helps only when somebody has changed something.
    #[error("{0}")]
    TurnedAway(String),
    /// The call was sent; then the connection ended, or what came back is no answer.
    #[error("the answer was lost: {0}")]
    Closed(String),
    #[error("no answer came in time")]
    TimedOut,
}

impl LinkError {
    /// Whether the call may have been carried out, or may be yet.
    pub fn may_have_arrived(&self) -> bool {
        matches!(self, Self::Closed(_) | Self::TimedOut)
    }
}

/// A call that has arrived.
#[derive(Debug)]
pub struct Request {
    pub kind: u16,
    pub(super) body: Bytes,
}

/// What goes back for a [`Request`].
#[derive(Debug)]
pub struct Reply(pub(super) Result<Vec<u8>, ErrorResponse>);

/// The one code of an error frame that says that the call was carried out.
pub(super) const ANSWER_LOST: ErrorCode = ErrorCode::UnknownServerError;

impl Request {
    /// Reads the call, which is of the kind `C`, and has it carried out.
    pub async fn answer<C: Call>(self, carry_out: impl AsyncFnOnce(C) -> C::Answer) -> Reply {
        assert_eq!(self.kind, C::KIND, "a request is read by its kind");
        let Self { kind, body } = self;
        let call = decode(&body);
        drop(body);
        match call {
            Ok(call) => match encode(&carry_out(call).await) {
                Ok(answer) => Reply(Ok(answer)),
                Err(why) => Reply::error(ANSWER_LOST, why),
            },
            Err(why) => Reply::error(
                ErrorCode::InvalidRequest,
                format!("a call of kind {kind} cannot be read ({why}): {SAME_VERSION}"),
            ),
        }
    }

    /// For a node that cannot answer yet.
    pub fn too_early(self, why: &str) -> Reply {
        Reply::error(ErrorCode::BrokerNotAvailable, why.to_owned())
    }

    /// For a kind that this seat does not serve.
    pub fn unknown(self) -> Reply {
        let words = format!(
            "calls of kind {} are unknown here: {SAME_VERSION}",
            self.kind
        );
        Reply::error(ErrorCode::UnsupportedVersion, words)
    }
}

pub(super) const SAME_VERSION: &str = "run the same version of Corelog on all nodes";

impl Reply {
    pub(super) fn error(code: ErrorCode, message: String) -> Self {
        Self(Err(ErrorResponse { code, message }))
    }
}

pub(super) fn encode(body: &impl Serialize) -> Result<Vec<u8>, String> {
    let bytes = rmp_serde::to_vec_named(body).map_err(|error| error.to_string())?;
    match bytes.len() {
        length if length > MAX_BODY_BYTES => Err(format!(
            "it takes {length} bytes, and nodes send each other at most {MAX_BODY_BYTES} at once"
        )),
        _ => Ok(bytes),
    }
}

pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, rmp_serde::decode::Error> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(body);
    // Fields that are skipped may nest as they like, on this thread's stack.
    reader.set_max_depth(64);
    T::deserialize(&mut reader)
}
