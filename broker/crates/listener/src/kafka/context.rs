//! Decoding of one Kafka request and encoding of its response.

use std::rc::Rc;

use bytes::Bytes;
use corelog_config::BrokerConfig;
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::{
    KafkaApi, KafkaMessage, ReadError, RequestHeader, WriteError, Writer, encode_response_header,
};
use corelog_protocol::{ErrorCode, ShardId};
use corelog_shard::Router;

use super::connection::Connection;
use super::fetch_reply::FetchReply;
use super::nodes::NodeMap;
use super::produce::PendingProduce;
use super::server::Server;
use super::share::ShareReply;
use crate::access::Access;
use crate::close::CloseReason;
use crate::flow::ReadInFlight;
use crate::receive_budget::ReceiveCharge;
use crate::{ListenerOptions, LocalAddress};

/// A request that waits with a copy of its body may hold this much outside the receive budget.
const UNCOUNTED_COPY: usize = 64 << 10;

/// A request and its connection, as passed to a handler.
pub struct RequestContext {
    pub(super) connection: Rc<Connection>,
    pub api: KafkaApi,
    pub version: i16,
    /// Empty if the client sent none, and in a fetch, which has no use for a copy.
    pub(super) client_id: String,
    correlation_id: i32,
    /// Empty in a fetch, which is decoded in place.
    pub(super) body: Bytes,
    /// The body's share of the receive budget.
    charge: Option<ReceiveCharge>,
}

/// The result of handling a request.
pub enum Response {
    /// An encoded frame.
    Reply(Bytes),
    /// Its outcomes may be incomplete.
    Produce(Box<PendingProduce>),
    Fetch(Box<FetchReply>),
    Share(Box<ShareReply>),
    Close(Box<CloseReason>),
    /// Send the response, then close the connection.
    Last(Bytes, Box<CloseReason>),
}

impl Response {
    #[cold]
    pub(super) fn close(reason: CloseReason) -> Self {
        Self::Close(Box::new(reason))
    }
}

/// A request's header, with an API and a version that are served.
pub(super) struct RequestHead {
    pub(super) api: KafkaApi,
    pub(super) reply_to: ReplyTo,
}

/// What a response repeats of its request.
#[derive(Clone, Copy, Default)]
pub(super) struct ReplyTo {
    pub(super) version: i16,
    correlation_id: i32,
}

impl ReplyTo {
    /// Writes the response's header, and chooses the body's encoding.
    #[inline]
    pub(super) fn begin(self, writer: &mut Writer, api: KafkaApi) {
        encode_response_header(writer, api, self.version, self.correlation_id);
        writer.set_flexible(api.is_flexible(self.version));
    }
}

impl RequestHead {
    /// Returns the body too.
    ///
    /// # Errors
    /// The header is malformed, or the API or version is unsupported. As in Kafka, the connection
    /// is then closed.
    #[inline]
    pub(super) fn decode<'a>(
        connection: &Connection,
        request: &'a [u8],
    ) -> Result<(Self, &'a [u8]), CloseReason> {
        let known = connection.access.client_id();
        let (header, body) = RequestHeader::decode_expecting(request, &known)
            .map_err(CloseReason::BadRequestHeader)?;
        let client_id = header.client_id.unwrap_or_default();
        let new_id = (!std::ptr::eq(client_id, &*known)).then(|| client_id.to_owned());
        let header = RequestHeader {
            client_id: None,
            ..header
        };
        drop(known);
        if let Some(client_id) = new_id {
            connection.access.set_client_id(&client_id);
        }
        let Some(api) = KafkaApi::from_key(header.api_key) else {
            return Err(CloseReason::UnknownApi {
                key: header.api_key,
                version: header.api_version,
            });
        };
        let is_supported = api.versions().contains(&header.api_version);
        // A client cannot know the supported ApiVersions versions in advance, so it always gets a
        // response.
        if !is_supported && api != KafkaApi::ApiVersions {
            return Err(CloseReason::ApiVersion {
                api,
                version: header.api_version,
            });
        }
        let reply_to = ReplyTo {
            version: header.api_version,
            correlation_id: header.correlation_id,
        };
        Ok((Self { api, reply_to }, &request[body..]))
    }
}

impl RequestContext {
    /// The body is still empty.
    #[inline]
    pub(super) fn new(
        connection: &Rc<Connection>,
        head: &RequestHead,
        charge: ReceiveCharge,
    ) -> Self {
        Self {
            connection: Rc::clone(connection),
            api: head.api,
            version: head.reply_to.version,
            client_id: match head.api {
                KafkaApi::Fetch => String::new(),
                _ => connection.access.client_id().to_owned(),
            },
            correlation_id: head.reply_to.correlation_id,
            body: Bytes::new(),
            charge: Some(charge),
        }
    }

