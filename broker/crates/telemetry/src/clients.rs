//! The traffic of a shard's clients, for `corelog top`.
//!
//! A request only adds to its own connection's counters. A connection passes them on when a
//! measurement begins or ends, when its client id changes, and when it closes. They are dropped
//! unless a measurement runs, so nothing is kept of the clients that have gone.

mod table;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use corelog_protocol::native::ClientTraffic;

pub use table::{ClientTable, Usage, load};

/// The measurements that a shard runs at a time.
pub const MEASUREMENTS_MAX: usize = 16;
/// The clients that a measurement tells apart.
const CLIENTS_MAX: usize = 128;

/// A connection.
pub trait Client {
    /// Returns its counters, and resets them.
    fn take_usage(&self) -> Usage;

    /// Only the names are set.
    fn names(&self) -> ClientTraffic;
}

/// The connections of one shard, of both protocols.
#[derive(Default)]
pub struct Clients {
    connections: RefCell<BTreeMap<u64, Weak<dyn Client>>>,
    tables: RefCell<BTreeMap<u64, ClientTable>>,
    next_id: Cell<u64>,
}

/// Collects the traffic from its beginning on.
pub struct Measurement<'a> {
    clients: &'a Clients,
    id: u64,
}

impl Clients {
    /// Returns the id for [`Clients::remove`].
    pub fn add(&self, client: Weak<dyn Client>) -> u64 {
        let id = self.new_id();
        self.connections.borrow_mut().insert(id, client);
        id
    }

    pub fn remove(&self, id: u64, client: &dyn Client) {
        self.connections.borrow_mut().remove(&id);
        self.collect(client);
    }

    /// Takes the client's counters for the running measurements, under its current names.
    pub fn collect(&self, client: &dyn Client) {
        let (usage, mut tables) = (client.take_usage(), self.tables.borrow_mut());
        if usage != Usage::default() {
            for table in tables.values_mut() {
                table.add(client.names(), usage);
            }
        }
    }

    /// `None` if [`MEASUREMENTS_MAX`] are running.
    pub fn measure(&self) -> Option<Measurement<'_>> {
        if self.tables.borrow().len() >= MEASUREMENTS_MAX {
            return None;
        }
        self.collect_all();
        let (id, table) = (self.new_id(), ClientTable::new(CLIENTS_MAX));
        self.tables.borrow_mut().insert(id, table);
        Some(Measurement { clients: self, id })
    }

    fn collect_all(&self) {
        let connections: Vec<Rc<dyn Client>> = {
            let connections = self.connections.borrow();
            connections.values().filter_map(Weak::upgrade).collect()
        };
        connections.iter().for_each(|it| self.collect(&**it));
    }

    fn new_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }
}

impl Measurement<'_> {
    pub fn finish(self) -> Vec<ClientTraffic> {
        self.clients.collect_all();
        let table = self.clients.tables.borrow_mut().remove(&self.id);
        table.map_or_else(Vec::new, |it| it.into_busiest(CLIENTS_MAX))
    }
}

impl Drop for Measurement<'_> {
    fn drop(&mut self) {
        self.clients.tables.borrow_mut().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    impl Client for Cell<u64> {
        fn take_usage(&self) -> Usage {
            Usage {
                requests: self.take(),
                ..Usage::default()
            }
        }

        fn names(&self) -> ClientTraffic {
            ClientTraffic::default()
        }
    }

    #[test]
    fn each_measurement_has_the_requests_of_its_own_time_also_of_a_closed_connection() {
        let (clients, requests) = (Clients::default(), Rc::new(Cell::new(1)));
        let id = clients.add(Rc::<Cell<u64>>::downgrade(&requests));
        let first = clients.measure().unwrap();
        requests.set(20);
        let second = clients.measure().unwrap();
        requests.set(300);
        assert_eq!(first.finish()[0].requests, 320);
        requests.set(4000);
        clients.remove(id, &*requests);
        assert_eq!(second.finish()[0].requests, 4300);
    }

    #[test]
    fn an_abandoned_measurement_frees_its_place() {
        let clients = Clients::default();
        let mut running = Vec::from_iter(std::iter::from_fn(|| clients.measure()));
        assert_eq!(running.len(), MEASUREMENTS_MAX);
        running.pop();
        assert!(clients.measure().is_some());
    }
}
