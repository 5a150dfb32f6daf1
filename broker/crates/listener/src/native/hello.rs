//! The Hello handshake: identifies the client, checks the version and selects a shard.
//!
//! The accepting shard reads the Hello. If another shard is to serve the connection, the socket
//! migrates there with all bytes read so far. That shard parses the Hello again and responds.

use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_protocol::ShardId;
use corelog_protocol::native::messages::{
    HelloFromRack, HelloRequest, HelloResponse, HelloWithToken,
};
use corelog_protocol::native::{ApiKey, FrameKind, Message};
use corelog_types::ApiError;

use super::api_versions::MESSAGE_VERSION;
use super::authenticate;
use super::connection::Connection;
use super::framing::Frame;
use super::outbox::{Outgoing, Reply};
use super::request::reject;
use super::server::Server;
use crate::authentication::SaslReply;
use crate::close::CloseReason;
use crate::server::Origin;

/// The result of the handshake.
pub(super) enum Handshake {
    /// This shard serves the connection; unless it is closing, the response is queued.
    Here,
    MigrateConnection(ShardId),
}

/// Handles the first frame.
///
/// # Errors
/// The frame is not an acceptable Hello, and the connection must close.
pub(super) async fn handshake(
    connection: &Rc<Connection>,
    frame: &Frame,
    origin: Origin,
) -> Result<Handshake, CloseReason> {
    let header = &frame.header;
    if header.kind != FrameKind::Request {
        return Err(CloseReason::NotARequest(header.kind));
    }
    if header.api_key() != Some(ApiKey::Hello) {
        return Err(CloseReason::HelloExpected { api: header.api });
    }
    let server = &connection.server;
    let decoded = HelloFromRack::decode(&frame.metadata).map_err(reject);
    let HelloFromRack { hello, rack } = decoded.map_err(CloseReason::HelloRejected)?;
    let hello = check(server, hello).map_err(CloseReason::HelloRejected)?;
    let serving = match origin {
        Origin::MigratedConnection | Origin::Established(_) => server.router.shard_id(),
        Origin::Accepted => server.choose_shard(hello.shard),
    };
    if serving != server.router.shard_id() {
        return Ok(Handshake::MigrateConnection(serving));
    }
    connection.set_client_id(hello.client_id);
    let usage = &connection.access.usage;
    usage.set_software(&hello.client_software);
    connection.set_rack(rack.as_deref());
    let sasl = match hello.auth_mechanism.as_deref() {
        None => {
            connection.authenticator.admit_request()?;
            Some(SaslReply::default())
        }
        mechanism => authenticate::exchange(connection, mechanism, &hello.auth_token).await?,
    };
    let Some(sasl) = sasl else {
        return Ok(Handshake::Here);
    };
    let limits = server.options.frame_limits;
    let response = HelloResponse {
        version: MESSAGE_VERSION,
        features: 0,
        cluster_id: server.router.image().cluster_id.to_string(),
        broker_id: server.router.broker_id(),
        shard: serving,
        shards: server.router.shards(),
        max_frame_metadata: limits.max_metadata,
        max_frame_payload: limits.max_payload,
    };
    connection.outbox.push(Outgoing::new(
        (header.api, header.correlation_id),
        Reply::Hello(Box::new(HelloWithToken::new(
            response,
            sasl.token,
            sasl.session_lifetime_ms.into(),
        ))),
        None,
    ));
    Ok(Handshake::Here)
}

/// Rejects a client that expects another version, cluster or broker.
fn check(server: &Server, hello: HelloRequest) -> Result<HelloRequest, ApiError> {
    if !(hello.min_version..=hello.max_version).contains(&MESSAGE_VERSION) {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!(
                "this broker speaks version {MESSAGE_VERSION} of the messages, but the client \
                 speaks versions {} to {}",
                hello.min_version, hello.max_version
            ),
        ));
    }
    let image = server.router.image();
    if let Some(expected) = &hello.cluster_id
        && **expected != *image.cluster_id
    {
        return Err(ApiError::new(
            ErrorCode::InconsistentClusterId,
            format!(
                "this is cluster {}, not {expected}: check the client's bootstrap servers",
                image.cluster_id
            ),
        ));
    }
    let broker_id = server.router.broker_id();
    if let Some(expected) = hello.broker_id
        && expected != broker_id
    {
        return Err(ApiError::new(
            ErrorCode::RebootstrapRequired,
            format!("this is broker {broker_id}, not {expected}"),
        ));
    }
    Ok(hello)
}