    pub(super) fn reply_to(&self) -> ReplyTo {
        ReplyTo {
            version: self.version,
            correlation_id: self.correlation_id,
        }
    }

    /// Frees the body. For handlers that wait for a long time after decoding it.
    pub(super) fn release_body(&mut self) {
        self.body = Bytes::new();
        self.charge = None;
    }

    /// Like [`RequestContext::release_body`], for handlers that keep a copy. A large body stays charged.
    pub(super) fn release_copied_body(&mut self) {
        let is_small = self.body.len() <= UNCOUNTED_COPY;
        self.body = Bytes::new();
        if is_small {
            self.charge = None;
        }
    }

    /// Hands over what the body is still charged.
    pub(super) fn take_charge(&mut self) -> Option<ReceiveCharge> {
        self.charge.take()
    }

    pub(super) fn server(&self) -> &Rc<Server> {
        &self.connection.server
    }

    pub fn access(&self) -> &Access {
        &self.connection.access
    }

    pub fn router(&self) -> &Router {
        &self.server().router
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.server().config
    }

    pub fn options(&self) -> &ListenerOptions {
        &self.server().options
    }

    pub fn local_address(&self) -> &LocalAddress {
        &self.connection.local_address
    }

    /// The id of the node that a shard of this broker belongs to.
    pub fn node_of(&self, shard: ShardId) -> i32 {
        self.server().shared.nodes.of(shard)
    }

    /// Maps the image's brokers to the nodes advertised to this client.
    pub fn nodes<'a>(&'a self, image: &'a MetadataImage) -> NodeMap<'a> {
        self.connection.nodes(image)
    }

    /// Marks the request as a long wait that shutdown may abandon.
    pub(super) fn read_in_flight(&self) -> ReadInFlight {
        self.connection.flow.read_in_flight()
    }

    /// Decodes the request body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode<'a, M: KafkaMessage<'a>>(&'a self) -> Result<M, CloseReason> {
        M::decode(&self.body, self.version).map_err(|error| self.bad_request(error))
    }

    pub(super) fn bad_request(&self, error: ReadError) -> CloseReason {
        CloseReason::BadRequest {
            api: self.api,
            version: self.version,
            error,
        }
    }

    /// Encodes the response.
    pub fn reply<'a>(&self, response: &impl KafkaMessage<'a>) -> Response {
        self.reply_in(self.version, response)
    }

    /// Encodes the response to a lookup, which on an outdated broker may end the connection.
    pub fn reply_to_lookup<'a>(
        &self,
        response: &impl KafkaMessage<'a>,
        is_withheld: bool,
    ) -> Response {
        self.finish_lookup(self.reply(response), is_withheld)
    }

    fn finish_lookup(&self, response: Response, is_withheld: bool) -> Response {
        let is_outdated = self.server().router.is_outdated();
        let lookups = &self.connection.outdated_lookups;
        match response {
            Response::Reply(reply) if lookups.is_last(is_outdated, is_withheld) => {
                Response::Last(reply, Box::new(CloseReason::OutdatedMetadata))
            }
            response => response,
        }
    }

    /// Replaces an `error` that denies a topic without proof by `redirect`.
    pub fn unless_unproven(&self, error: ErrorCode, redirect: ErrorCode) -> ErrorCode {
        match self.server().router.is_unproven_absence(error) {
            true => redirect,
            false => error,
        }
    }

    /// As [`RequestContext::reply`], in another version than the request's.
    pub(super) fn reply_in<'a>(&self, version: i16, response: &impl KafkaMessage<'a>) -> Response {
        let mut writer = self.begin_reply(version);
        let written = response.encode(&mut writer, version);
        self.finish_reply(written.map(|()| writer))
    }

    /// A frame with the response's header, for a handler that encodes the body itself.
    pub fn begin_reply(&self, version: i16) -> Writer {
        let mut writer = Writer::frame();
        encode_response_header(&mut writer, self.api, version, self.correlation_id);
        writer
    }

    /// Completes a frame of [`RequestContext::begin_reply`].
    pub fn finish_reply(&self, written: Result<Writer, WriteError>) -> Response {
        match written.and_then(Writer::finish_frame) {
            Ok(pieces) => {
                let [frame] = <[Bytes; 1]>::try_from(pieces).expect("only a fetch has gaps");
                Response::Reply(frame)
            }
            Err(error) => Response::close(CloseReason::UnencodableResponse {
                api: self.api,
                error,
            }),
        }
    }

    /// Counts the error in the metrics and returns its wire code.
    pub fn record_error(&self, error: ErrorCode) -> i16 {
        self.access().record_error(error);
        error.code()
    }
}
