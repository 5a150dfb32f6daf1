//! Host names whose lookups are slow, fail or change.

use std::collections::BTreeMap;

use corelog_runtime::now;

use super::*;
use crate::resolver::{LOOKUPS_IN_FLIGHT_MAX, Resolver};

const UNANSWERED: Duration = Duration::from_secs(30);

#[derive(Default)]
struct NameServer {
    /// Each name's delay and machine.
    records: RefCell<BTreeMap<&'static str, (Duration, Option<u8>)>>,
    queries: Cell<usize>,
}

impl NameServer {
    fn set(&self, host: &'static str, delay: Duration, machine: Option<u8>) {
        self.records.borrow_mut().insert(host, (delay, machine));
    }
}

/// Node 2 knows node 1 as `one`, and a third node as `three`.
fn run(scenario: impl AsyncFnOnce(Pair, Rc<NameServer>) + 'static) {
    Pair::run(1, async move |mut pair| {
        let names = Rc::<NameServer>::default();
        let server = Rc::clone(&names);
        let resolver = Resolver::new(move |host| {
            server.queries.update(|count| count + 1);
            let record = server.records.borrow().get(host.as_str()).copied();
            let (delay, machine) = record.unwrap_or_default();
            Box::pin(async move {
                sleep(delay).await;
                let found = machine.map(|it| vec![socket_of(it)]);
                found.ok_or_else(|| "not found".to_owned())
            })
        });
        let config = BrokerConfig {
            cluster_nodes: "1@one:9190,2@10.0.0.2:9190,3@three:9190".parse().unwrap(),
            ..config(2)
        };
        pair.peers = Peers::with_resolver(&config, None, resolver);
        scenario(pair, names).await;
    });
}

/// Retries calls over one-off connections.
async fn is_reached_within(pair: &Pair, limit: Duration) -> bool {
    let address = ListenAddress::new("one", 9190);
    let reached = async {
        while pair
            .peers
            .call_at(None, &address, &Who, SECOND)
            .await
            .is_err()
        {
            sleep(SECOND / 10).await;
        }
    };
    corelog_runtime::timeout(limit, reached).await.is_ok()
}

#[test]
fn a_lookup_that_outlasts_its_call_serves_later_calls() {
    for delay in [SECOND * 6 / 5, SECOND * 5, SECOND * 20] {
        run(async move |pair, names| {
            names.set("one", delay, Some(1));
            assert!(is_reached_within(&pair, delay + SECOND * 3).await);
            assert!(is_reached_within(&pair, SECOND / 2).await);
        });
    }
}

#[test]
fn a_name_is_reported_until_it_is_published() {
    run(async |pair, names| {
        let error = pair.ping().await.unwrap_err();
        assert_eq!(error.to_string(), "cannot look up `one`: not found");
        assert!(pair.peers.is_unresolved(ONE));
        names.set("one", Duration::ZERO, Some(1));
        pair.ping().await.unwrap();
        assert!(!pair.peers.is_unresolved(ONE));
    });
}

#[test]
fn a_new_address_ends_the_wait_for_the_old_one() {
    run(async |pair, names| {
        names.set("one", Duration::ZERO, Some(99));
        let publish = async {
            sleep(SECOND / 10).await;
            names.set("one", Duration::ZERO, Some(1));
        };
        let reached = is_reached_within(&pair, SECOND * 3 / 4);
        assert!(futures_util::future::join(reached, publish).await.0);
    });
}

#[test]
fn a_lost_query_neither_delays_nor_replaces_a_later_answer() {
    run(async |pair, names| {
        names.set("one", UNANSWERED, None);
        assert!(!is_reached_within(&pair, SECOND * 4).await);
        names.set("one", Duration::ZERO, Some(1));
        assert!(is_reached_within(&pair, SECOND * 3).await);
        sleep(UNANSWERED).await;
        assert!(!pair.peers.is_unresolved(ONE));
    });
}

#[test]
fn unanswered_lookups_are_limited() {
    run(async |pair, names| {
        names.set("one", UNANSWERED, None);
        assert!(!is_reached_within(&pair, UNANSWERED - SECOND).await);
        assert_eq!(names.queries.get(), LOOKUPS_IN_FLIGHT_MAX);
    });
}

#[test]
fn an_unanswered_name_does_not_delay_the_source_check_of_another() {
    run(async |pair, names| {
        let addresses = &pair.peers.node.addresses;
        names.set("one", UNANSWERED, None);
        for (machine, other) in [(3, 4), (4, 3)] {
            names.set("three", Duration::ZERO, Some(machine));
            let began = now();
            assert!(addresses.has(socket_of(machine).ip()).await);
            assert!(began.elapsed() < SECOND / 10);
            assert!(!addresses.has(socket_of(other).ip()).await);
            sleep(SECOND).await;
        }
    });
}

#[test]
fn unknown_sources_share_their_lookups() {
    run(async |pair, names| {
        for machine in 10..20 {
            assert!(!pair.peers.node.addresses.has(socket_of(machine).ip()).await);
        }
        assert_eq!(names.queries.get(), 2);
    });
}

#[test]
fn a_source_stays_known_for_a_minute_of_failed_lookups() {
    run(async |pair, names| {
        let (addresses, source) = (&pair.peers.node.addresses, socket_of(1).ip());
        names.set("one", Duration::ZERO, Some(1));
        assert!(addresses.has(source).await);
        names.set("one", Duration::ZERO, None);
        pair.ping().await.unwrap_err();
        assert!(addresses.has(source).await);
        sleep(SECOND * 60).await;
        assert!(!addresses.has(source).await);
    });
}
