//! What ends a partition's idle state in a fetch session.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::Duration;

use corelog_runtime::{now, sleep};
use corelog_types::{LEASE_DURATION, QuorumConfirmations};

use super::{fetch, produce, simulate};
use crate::partition::{IdlePartitions, LeadershipOrigin, LeaseInputs};

const WAIT: Duration = Duration::from_secs(5);

fn changed(idle: &mut IdlePartitions<u8>) -> Vec<u8> {
    let mut values = Vec::new();
    idle.remove_changed(|value| values.push(value));
    values
}

#[test]
fn a_partition_is_idle_until_it_has_records_or_is_deleted() {
    simulate("sync", |rig| async move {
        let mut idle = IdlePartitions::<u8>::default();
        let command = fetch(0, WAIT);
        assert!(rig.partition.is_idle(&command, now()));
        idle.insert(&rig.partition, 1);
        rig.partition.inner.advance();
        assert!(changed(&mut idle).is_empty());

        let pending = rig.partition.produce(produce(3));
        poll_fn(|context| idle.poll_changed(context, command.deadline)).await;
        assert!(now() < command.deadline);
        assert_eq!(changed(&mut idle), [1]);
        assert!(!rig.partition.is_idle(&command, now()));
        pending.await.result.unwrap();

        idle.insert(&rig.partition, 2);
        poll_fn(|context| idle.poll_changed(context, command.deadline)).await;
        assert!(changed(&mut idle).is_empty());
        rig.partition.forget_deleted();
        assert_eq!(changed(&mut idle), [2]);
    });
}

#[test]
fn a_partition_is_idle_only_while_the_voters_give_it_a_lease() {
    simulate("sync", |rig| async move {
        let mut confirmations = QuorumConfirmations::default();
        confirmations.reach(0);
        confirmations.add_confirmation(now(), 0);
        rig.partition.update_lease(Some(LeaseInputs {
            quorum_confirmations: &Rc::new(RefCell::new(confirmations)),
            partition_epoch: 0,
            electable_replicas: Vec::new(),
            origin: LeadershipOrigin::Uncontested,
        }));
        let mut idle = IdlePartitions::<u8>::default();
        assert!(rig.partition.is_idle(&fetch(0, WAIT), now()));
        idle.insert(&rig.partition, 1);
        assert!(changed(&mut idle).is_empty());
        sleep(LEASE_DURATION * 2).await;
        assert_eq!(changed(&mut idle), [1]);
        assert!(!rig.partition.is_idle(&fetch(0, WAIT), now()));
    });
}
