//! Pins, and the balancer's moves as metadata changes.

use corelog_balance::{Move, TopicPartition};
use corelog_metadata::{BALANCE_LEVEL, BalanceRule, Placement};

use super::fixture::{Fixture, id, ids, t0};
use super::*;
use crate::automation::describe_session_action;
use crate::sessions::SessionAction;

pub(super) fn with_pins(fixture: Fixture) -> Fixture {
    fixture.at_level(BALANCE_LEVEL)
}

fn partition_id(fixture: &Fixture) -> TopicPartition {
    TopicPartition {
        topic_id: fixture.seen().topic_id,
        partition: fixture.seen().partition,
    }
}

pub(super) fn plan(fixture: &Fixture, to: &[i32]) -> [Move; 1] {
    [Move {
        id: partition_id(fixture),
        from: fixture.partition().target().collect(),
        to: ids(to).into(),
        rule: BalanceRule::Counts,
        cancelled_because: None,
    }]
}

pub(super) fn moving_to_4() -> Fixture {
    let mut fixture = with_pins(Fixture::on(&[1, 2, 3], &[]));
    let moves = plan(&fixture, &[1, 2, 4]);
    fixture.apply(&start_planned_moves(&fixture.image, &fixture.image, &moves));
    fixture
}

#[test]
fn whoever_names_brokers_pins_the_partition_from_its_feature_level_on() {
    let mut old = Fixture::on(&[1], &[]);
    old.reassign(Some(&[2])).unwrap();
    assert_eq!(old.partition().placement, Placement::default());

    let mut fixture = with_pins(Fixture::of(4));
    let assignment = Some(vec![ids(&[1])]);
    fixture
        .create(NewTopic {
            assignment,
            ..topic("t")
        })
        .unwrap();
    fixture.create(topic("placed")).unwrap();
    assert!(
        !fixture.image.topic("placed").unwrap().partitions[0]
            .placement
            .is_pinned
    );
    fixture.fence(1);
    fixture.unfence(1);
    assert!(fixture.partition().placement.is_pinned);

    use PinChange::{Keep, Pin, Unpin};
    for (pins, is_pinned) in [(Keep, true), (Unpin, false), (Keep, false), (Pin, true)] {
        fixture.run(&Command::Reassign {
            partitions: vec![corelog_metadata::command::Reassignment {
                partition: t0(),
                replicas: Some(ids(&[1])),
            }],
            may_change_factor: false,
            pins,
            validate_only: false,
        });
        assert_eq!(
            fixture.partition().placement.is_pinned,
            is_pinned,
            "{pins:?}"
        );
    }
}

#[test]
fn a_planned_move_is_an_ordinary_reassignment_with_its_rule() {
    let mut fixture = moving_to_4();
    assert_eq!(
        fixture.state(),
        "1 leads [1,2,4,3] sync [1,2,3] adding [4] removing [3]"
    );
    assert_eq!(
        fixture.partition().placement.moved_by,
        Some(BalanceRule::Counts)
    );
    fixture.join(4);
    assert_eq!(fixture.state(), "1 leads [1,2,4] sync [1,2,4]");
    let placement = Placement {
        moved_by: Some(BalanceRule::Counts),
        ..Placement::default()
    };
    assert_eq!(fixture.partition().placement, placement);
}

#[test]
fn a_move_that_an_operator_changes_is_no_longer_the_controllers() {
    let mut cancelled = moving_to_4();
    cancelled.reassign(None).unwrap();
    let pinned = Placement {
        is_pinned: true,
        ..Placement::default()
    };
    assert_eq!(cancelled.partition().placement, pinned);

    let mut removed = moving_to_4();
    removed.fence(3);
    removed.remove(3, false).unwrap();
    let placement = &removed.partition().placement;
    assert_eq!((placement.is_pinned, placement.moved_by), (false, None));
}

#[test]
fn a_cancellation_restores_the_order_of_the_replicas() {
    for targets in [&[&[1, 2, 4]][..], &[&[2, 4, 3]], &[&[1, 2, 4], &[4, 2, 3]]] {
        let mut fixture = with_pins(Fixture::on(&[3, 1, 2], &[]));
        for target in targets {
            fixture.reassign(Some(*target)).unwrap();
        }
        fixture.reassign(None).unwrap();
        assert_eq!(fixture.partition().replicas[..], ids(&[3, 1, 2]));
        assert_eq!(fixture.partition().placement.original_order[..], []);
    }
}

#[test]
fn a_move_is_dropped_if_its_premises_have_changed() {
    let changes: [fn(&mut Fixture); 4] = [
        |it| drop(it.reassign(Some(&[1, 2, 3]))),
        |it| it.leave(2),
        |it| drop(it.controlled_shutdown(4)),
        |it| (it.set_for(SettingsOwner::AllBrokers, "auto.balance.enable", "false")).unwrap(),
    ];
    for change in changes {
        let mut fixture = with_pins(Fixture::on(&[1, 2, 3], &[]));
        let (planned_on, moves) = (fixture.image.clone(), plan(&fixture, &[1, 2, 4]));
        change(&mut fixture);
        assert_eq!(start_planned_moves(&fixture.image, &planned_on, &moves), []);
    }
}

#[test]
fn balancing_is_not_set_for_one_broker() {
    let set = Fixture::of(2).set_for(SettingsOwner::Broker(id(1)), "auto.balance.enable", "false");
    assert!(set.unwrap_err().message.contains("for all brokers"));
}

#[test]
fn a_pin_remembers_its_brokers_until_it_has_them_again_or_an_operator_names_others() {
    let start = |fixture: &mut Fixture, to: &[i32]| {
        let moves = plan(fixture, to);
        fixture.apply(&start_planned_moves(&fixture.image, &fixture.image, &moves));
    };
    for returns in [true, false] {
        let mut fixture = with_pins(Fixture::on(&[1, 3, 2], &[]));
        fixture.reassign(Some(&[1, 3, 2])).unwrap();
        start(&mut fixture, &[1, 2, 4]);
        fixture.join(4);
        // The first return is cancelled.
        start(&mut fixture, &[1, 3, 2]);
        assert_eq!(
            Vec::from_iter(fixture.partition().origin()),
            ids(&[1, 2, 4])
        );
        start(&mut fixture, &[1, 2, 4]);
        assert!(fixture.partition().departs_from_pin());
        assert_eq!(
            fixture.partition().placement.original_order[..],
            ids(&[1, 3, 2])
        );
        if returns {
            start(&mut fixture, &[1, 3, 2]);
            fixture.join(3);
        } else {
            fixture.reassign(Some(&[1, 2, 4])).unwrap();
        }
        assert!(fixture.partition().placement.is_pinned);
        assert_eq!(fixture.partition().placement.original_order[..], []);
    }
}

#[test]
fn the_start_of_a_broker_without_replicas_is_no_action() {
    let fixture = Fixture::on(&[1, 2, 3], &[]);
    let described =
        |it| describe_session_action(&fixture.image, &SessionAction::Unfence(id(it)), &[]);
    assert!(described(3).is_some());
    assert_eq!(described(4), None);
}
