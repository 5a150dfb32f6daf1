//! What happens at each limit.

use corelog_protocol::ErrorCode;
use corelog_protocol::TransactionOutcome::Commit;

use super::rig::{A0, Rig, image_of, partition, the_id};
use crate::partition::Protocol::V2;
use crate::transaction::TransactionConfig;
use crate::transaction::partitions::BYTES_MAX;
use crate::transaction::waiting::WAITERS_MAX;

#[test]
fn one_id_too_many_is_refused_until_another_has_expired() {
    let mut rig = Rig::with(TransactionConfig {
        ids_max: 1,
        ..TransactionConfig::default()
    });
    let other = "other".try_into().unwrap();
    for _known_or_not in 0..2 {
        let ticket = rig.hand(&other, rig.init_of(None));
        rig.turn();
        assert!(rig.answers[&ticket].is_ok());
    }
    assert_eq!(rig.init(None), Err(ErrorCode::PolicyViolation));
    rig.pass(rig.config.id_expiration);
    assert!(rig.init(None).is_ok());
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
    // Large records end their turn.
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
