//! V1 requests that arrive on a connection that the producer has abandoned.

use corelog_protocol::ErrorCode::NotCoordinator;
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::TransactionState;
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, B0, Fixture};

/// An EndTxn is delayed. The producer retries on a new connection and begins the next transaction,
/// half of which the delayed request would commit.
#[test]
fn a_late_end_does_not_end_the_next_transaction() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    let late = fixture.end_of(producer, Commit, V1);
    fixture.reconnect();
    fixture.end(producer, Commit, V1).unwrap();
    fixture.write_markers();
    fixture.add_partitions(producer, &[B0], V1).unwrap();
    assert_eq!(fixture.ask(late), Err(NotCoordinator));
    assert_eq!(fixture.state(), TransactionState::Ongoing);
}

#[test]
fn an_add_that_is_overtaken_while_it_waits_is_late() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.end(producer, Abort, V1).unwrap();
    let old = fixture.waits(fixture.add_partitions_of(producer, &[A0], V1));
    fixture.reconnect();
    fixture.waits(fixture.add_partitions_of(producer, &[B0], V1));
    fixture.write_markers();
    assert_eq!(fixture.responses[&old], Err(NotCoordinator));
    assert_eq!(fixture.describe().partitions, [B0]);
}

#[test]
fn a_standby_that_connected_long_ago_takes_over_and_works() {
    let mut fixture = Fixture::new();
    let standby = fixture.reconnect();
    let active = fixture.init(None).unwrap();
    fixture.add_partitions(active, &[A0], V1).unwrap();
    fixture.end(active, Commit, V1).unwrap();
    fixture.write_markers();
    fixture.accepted_at = standby;
    let new_owner = fixture.init(None).unwrap();
    // Nor does the new connection of a zombie count.
    fixture.reconnect();
    fixture.add_partitions(active, &[A0], V1).unwrap_err();
    fixture.accepted_at = standby;
    assert_eq!(fixture.add_partitions(new_owner, &[A0], V1), Ok(()));
}

#[test]
fn a_late_init_does_not_let_old_connections_in_again() {
    let mut fixture = Fixture::new();
    let first = fixture.init(None).unwrap();
    let producer = fixture.init(Some(first)).unwrap();
    let late = [
        fixture.init_of(Some(first)),
        fixture.end_of(producer, Commit, V1),
    ];
    fixture.reconnect();
    fixture.add_partitions(producer, &[A0], V1).unwrap();
    let [init, end] = late.map(|command| fixture.ask(command));
    assert_eq!((init.is_ok(), end), (true, Err(NotCoordinator)));
}

#[test]
fn after_a_reload_every_connection_is_old_and_after_a_start_none() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.pass(std::time::Duration::from_secs(1));
    fixture.restart();
    assert_eq!(fixture.add_partitions(producer, &[B0], V1), Ok(()));
    fixture.replace(true);
    assert_eq!(fixture.end(producer, Commit, V1), Err(NotCoordinator));
    fixture.reconnect();
    assert_eq!(fixture.end(producer, Commit, V1), Ok(producer));
}

#[test]
fn v2_may_use_any_connection() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let old = fixture.reconnect();
    fixture.add_partitions(producer, &[B0], V2).unwrap();
    fixture.accepted_at = old;
    assert!(fixture.end(producer, Commit, V2).is_ok());
}
