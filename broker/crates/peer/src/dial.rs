//! Connects to a node's endpoint and performs the handshake.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_config::ListenAddress;
use corelog_protocol::BrokerId;
use corelog_runtime::{Connection, WriteHalf};

use super::addresses::resolve;
use super::call::{Endpoint, LinkError};
use super::handshake::{HANDSHAKE_TIMEOUT, Handshake, HandshakeError};
use super::node::Node;
use super::wire::{self, Reader};

/// Long enough for one SYN retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The target of an outgoing connection.
pub(super) struct Dialer {
    pub(super) node: Rc<Node>,
    /// `None` accepts any node.
    pub(super) to: Option<BrokerId>,
    pub(super) endpoint: Endpoint,
    /// Tried in order. Never empty.
    pub(super) addresses: Vec<ListenAddress>,
}

impl Dialer {
    /// If all addresses fail, prefers the first error other than "connection refused".
    pub(super) async fn dial(&self) -> Result<(Reader, WriteHalf), LinkError> {
        assert!(!self.addresses.is_empty(), "the target has an address");
        let mut failures = Vec::new();
        for address in &self.addresses {
            let found = resolve(address).await.unwrap_or_else(|error| {
                failures.push(LinkError::NotSent(format!(
                    "cannot look up `{}`: {error}",
                    address.host()
                )));
                Vec::new()
            });
            for found in found {
                match self.dial_at(address, found).await {
                    Ok(halves) => return Ok(halves),
                    Err(error) => failures.push(error),
                }
            }
        }
        let informative = failures
            .into_iter()
            .find(|it| !matches!(it, LinkError::Refused(_)));
        Err(informative.unwrap_or_else(|| LinkError::Refused(self.addresses[0].clone())))
    }

    async fn dial_at(
        &self,
        address: &ListenAddress,
        found: SocketAddr,
    ) -> Result<(Reader, WriteHalf), LinkError> {
        let socket = match corelog_runtime::timeout(CONNECT_TIMEOUT, Connection::connect(found))
            .await
        {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                return Err(LinkError::Refused(address.clone()));
            }
            Ok(Err(error)) => return Err(LinkError::NotSent(format!("cannot connect: {error}"))),
            Err(_) => {
                return Err(LinkError::NotSent(format!(
                    "no connection within {CONNECT_TIMEOUT:?}"
                )));
            }
        };
        let (mut reader, mut writer) = wire::split(socket, BytesMut::new());
        let handshake = Handshake {
            node: &self.node,
            reader: &mut reader,
            writer: &mut writer,
        };
        match corelog_runtime::timeout(
            HANDSHAKE_TIMEOUT,
            handshake.initiate(self.to, self.endpoint),
        )
        .await
        {
            Ok(Ok(())) => Ok((reader, writer)),
            Ok(Err(HandshakeError::Rejected(why))) => {
                self.node
                    .warn(format!("no link to {address}: {}", why.message));
                Err(LinkError::Rejected(why.message))
            }
            Ok(Err(HandshakeError::ConnectionError(broken))) => Err(LinkError::NotSent(format!(
                "handshake failed, perhaps because this is not the port of `listen` or `peer.listen`: {broken}"
            ))),
            Err(_) => Err(LinkError::NotSent(format!(
                "no handshake within {HANDSHAKE_TIMEOUT:?}"
            ))),
        }
    }
}
