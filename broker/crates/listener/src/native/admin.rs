//! A native request and its response, as the listener exchanges them with its [`Admin`](crate::Admin).

use std::rc::Rc;

use bytes::BytesMut;
use corelog_protocol::native::{ApiKey, EncodeMessage, Encoder, FrameError, FrameKind, Message};
use corelog_runtime::Instant;
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::request::reject;
use crate::{Access, LocalAddress};

pub struct AdminRequest<'a> {
    pub api: ApiKey,
    pub connection: Rc<dyn AdminConnection>,
    /// Where its timeout starts.
    pub arrived_at: Instant,
    pub(super) metadata: &'a [u8],
}

impl AdminRequest<'_> {
    /// # Errors
    /// The request's table is malformed.
    pub fn decode<M: Message>(&self) -> Result<M, ApiError> {
        M::decode(self.metadata).map_err(reject)
    }
}

/// What a handler sees of the request's connection.
pub trait AdminConnection {
    fn access(&self) -> &Access;

    fn local_address(&self) -> &LocalAddress;

    /// Whether the connection uses TLS or comes from the broker's machine.
    fn is_confidential(&self) -> bool;
}

impl AdminConnection for Connection {
    fn access(&self) -> &Access {
        &self.access
    }

    fn local_address(&self) -> &LocalAddress {
        &self.local_address
    }

    fn is_confidential(&self) -> bool {
        self.authenticator.identity().is_confidential
    }
}

/// The state of a request when its handler returns.
pub enum Handling {
    Done(Box<dyn AdminResponse>),
    /// An error fails the request as a whole.
    InProgress(LocalBoxFuture<'static, Result<Box<dyn AdminResponse>, ApiError>>),
}

/// The response of any admin API.
pub trait AdminResponse {
    /// # Errors
    /// The response is above the limits of a frame; `out` is then unchanged.
    fn append_frame(
        &self,
        correlation_id: u32,
        encoder: &mut Encoder,
        out: &mut BytesMut,
    ) -> Result<(), FrameError>;
}

impl<M: EncodeMessage> AdminResponse for M {
    fn append_frame(
        &self,
        correlation_id: u32,
        encoder: &mut Encoder,
        out: &mut BytesMut,
    ) -> Result<(), FrameError> {
        encoder.frame(FrameKind::Response, correlation_id, self, 0, out)
    }
}
