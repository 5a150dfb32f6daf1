//! V1 requests that arrive on a connection that the producer has abandoned.

use corelog_protocol::ErrorCode::NotCoordinator;
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::TransactionState;
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, B0, Rig};

/// An EndTxn is delayed. The producer retries on a new connection and begins the next transaction,
/// half of which the delayed request would commit.
#[test]
fn a_late_end_does_not_end_the_next_transaction() {
    let (mut rig, producer) = Rig::ongoing(V1);
    let late = rig.end_of(producer, Commit, V1);
    rig.reconnect();
    rig.end(producer, Commit, V1).unwrap();
    rig.write_markers();
    rig.enlist(producer, &[B0], V1).unwrap();
    assert_eq!(rig.ask(late), Err(NotCoordinator));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}

#[test]
fn an_enlisting_that_is_overtaken_while_it_waits_is_late() {
    let (mut rig, producer) = Rig::ongoing(V1);
    rig.end(producer, Abort, V1).unwrap();
    let old = rig.waits(rig.enlist_of(producer, &[A0], V1));
    rig.reconnect();
    rig.waits(rig.enlist_of(producer, &[B0], V1));
    rig.write_markers();
    assert_eq!(rig.answers[&old], Err(NotCoordinator));
    assert_eq!(rig.describe().partitions, [B0]);
}

#[test]
fn a_standby_that_connected_long_ago_takes_over_and_works() {
    let mut rig = Rig::new();
    let standby = rig.reconnect();
    let active = rig.init(None).unwrap();
    rig.enlist(active, &[A0], V1).unwrap();
    rig.end(active, Commit, V1).unwrap();
    rig.write_markers();
    rig.connected = standby;
    let heir = rig.init(None).unwrap();
    // Nor does the new connection of a zombie count.
    rig.reconnect();
    rig.enlist(active, &[A0], V1).unwrap_err();
    rig.connected = standby;
    assert_eq!(rig.enlist(heir, &[A0], V1), Ok(()));
}

#[test]
fn a_late_init_does_not_let_old_connections_in_again() {
    let mut rig = Rig::new();
    let first = rig.init(None).unwrap();
    let producer = rig.init(Some(first)).unwrap();
    let late = [rig.init_of(Some(first)), rig.end_of(producer, Commit, V1)];
    rig.reconnect();
    rig.enlist(producer, &[A0], V1).unwrap();
    let [init, end] = late.map(|command| rig.ask(command));
    assert_eq!((init.is_ok(), end), (true, Err(NotCoordinator)));
}

#[test]
fn after_a_reload_every_connection_is_old_and_after_a_start_none() {
    let (mut rig, producer) = Rig::ongoing(V1);
    rig.pass(std::time::Duration::from_secs(1));
    rig.restart();
    assert_eq!(rig.enlist(producer, &[B0], V1), Ok(()));
    rig.replace(true);
    assert_eq!(rig.end(producer, Commit, V1), Err(NotCoordinator));
    rig.reconnect();
    assert_eq!(rig.end(producer, Commit, V1), Ok(producer));
}

#[test]
fn the_second_protocol_may_use_any_connection() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let old = rig.reconnect();
    rig.enlist(producer, &[B0], V2).unwrap();
    rig.connected = old;
    assert!(rig.end(producer, Commit, V2).is_ok());
}
