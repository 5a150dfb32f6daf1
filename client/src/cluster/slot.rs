//! The place of one connection: opened when first asked for, and again after it ended.

use std::time::Duration;

use corelog_protocol::BrokerId;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::debug;

use crate::backoff::Backoff;
use crate::config::{BackoffSettings, ConnectionSettings};
use crate::connection::{Connection, Dial, dial};
use crate::error::ConnectionError;
use crate::troubles::Troubles;

/// How long an address has for itself before the next one is dialled too: a silent broker holds nobody up for longer.
const HEAD_START: Duration = Duration::from_millis(250);

pub(super) struct ConnectionSlot {
    state: Mutex<State>,
}

struct State {
    connection: Option<Connection>,
    backoff: Backoff,
    not_before: Option<Instant>,
}

impl ConnectionSlot {
    pub(super) fn new(backoff: BackoffSettings) -> Self {
        Self {
            state: Mutex::new(State {
                connection: None,
                backoff: Backoff::new(backoff),
                not_before: None,
            }),
        }
    }

    /// The connection opened last, whether it still is.
    pub(super) async fn current(&self) -> Option<Connection> {
        self.state.lock().await.connection.clone()
    }

    /// The open connection, or a new one to the first of `dials` that answers. After a failure the next attempt waits.
    pub(super) async fn get(
        &self,
        dials: &[Dial],
        settings: &ConnectionSettings,
        troubles: &Troubles,
    ) -> Result<Connection, ConnectionError> {
        let mut state = self.state.lock().await;
        if let Some(connection) = &state.connection {
            if connection.is_open() {
                return Ok(connection.clone());
            }
            state.connection = None;
        }
        if let Some(not_before) = state.not_before {
            tokio::time::sleep_until(not_before).await;
        }
        let addresses = || dials.iter().map(|dial| dial.address.as_str());
        let last = match dial_any(dials, settings).await {
            Ok(connection) => {
                troubles.reached(addresses(), connection.address());
                state.connection = Some(connection.clone());
                state.backoff.reset();
                state.not_before = None;
                return Ok(connection);
            }
            Err(last) => last,
        };
        let wait = state.backoff.next_wait();
        state.not_before = Some(Instant::now() + wait);
        // Before a cluster was found, such an error ends the client, which tells it.
        if last.is_retriable() || dials.iter().any(|dial| dial.cluster_id.is_some()) {
            troubles.unreachable(addresses(), &last);
        }
        Err(last)
    }

    /// A connection to another broker than `left`, which takes the place of one to that. Where none of `others` answers,
    /// all stays as it is.
    pub(super) async fn leave(
        &self,
        left: BrokerId,
        others: &[Dial],
        settings: &ConnectionSettings,
    ) -> Result<Connection, ConnectionError> {
        let is_another = |it: &Connection| it.is_open() && it.broker() != left;
        if let Some(connection) = self.current().await.filter(is_another) {
            return Ok(connection);
        }
        // Without the lock: the broker that is left may only be slow, and the others gone.
        let connection = dial_any(others, settings).await?;
        self.state.lock().await.connection = Some(connection.clone());
        Ok(connection)
    }
}

/// A connection to the first of `dials` that answers. Each begins when one before it has failed, or has had its head start.
async fn dial_any(
    dials: &[Dial],
    settings: &ConnectionSettings,
) -> Result<Connection, ConnectionError> {
    let mut waiting = dials.iter();
    let mut under_way = FuturesUnordered::new();
    let mut last: Option<ConnectionError> = None;
    loop {
        if let Some(next) = waiting.next() {
            under_way.push(async move { (next, dial(next, settings).await) });
        }
        let ended = tokio::select! {
            ended = under_way.next() => ended,
            () = tokio::time::sleep(HEAD_START), if waiting.len() > 0 => continue,
        };
        match ended {
            Some((Dial { address, .. }, Ok((connection, hello)))) => {
                debug!(address, broker = %hello.broker_id, shard = %hello.shard, "connected");
                return Ok(connection);
            }
            Some((Dial { address, .. }, Err(error))) => {
                debug!(address, %error, "not connected");
                // One that is gone for a moment is worth another attempt, whoever else is the wrong one.
                if error.is_retriable() || !last.as_ref().is_some_and(|it| it.is_retriable()) {
                    last = Some(error);
                }
            }
            None => return Err(last.expect("there is always somebody to dial")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::net::SocketAddr;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::config::{AdminSettings, ClientConfig};

    /// The story: `a:9190,b:9092`, where `a` restarts and `b` is the wrong port. Whoever starts meanwhile waits for `a`,
    /// whichever of them is asked last.
    #[tokio::test]
    async fn an_address_that_is_gone_for_a_moment_outweighs_one_that_is_wrong_for_good() {
        let wrong = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // Its port is taken, and nobody listens there.
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let to = |address: std::io::Result<SocketAddr>| Dial {
            address: address.unwrap().to_string(),
            cluster_id: None,
            broker: None,
            shard: None,
        };
        let (wrong_peer, gone) = (to(wrong.local_addr()), to(closed.local_addr()));
        let serving = tokio::spawn(async move {
            loop {
                let (mut socket, _) = wrong.accept().await.unwrap();
                let no_broker = b"HTTP/1.1 400 Bad Request\r\n\r\n";
                socket.write_all(no_broker).await.unwrap();
                // A socket that is closed with unread bytes takes the answer with it.
                let _ = socket.read_to_end(&mut Vec::new()).await;
            }
        });
        let config = ClientConfig::new().set("bootstrap.servers", "127.0.0.1:9190");
        let settings = AdminSettings::read(&config).unwrap().connection;
        for (dials, is_retriable) in [
            (vec![wrong_peer.clone(), gone.clone()], true),
            (vec![gone, wrong_peer.clone()], true),
            (vec![wrong_peer], false),
        ] {
            let slot = ConnectionSlot::new(settings.reconnect_backoff);
            let error = slot.get(&dials, &settings, &Troubles::default()).await;
            let error = error.err().unwrap();
            assert_eq!(error.is_retriable(), is_retriable, "{dials:?}: {error}");
        }
        serving.abort();
    }
}
