//! The end of a drain cancels that drain's moves, and gives the controller its own back.

use corelog_metadata::{BalanceRule, DRAIN_MOVES_LEVEL, Placement};

use super::balance::plan;
use super::brokers::started;
use super::fixture::{Fixture, ids};
use super::*;

/// Broker 1's replica is on its way to broker 4, and broker 5 is free.
fn draining_1() -> Fixture {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]).at_level(DRAIN_MOVES_LEVEL);
    fixture.drain(1, Drain::Replicas).unwrap();
    fixture.add(started(5, 5));
    fixture
}

fn target_after_undrain(fixture: &mut Fixture, broker: i32) -> Vec<BrokerId> {
    fixture.drain(broker, Drain::Undo).unwrap();
    fixture.partition().target().collect()
}

#[test]
fn the_partition_is_as_before_the_drain() {
    let meanwhile: [fn(&mut Fixture); 5] = [
        |_| {},
        |it| it.join(4),
        |it| drop(it.drain(1, Drain::Replicas).unwrap()),
        |it| drop(it.drain(4, Drain::Replicas).unwrap()),
        |it| {
            it.fence(4);
            it.remove(4, false).unwrap();
        },
    ];
    for change in meanwhile {
        let mut fixture = draining_1();
        change(&mut fixture);
        fixture.drain(1, Drain::Undo).unwrap();
        assert_eq!(fixture.state(), "1 leads [1,2,3] sync [1,2,3]");
        assert_eq!(fixture.partition().placement, Placement::default());
    }
}

#[test]
fn another_drain_goes_on() {
    let mut fixture = draining_1();
    fixture.drain(2, Drain::Replicas).unwrap();
    assert_eq!(target_after_undrain(&mut fixture, 1), ids(&[1, 5, 3]));
    assert_eq!(target_after_undrain(&mut fixture, 2), ids(&[1, 2, 3]));
}

#[test]
fn an_operators_reassignment_goes_on() {
    let mut later = draining_1();
    later.reassign(Some(&[4, 2, 3])).unwrap();
    assert_eq!(target_after_undrain(&mut later, 1), ids(&[4, 2, 3]));

    for target in [[1, 3], [3, 2]] {
        let mut earlier = Fixture::on(&[1, 2], &[]).at_level(DRAIN_MOVES_LEVEL);
        earlier.reassign(Some(&target)).unwrap();
        earlier.drain(1, Drain::Replicas).unwrap();
        assert_eq!(target_after_undrain(&mut earlier, 1), ids(&target));
    }
}

#[test]
fn a_completed_move_stays() {
    let mut fixture = draining_1();
    fixture.transfer_leader();
    fixture.join(4);
    assert_eq!(fixture.partition().placement, Placement::default());
    assert_eq!(target_after_undrain(&mut fixture, 1), ids(&[4, 2, 3]));
}

#[test]
fn the_moves_go_on_while_the_broker_is_down() {
    let mut fixture = draining_1();
    fixture.fence(1);
    assert_eq!(target_after_undrain(&mut fixture, 1), ids(&[4, 2, 3]));
    fixture.unfence(1);
    assert_eq!(target_after_undrain(&mut fixture, 1), ids(&[1, 2, 3]));
}

#[test]
fn nothing_is_recorded_below_the_feature_level() {
    let mut fixture = Fixture::on(&[1, 2, 3], &[]).at_level(DRAIN_MOVES_LEVEL - 1);
    fixture.drain(1, Drain::Replicas).unwrap();
    assert_eq!(fixture.partition().placement.drain_moves, []);
}

/// The partition is pinned to 1,3,2, the controller replaces dead broker 3 with 4, and 5 is free.
fn replacing_3() -> Fixture {
    let mut fixture = Fixture::on(&[1, 3, 2], &[]).at_level(DRAIN_MOVES_LEVEL);
    fixture.reassign(Some(&[1, 3, 2])).unwrap();
    fixture.add(started(5, 5));
    fixture.fence(3);
    let mut moves = plan(&fixture, &[1, 2, 4]);
    moves[0].rule = BalanceRule::Dead;
    fixture.apply(&start_planned_moves(&fixture.image, &fixture.image, &moves));
    fixture
}

#[test]
fn the_controller_gets_its_replacement_back() {
    for (drained, target) in [(2, [1, 2, 4]), (4, [1, 2, 5])] {
        let mut fixture = replacing_3();
        let before = fixture.partition().placement.clone();
        fixture.drain(drained, Drain::Replicas).unwrap();
        assert!(cancellations_for_pause(&fixture.image).is_empty());
        assert_eq!(target_after_undrain(&mut fixture, drained), ids(&target));
        assert_eq!(fixture.partition().placement, before);
        assert_eq!(
            cancellations_for_pause(&fixture.image)[0].to[..],
            ids(&[1, 3, 2])
        );
    }
}

#[test]
fn the_controllers_move_from_a_live_broker_is_cancelled() {
    let mut fixture = replacing_3();
    fixture.drain(2, Drain::Replicas).unwrap();
    fixture.unfence(3);
    assert_eq!(target_after_undrain(&mut fixture, 2), ids(&[1, 3, 2]));
}

#[test]
fn a_pin_still_names_a_broker_that_was_replaced() {
    let mut fixture = replacing_3();
    fixture.join(4);
    let before = fixture.partition().placement.clone();
    fixture.drain(2, Drain::Replicas).unwrap();
    assert_eq!(target_after_undrain(&mut fixture, 2), ids(&[1, 2, 4]));
    assert_eq!(fixture.partition().placement, before);
}
