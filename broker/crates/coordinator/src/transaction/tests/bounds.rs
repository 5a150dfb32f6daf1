//! Behaviour at each configured limit.

use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::TransactionOutcome::Commit;
use corelog_types::TransactionVersion::V2;

use super::fixture::{A0, Fixture, image_of, partition, the_id};
use crate::transaction::TransactionConfig;
use crate::transaction::coordinator::{RELOAD_BACKOFF, memory_of};
use crate::transaction::partitions::BYTES_MAX;
use crate::transaction::purgatory::WAITERS_MAX;

/// A producer takes the id, a moment after the one before.
fn init(fixture: &mut Fixture, id: &str) -> Result<(), ErrorCode> {
    fixture.now += Duration::from_millis(1);
    let ticket = fixture.submit(&id.try_into().unwrap(), fixture.init_of(None));
    fixture.run_iteration();
    fixture.responses.remove(&ticket).unwrap().map(drop)
}

fn recorded(fixture: &Fixture) -> Vec<&str> {
    fixture.log.keys().map(|id| id.as_str()).collect()
}

#[test]
fn one_id_too_many_evicts_the_longest_idle() {
    let mut fixture = Fixture::with(TransactionConfig {
        ids_max: 2,
        ..TransactionConfig::default()
    });
    for id in ["a", "b", "a", "c"] {
        init(&mut fixture, id).unwrap();
    }
    assert_eq!(recorded(&fixture), ["a", "c"]);
    assert_eq!(fixture.machine.take_stats().evicted_ids, 1);
    // An id that is not admitted evicts none.
    fixture.has_producer_ids = false;
    fixture.waits(fixture.init_of(None));
    assert_eq!(recorded(&fixture), ["a", "c"]);
}

#[test]
fn a_long_id_evicts_as_many_as_its_memory_needs() {
    let mut fixture = Fixture::with(TransactionConfig {
        id_memory_bytes: 3 * memory_of(&"a".try_into().unwrap()),
        ..TransactionConfig::default()
    });
    for id in ["c", "b", "a", "long"] {
        init(&mut fixture, id).unwrap();
    }
    assert_eq!(recorded(&fixture), ["a", "long"]);
}

#[test]
fn an_id_is_not_evicted_before_its_transaction_is_complete() {
    let mut fixture = Fixture::with(TransactionConfig {
        ids_max: 1,
        ..TransactionConfig::default()
    });
    let producer = fixture.init(None).unwrap();
    fixture.add_partitions(producer, &[A0], V2).unwrap();
    assert_eq!(init(&mut fixture, "other"), Err(ErrorCode::PolicyViolation));
    let producer = fixture.end(producer, Commit, V2).unwrap();
    assert_eq!(init(&mut fixture, "other"), Err(ErrorCode::PolicyViolation));
    assert_eq!(fixture.machine.take_stats().rejected_ids, 2);
    fixture.write_markers();
    assert_eq!(init(&mut fixture, "other"), Ok(()));
    let rejected = fixture.add_partitions(producer, &[A0], V2);
    assert_eq!(rejected, Err(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn a_load_of_too_many_ids_ends_within_the_memory() {
    for is_reload in [false, true] {
        let (mut fixture, _) = Fixture::ongoing(V2);
        for id in ["c", "b", "a"] {
            init(&mut fixture, id).unwrap();
        }
        fixture.config.id_memory_bytes = 2 * memory_of(&the_id());
        fixture.replace(is_reload);
        if is_reload {
            assert_eq!(fixture.log.len(), 4);
            fixture.pass(RELOAD_BACKOFF);
        }
        assert_eq!(recorded(&fixture), ["a", "the-id"]);
    }
}

#[test]
fn the_coordinators_of_a_shard_share_an_eighth_of_its_memory() {
    let config = TransactionConfig::default();
    assert_eq!(config.per_coordinator(32).id_memory_bytes, 1 << 20);
    assert_eq!(config.per_coordinator(10_000).id_memory_bytes, 16 << 10);
}

#[test]
fn partitions_that_do_not_fit_a_record_are_rejected_and_the_transaction_goes_on() {
    let too_many = BYTES_MAX / 4;
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.image = image_of(&[(1, "a", too_many)]);
    let all: Vec<_> = (0..too_many).map(|it| partition(1, it as i32)).collect();
    assert_eq!(
        fixture.add_partitions(producer, &all, V2),
        Err(ErrorCode::PolicyViolation)
    );
    assert_eq!(fixture.describe().partitions, [A0]);
    // Large records fill the batch.
    fixture.submit(
        &the_id(),
        fixture.add_partitions_of(producer, &all[..too_many / 2], V2),
    );
    assert!(fixture.machine.is_full());
    assert_eq!(fixture.machine.take_records(fixture.now).len(), 1);
    assert!(!fixture.machine.is_full());
}

#[test]
fn many_ids_expire_in_batches_of_a_bounded_size() {
    let mut fixture = Fixture::new();
    for number in 0..600 {
        let id = format!("{number:01000}");
        fixture.submit(&id.as_str().try_into().unwrap(), fixture.init_of(None));
    }
    fixture.run_iteration();
    fixture.pass(fixture.config.id_expiration);
    assert!(
        (1..600).contains(&fixture.log.len()),
        "{}",
        fixture.log.len()
    );
    assert!(fixture.machine.next_deadline() <= Some(fixture.now));
    fixture.run_iteration();
    assert_eq!(fixture.log.len(), 0);
}

#[test]
fn one_command_too_many_does_not_wait() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let producer = fixture.end(producer, Commit, V2).unwrap();
    for _ in 0..WAITERS_MAX {
        fixture.submit(&the_id(), fixture.add_partitions_of(producer, &[A0], V2));
    }
    let rejected = fixture.add_partitions(producer, &[A0], V2);
    assert_eq!(rejected, Err(ErrorCode::ConcurrentTransactions));
    fixture.write_markers();
    assert_eq!(fixture.responses.values().flatten().count(), WAITERS_MAX);
}
