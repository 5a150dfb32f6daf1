//! Flips bits in replicated batches on their way, as a bad network card does. Other nodes reach a
//! broker through its relay, which passes all other bytes on unchanged.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;

use corelog_runtime::{Connection, Listener, ReadHalf, WriteHalf, spawn};
use futures_util::future::select;

use super::super::plan::{PORT, RELAY_PORT};
use super::super::random::once_in;

/// What the values of records are filled with.
const FILLER: [u8; 12] = [1; 12];

/// The caller must spawn it on the broker's machine, so that it ends with the broker.
pub(crate) async fn run(address: IpAddr, is_healed: Rc<Cell<bool>>) {
    let listener = Listener::bind(SocketAddr::new(address, RELAY_PORT)).unwrap();
    while let Ok(accepted) = listener.accept().await {
        let is_healed = Rc::clone(&is_healed);
        let relay = async move {
            let (from_peer, to_peer) = accepted.into_connection().ok()?.split();
            let broker = Connection::connect(SocketAddr::new(address, PORT)).await;
            let (from_broker, to_broker) = broker.ok()?.split();
            let inward = copy(from_peer, to_broker, &is_healed);
            let outward = copy(from_broker, to_peer, &is_healed);
            select(pin!(inward), pin!(outward)).await.factor_first().0
        };
        spawn(relay).detach();
    }
}

async fn copy(mut from: ReadHalf, mut to: WriteHalf, is_healed: &Cell<bool>) -> Option<()> {
    let mut bytes = Vec::with_capacity(16 << 10);
    while from.read_buf(&mut bytes).await.ok()? > 0 {
        if !is_healed.get()
            && once_in(40)
            && let Some(at) = bytes.windows(FILLER.len()).position(|it| it == FILLER)
        {
            bytes[at + FILLER.len() / 2] ^= 2;
        }
        to.write_all(&bytes).await.ok()?;
        bytes.clear();
    }
    Some(())
}
