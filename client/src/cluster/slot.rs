//! A slot for one connection, which is opened and reopened on demand.

use corelog_protocol::BrokerId;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::debug;

use crate::backoff::Backoff;
use crate::config::{BackoffSettings, ConnectionSettings};
use crate::connection::{Connection, Dial, dial, first_success};
use crate::error::ConnectionError;
use crate::stalls::StallReporter;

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

    /// The most recent connection, which may be closed.
    pub(super) async fn current(&self) -> Option<Connection> {
        self.state.lock().await.connection.clone()
    }

    /// Returns the open connection, or connects to the first of `dials` that responds. Backs off
    /// after a failure.
    pub(super) async fn get(
        &self,
        dials: &[Dial],
        settings: &ConnectionSettings,
        stalls: &StallReporter,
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
                stalls.reached(addresses(), connection.address());
                state.connection = Some(connection.clone());
                state.backoff.reset();
                state.not_before = None;
                return Ok(connection);
            }
            Err(last) => last,
        };
        let wait = state.backoff.next_wait();
        state.not_before = Some(Instant::now() + wait);
        // A fatal error during bootstrap is returned to the application, so it needs no warning.
        if last.is_retriable() || dials.iter().any(|dial| dial.cluster_id.is_some()) {
            stalls.unreachable(addresses(), &last);
        }
        Err(last)
    }

    /// Replaces a connection to broker `left` with one to any of `others`. Keeps the current
    /// connection if none responds.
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
        // Dial without the lock: `left` may only be slow while the others are down.
        let connection = dial_any(others, settings).await?;
        self.state.lock().await.connection = Some(connection.clone());
        Ok(connection)
    }
}

/// Connects to the first of `dials` that responds.
async fn dial_any(
    dials: &[Dial],
    settings: &ConnectionSettings,
) -> Result<Connection, ConnectionError> {
    let attempts = dials.iter().map(|it| dial_one(it, settings)).collect();
    first_success(attempts).await.map_err(|errors| {
        let last = errors.into_iter().max_by_key(precedence);
        last.expect("there is always somebody to dial")
    })
}

async fn dial_one(to: &Dial, settings: &ConnectionSettings) -> Result<Connection, ConnectionError> {
    let address = &to.address;
    let dialled = dial(to, settings).await;
    let (connection, hello) =
        dialled.inspect_err(|error| debug!(address, %error, "not connected"))?;
    debug!(address, broker = %hello.broker_id, shard = %hello.shard, "connected");
    Ok(connection)
}

/// One wrong address must not prevent retrying the others. But all brokers know the same users, so
/// one that is down must not hide a wrong password.
fn precedence(error: &ConnectionError) -> u8 {
    match error {
        ConnectionError::Authentication { .. } => 2,
        _ => error.is_retriable().into(),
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

    /// Scenario: `bootstrap.servers=a:9190,b:9092`, where `a` is restarting and `b` has the wrong
    /// port. The client must keep retrying `a`, whichever address fails last.
    #[tokio::test]
    async fn an_address_that_is_gone_for_a_moment_outweighs_one_that_is_wrong_for_good() {
        let wrong = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // Bound, but not listening.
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
                // Closing with unread bytes would reset the connection and discard the response.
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
            let error = slot.get(&dials, &settings, &StallReporter::default()).await;
            let error = error.err().unwrap();
            assert_eq!(error.is_retriable(), is_retriable, "{dials:?}: {error}");
        }
        serving.abort();
    }
}
