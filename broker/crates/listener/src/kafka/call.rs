//! One request of a connection, from its bytes to its answer.

use std::rc::Rc;

use bytes::Bytes;
use corelog_metadata::MetadataImage;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::{
    KafkaApi, KafkaMessage, RequestHeader, Writer, encode_response_header,
};
use corelog_replica::partition::FetchedData;

use super::connection::Connection;
use super::nodes::NodeMap;
use super::server::Server;
use crate::close::Close;
use crate::flow::ReadUnderWay;
use crate::receive_budget::ReceiveCharge;

/// A thousand members that wait for their group may hold so much each.
const UNCOUNTED_COPY: usize = 64 << 10;

/// What a handler gets.
pub(super) struct Call {
    pub(super) connection: Rc<Connection>,
    pub(super) api: KafkaApi,
    pub(super) version: i16,
    /// What the client calls itself; empty if it does not.
    pub(super) client_id: String,
    correlation_id: i32,
    /// What stands behind the header.
    pub(super) body: Bytes,
    /// Given back with the body.
    charge: Option<ReceiveCharge>,
}

/// How a request ends.
pub(super) enum Answer {
    Reply(Reply),
    /// The request has no reply: a produce with acks=0.
    Nothing,
    Close(Close),
    /// A reply behind which the connection ends.
    Last(Reply, Box<Close>),
}

/// A response, ready to be sent.
pub(super) struct Reply {
    /// The response's pieces, between which stand the records.
    pub(super) pieces: Vec<Bytes>,
    pub(super) records: Vec<FetchedData>,
}

impl Call {
    /// Reads a request's header.
    ///
    /// # Errors
    /// Nobody can answer it. Kafka closes the connection then, and so does this.
    pub(super) fn new(connection: &Rc<Connection>, request: Bytes) -> Result<Self, Close> {
        let (header, body) = RequestHeader::decode(&request).map_err(Close::BadRequestHeader)?;
        let Some(api) = KafkaApi::from_key(header.api_key) else {
            return Err(Close::UnknownApi {
                key: header.api_key,
                version: header.api_version,
            });
        };
        let is_spoken = api.versions().contains(&header.api_version);
        // Whoever asks for the versions cannot know those of the question: it gets an answer that it can read.
        if !is_spoken && api != KafkaApi::ApiVersions {
            return Err(Close::ApiVersion {
                api,
                version: header.api_version,
            });
        }
        Ok(Self {
            connection: Rc::clone(connection),
            api,
            version: header.api_version,
            client_id: header.client_id.unwrap_or_default().to_owned(),
            correlation_id: header.correlation_id,
            body: request.slice_ref(body),
            charge: None,
        })
    }

    pub(super) fn charge(&mut self, charge: ReceiveCharge) {
        self.charge = Some(charge);
    }

    /// Gives back the request's bytes, for handlers that wait long and have taken from them what they need.
    pub(super) fn release_body(&mut self) {
        self.body = Bytes::new();
        self.charge = None;
    }

    /// As [`Call::release_body`], where somebody holds a copy of it: a large one is still counted.
    pub(super) fn release_copied_body(&mut self) {
        let is_small = self.body.len() <= UNCOUNTED_COPY;
        self.body = Bytes::new();
        if is_small {
            self.charge = None;
        }
    }

    pub(super) fn server(&self) -> &Rc<Server> {
        &self.connection.server
    }

    /// The brokers of an image, as this client is told of them.
    pub(super) fn nodes<'a>(&'a self, image: &'a MetadataImage) -> NodeMap<'a> {
        let own = &self.server().shared.nodes;
        own.among(image, &self.connection.reached_by)
    }

    /// Held by what may wait for long and changes nothing: a broker that stops does not wait for it.
    pub(super) fn read_under_way(&self) -> ReadUnderWay {
        self.connection.flow.read_under_way()
    }

    /// Reads the request.
    ///
    /// # Errors
    /// It is damaged.
    pub(super) fn decode<'a, M: KafkaMessage<'a>>(&'a self) -> Result<M, Close> {
        M::decode(&self.body, self.version).map_err(|error| Close::BadRequest {
            api: self.api,
            version: self.version,
            error,
        })
    }

    /// Makes the answer.
    pub(super) fn reply<'a>(&self, response: &impl KafkaMessage<'a>) -> Answer {
        self.reply_with(response, Vec::new())
    }

    /// Makes an answer that holds records, in the order in which the response says that there are some.
    pub(super) fn reply_with<'a>(
        &self,
        response: &impl KafkaMessage<'a>,
        records: Vec<FetchedData>,
    ) -> Answer {
        self.reply_in(self.version, response, records)
    }

    /// As [`Call::reply_with`], in another version than the request's.
    pub(super) fn reply_in<'a>(
        &self,
        version: i16,
        response: &impl KafkaMessage<'a>,
        records: Vec<FetchedData>,
    ) -> Answer {
        let mut writer = Writer::frame();
        encode_response_header(&mut writer, self.api, version, self.correlation_id);
        let written = response
            .encode(&mut writer, version)
            .and_then(|()| writer.finish_frame());
        match written {
            Ok(pieces) => Answer::Reply(Reply { pieces, records }),
            Err(error) => Answer::Close(Close::Unanswerable {
                api: self.api,
                error,
            }),
        }
    }

    /// Counts an error of an answer, and makes a number of it.
    pub(super) fn code(&self, error: ErrorCode) -> i16 {
        self.server().note_error(error);
        error.code()
    }
}
