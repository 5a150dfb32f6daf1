//! What happens at each limit.

use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::TransactionOutcome::Commit;
use corelog_types::Protocol::V2;

use super::rig::{A0, Rig, image_of, partition, the_id};
use crate::transaction::TransactionConfig;
use crate::transaction::coordinator::{RESPITE, memory_of};
use crate::transaction::partitions::BYTES_MAX;
use crate::transaction::waiting::WAITERS_MAX;

/// A producer takes the id, a moment after the one before.
fn init(rig: &mut Rig, id: &str) -> Result<(), ErrorCode> {
    rig.now += Duration::from_millis(1);
    let ticket = rig.hand(&id.try_into().unwrap(), rig.init_of(None));
    rig.turn();
    rig.answers.remove(&ticket).unwrap().map(drop)
}

fn recorded(rig: &Rig) -> Vec<&str> {
    rig.log.keys().map(|id| id.as_str()).collect()
}

#[test]
fn one_id_too_many_evicts_the_longest_idle() {
    let mut rig = Rig::with(TransactionConfig {
        ids_max: 2,
        ..TransactionConfig::default()
    });
    for id in ["a", "b", "a", "c"] {
        init(&mut rig, id).unwrap();
    }
    assert_eq!(recorded(&rig), ["a", "c"]);
    assert_eq!(rig.machine.take_tally().evicted_ids, 1);
    // An id that is not admitted evicts none.
    rig.has_producer_ids = false;
    rig.waits(rig.init_of(None));
    assert_eq!(recorded(&rig), ["a", "c"]);
}

#[test]
fn a_long_id_evicts_as_many_as_its_memory_needs() {
    let mut rig = Rig::with(TransactionConfig {
        id_memory_bytes: 3 * memory_of(&"a".try_into().unwrap()),
        ..TransactionConfig::default()
    });
    for id in ["c", "b", "a", "long"] {
        init(&mut rig, id).unwrap();
    }
    assert_eq!(recorded(&rig), ["a", "long"]);
}

#[test]
fn an_id_is_not_evicted_before_its_transaction_is_complete() {
    let mut rig = Rig::with(TransactionConfig {
        ids_max: 1,
        ..TransactionConfig::default()
    });
    let producer = rig.init(None).unwrap();
    rig.enlist(producer, &[A0], V2).unwrap();
    assert_eq!(init(&mut rig, "other"), Err(ErrorCode::PolicyViolation));
    let producer = rig.end(producer, Commit, V2).unwrap();
    assert_eq!(init(&mut rig, "other"), Err(ErrorCode::PolicyViolation));
    assert_eq!(rig.machine.take_tally().refused_ids, 2);
    rig.write_markers();
    assert_eq!(init(&mut rig, "other"), Ok(()));
    let refused = rig.enlist(producer, &[A0], V2);
    assert_eq!(refused, Err(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn a_load_of_too_many_ids_ends_within_the_memory() {
    for is_reload in [false, true] {
        let (mut rig, _) = Rig::ongoing(V2);
        for id in ["c", "b", "a"] {
            init(&mut rig, id).unwrap();
        }
        rig.config.id_memory_bytes = 2 * memory_of(&the_id());
        rig.replace(is_reload);
        if is_reload {
            assert_eq!(rig.log.len(), 4);
            rig.pass(RESPITE);
        }
        assert_eq!(recorded(&rig), ["a", "the-id"]);
    }
}

#[test]
fn the_coordinators_of_a_shard_share_an_eighth_of_its_memory() {
    let config = TransactionConfig::default();
    assert_eq!(config.for_one_of(32).id_memory_bytes, 1 << 20);
    assert_eq!(config.for_one_of(10_000).id_memory_bytes, 16 << 10);
}

#[test]
fn partitions_that_do_not_fit_a_record_are_refused_and_the_transaction_goes_on() {
    let too_many = BYTES_MAX / 4;
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.image = image_of(&[(1, "a", too_many)]);
    let all: Vec<_> = (0..too_many).map(|it| partition(1, it as i32)).collect();
    assert_eq!(
        rig.enlist(producer, &all, V2),
        Err(ErrorCode::PolicyViolation)
    );
    assert_eq!(rig.describe().partitions, [A0]);
    // Large records fill the batch.
    rig.hand(&the_id(), rig.enlist_of(producer, &all[..too_many / 2], V2));
    assert!(rig.machine.is_full());
    assert_eq!(rig.machine.take_records(rig.now).len(), 1);
    assert!(!rig.machine.is_full());
}

#[test]
fn many_ids_expire_in_batches_of_a_bounded_size() {
    let mut rig = Rig::new();
    for number in 0..600 {
        let id = format!("{number:01000}");
        rig.hand(&id.as_str().try_into().unwrap(), rig.init_of(None));
    }
    rig.turn();
    rig.pass(rig.config.id_expiration);
    assert!((1..600).contains(&rig.log.len()), "{}", rig.log.len());
    assert!(rig.machine.next_deadline() <= Some(rig.now));
    rig.turn();
    assert_eq!(rig.log.len(), 0);
}

#[test]
fn one_command_too_many_does_not_wait() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let producer = rig.end(producer, Commit, V2).unwrap();
    for _ in 0..WAITERS_MAX {
        rig.hand(&the_id(), rig.enlist_of(producer, &[A0], V2));
    }
    let refused = rig.enlist(producer, &[A0], V2);
    assert_eq!(refused, Err(ErrorCode::ConcurrentTransactions));
    rig.write_markers();
    assert_eq!(rig.answers.values().flatten().count(), WAITERS_MAX);
}
