//! Loading after a crash. The fixture also checks after every batch that replay reproduces the
//! state.

use std::time::Duration;

use corelog_protocol::TransactionOutcome::Commit;
use corelog_protocol::{Timestamp, TransactionState};
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, B0, Rig, TIMEOUT, image_of, partition, the_id};
use crate::transaction::Scope;
use crate::transaction::coordinator::{GRACE, RESPITE};

/// The broker is killed when a commit is durable and one of its two markers is written.
#[test]
fn a_decided_transaction_gets_all_its_markers_again_and_its_end_the_same_answer() {
    for protocol in [V1, V2] {
        let (mut rig, producer) = Rig::ongoing(protocol);
        rig.enlist(producer, &[B0], protocol).unwrap();
        let answer = rig.end(producer, Commit, protocol);
        let endings = rig.endings.clone();
        rig.mark(&the_id(), A0);
        rig.restart();
        assert_eq!(rig.endings, endings);
        assert_eq!(rig.end(producer, Commit, protocol), answer);
    }
}

/// The broker is killed when a commit has arrived and is not durable.
#[test]
fn an_end_that_was_not_recorded_is_decided_when_it_is_repeated() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.hand(&the_id(), rig.end_of(producer, Commit, V2));
    rig.restart();
    assert_eq!(rig.state(), TransactionState::Ongoing);
    assert_eq!(rig.endings, []);
    assert!(rig.end(producer, Commit, V2).is_ok());
}

#[test]
fn an_open_transaction_keeps_its_time_out_but_outlives_a_long_stop() {
    let second = Duration::from_secs(1);
    for (stop, left) in [(second, TIMEOUT - second), (TIMEOUT * 9, GRACE)] {
        let (mut rig, _) = Rig::ongoing(V2);
        rig.now += stop;
        rig.restart();
        assert_eq!(rig.machine.next_deadline(), Some(rig.now + left));
    }
}

#[test]
fn a_move_of_the_coordinator_does_not_extend_a_transaction() {
    let (mut rig, _) = Rig::ongoing(V2);
    let due = rig.now + TIMEOUT;
    rig.pass(TIMEOUT - Duration::from_secs(1));
    rig.change_leader();
    assert_eq!(rig.machine.next_deadline(), Some(due));
    rig.now = due;
    rig.change_leader();
    assert_eq!(rig.state(), TransactionState::PrepareAbort);
}

#[test]
fn a_clock_that_was_set_back_gives_a_transaction_no_more_than_its_time_out() {
    let (mut rig, _) = Rig::ongoing(V2);
    rig.log.get_mut(&the_id()).unwrap().started = Some(Timestamp::new(i64::MAX));
    rig.restart();
    assert_eq!(rig.machine.next_deadline(), Some(rig.now + TIMEOUT));
}

#[test]
fn an_id_expires_by_its_last_record_however_often_the_broker_starts() {
    let mut rig = Rig::new();
    rig.init(None).unwrap();
    for ids in [1, 0] {
        rig.now += rig.config.id_expiration / 2;
        rig.restart();
        assert_eq!(rig.log.len(), ids);
    }
}

#[test]
fn topics_that_are_gone_need_no_markers() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.enlist(producer, &[B0], V2).unwrap();
    rig.end(producer, Commit, V2).unwrap();
    rig.image = image_of(&[(3, "b", 1)]);
    rig.restart();
    assert_eq!(rig.endings[0].partitions, [partition(3, 0)]);
    rig.image = image_of(&[]);
    rig.restart();
    assert_eq!(rig.state(), TransactionState::CompleteCommit);
}

#[test]
fn after_a_reload_an_expiry_waits_for_the_respite() {
    let mut rig = Rig::new();
    rig.init(None).unwrap();
    rig.now += rig.config.id_expiration;
    rig.replace(true);
    assert_eq!(rig.machine.next_deadline(), Some(rig.now + RESPITE));
    rig.pass(RESPITE);
    assert!(rig.log.is_empty());
}

#[test]
fn after_a_reload_the_record_of_complete_waits_for_the_respite() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.end(producer, Commit, V2).unwrap();
    rig.replace(true);
    assert_eq!(rig.machine.list(Scope::Open).len(), 1);
    rig.write_markers();
    assert_eq!(rig.machine.list(Scope::Open), []);
    assert_eq!(rig.machine.next_deadline(), Some(rig.now + RESPITE));
    rig.pass(RESPITE);
    assert_eq!(rig.log[&the_id()].state, TransactionState::CompleteCommit);
}
