//! Fetches that have nothing to read.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::LeaderEpoch;
use corelog_runtime::now;

use super::{Rig, fetch, produce, simulate};
use crate::partition::{FetchCommand, FetchWaiter, ReadFrom};

const WAIT: Duration = Duration::from_secs(5);

fn waiter(rig: &Rig, command: &FetchCommand) -> Option<FetchWaiter> {
    Rc::clone(&rig.partition).wait_if_caught_up(ReadFrom::Leader, command, now())
}

#[test]
fn only_a_valid_position_with_nothing_to_read_is_caught_up() {
    simulate("sync", |rig| async move {
        rig.partition.produce(produce(3)).await.result.unwrap();
        let outcome = |command: &FetchCommand| {
            rig.partition
                .fetch_if_caught_up(ReadFrom::Leader, command, now())
        };
        let offsets = outcome(&fetch(3, WAIT)).unwrap().marks;
        assert_eq!(offsets, Some(rig.partition.offsets()));
        let fenced = FetchCommand {
            leader_epoch: Some(LeaderEpoch::new(2)),
            ..fetch(3, WAIT)
        };
        let diverged = FetchCommand {
            last_fetched_epoch: Some(LeaderEpoch::new(2)),
            ..fetch(3, WAIT)
        };
        for command in [fetch(2, WAIT), fetch(4, WAIT), fenced, diverged] {
            assert!(outcome(&command).is_none(), "{command:?}");
            assert!(waiter(&rig, &command).is_none(), "{command:?}");
        }
    });
}

#[test]
fn a_waiter_ends_at_its_deadline_on_new_records_and_on_deletion() {
    simulate("sync", |rig| async move {
        let command = fetch(0, WAIT);
        waiter(&rig, &command).unwrap().await;
        assert!(now() >= command.deadline);

        let command = fetch(0, WAIT);
        let waiting = waiter(&rig, &command).unwrap();
        let pending = rig.partition.produce(produce(3));
        waiting.await;
        assert_eq!(rig.high_watermark(), 3);
        pending.await.result.unwrap();

        let waiting = waiter(&rig, &fetch(3, WAIT)).unwrap();
        rig.partition.forget_deleted();
        waiting.await;
        assert!(now() < command.deadline);
        assert!(waiter(&rig, &fetch(3, WAIT)).is_none());
    });
}

#[test]
fn a_dropped_waiter_leaves_no_delayed_fetch() {
    simulate("sync", |rig| async move {
        let waiting = waiter(&rig, &fetch(0, WAIT));
        assert_eq!(rig.partition.inner.replica.borrow().waiting_fetches(), 1);
        drop(waiting);
        assert_eq!(rig.partition.inner.replica.borrow().waiting_fetches(), 0);
    });
}
