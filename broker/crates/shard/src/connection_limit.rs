//! Counts the broker's client connections.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::{Instant, now};

const RATE_WINDOW: Duration = Duration::from_secs(1);

/// Counts the connections of all shards. The accepting shard owns it; permits migrate with their
/// connections and are released without a message.
#[derive(Debug, Default)]
pub struct ConnectionLimit {
    open: Count,
    reserved: Count,
    rejected: Count,
    /// Kept even without a limit per address, since one may be set at any time.
    by_address: RefCell<BTreeMap<IpAddr, Count>>,
    /// The start of the latest rate window, and the connections admitted in it.
    window: Cell<Option<(Instant, usize)>>,
}

/// One open connection, on any shard. Released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    _counted: (Count, Option<Count>),
    accepted_at: Instant,
}

/// Counts its clones.
#[derive(Clone, Debug, Default)]
struct Count(Arc<()>);

impl Count {
    fn get(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

impl ConnectionPermit {
    fn new(count: &Count, subset: Option<&Count>) -> Self {
        Self {
            _counted: (count.clone(), subset.cloned()),
            accepted_at: now(),
        }
    }

    /// When the connection was accepted. Orders connections across shards.
    pub fn accepted_at(&self) -> Instant {
        self.accepted_at
    }
}

impl ConnectionLimit {
    /// Issues the permit for a connection within the limits.
    pub fn permit(&self, address: IpAddr) -> ConnectionPermit {
        let (start, admitted) = self.current_window();
        self.window.set(Some((start, admitted + 1)));
        let mut by_address = self.by_address.borrow_mut();
        // A sweep removes at least half of the entries, so its amortized cost is constant.
        if by_address.len() > 2 * self.open() {
            by_address.retain(|_, count| count.get() > 0);
        }
        let of_address = by_address.entry(address.to_canonical()).or_default();
        ConnectionPermit::new(&self.open, Some(of_address))
    }

    /// Issues one of `most` permits for connections that are served beyond the limits.
    pub fn reserved_permit(&self, most: usize) -> Option<ConnectionPermit> {
        (self.reserved.get() < most)
            .then(|| ConnectionPermit::new(&self.open, Some(&self.reserved)))
    }

    /// Issues one of `most` permits for connections that only receive their error. They do not
    /// count as open, so a rejected address cannot displace others.
    pub fn rejection_permit(&self, most: usize) -> Option<ConnectionPermit> {
        (self.rejected.get() < most).then(|| ConnectionPermit::new(&self.rejected, None))
    }

    /// The number of connections being served.
    pub fn open(&self) -> usize {
        self.open.get()
    }

    pub fn open_from(&self, address: IpAddr) -> usize {
        let by_address = self.by_address.borrow();
        by_address
            .get(&address.to_canonical())
            .map_or(0, Count::get)
    }

    pub fn admitted_this_second(&self) -> usize {
        self.current_window().1
    }

    /// The time until [`Self::admitted_this_second`] starts again from zero.
    pub fn rest_of_second(&self) -> Duration {
        RATE_WINDOW.saturating_sub(self.current_window().0.elapsed())
    }

    fn current_window(&self) -> (Instant, usize) {
        match self.window.get() {
            Some(window @ (start, _)) if start.elapsed() < RATE_WINDOW => window,
            _ => (now(), 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use corelog_runtime::{Simulator, sleep};

    use super::*;

    const CLIENT: Ipv4Addr = Ipv4Addr::LOCALHOST;

    #[test]
    fn permits_are_counted_on_every_thread_and_come_back_on_drop() {
        let limit = ConnectionLimit::default();
        let first = limit.permit(CLIENT.into());
        let second = limit.permit(CLIENT.to_ipv6_mapped().into());
        assert_eq!((limit.open(), limit.open_from(CLIENT.into())), (2, 2));
        drop(first);
        std::thread::spawn(move || drop(second))
            .join()
            .expect("the thread only drops");
        assert_eq!((limit.open(), limit.open_from(CLIENT.into())), (0, 0));
    }

    #[test]
    fn addresses_without_connections_are_forgotten() {
        let limit = ConnectionLimit::default();
        let _held = limit.permit(CLIENT.into());
        for bits in 0..100 {
            drop(limit.permit(Ipv4Addr::from_bits(bits).into()));
        }
        assert!(limit.by_address.borrow().len() <= 3);
        assert_eq!(limit.open_from(CLIENT.into()), 1);
    }

    #[test]
    fn rejected_connections_are_bounded_and_displace_no_others() {
        let limit = ConnectionLimit::default();
        let _held = limit.rejection_permit(1).expect("the first");
        assert!(limit.rejection_permit(1).is_none());
        assert_eq!((limit.open(), limit.admitted_this_second()), (0, 0));
    }

    #[test]
    fn a_closed_connection_counts_against_the_rate_for_a_second() {
        Simulator::new(1).run(async {
            let limit = ConnectionLimit::default();
            for admitted in [1, 2, 1] {
                drop(limit.permit(CLIENT.into()));
                assert_eq!(limit.admitted_this_second(), admitted);
                sleep(RATE_WINDOW * 2 / 3).await;
            }
        });
    }
}
