//! Which time a node takes, and what it reports. The true boot time is zero.

use corelog_runtime::wall_clock::TimeSource;

use super::*;

const MONTH: i64 = 30 * 86_400_000;

/// The others are nodes 2 and up, and know of no earlier majority.
fn round(own: i64, others: &[i64], silent: usize) -> Round {
    let readings = others.iter().map(|it| Agreement::default().reading(*it, 0));
    let others = (2..).map(BrokerId::new).zip(readings).collect();
    Round {
        own,
        others,
        silent,
    }
}

fn between(earliest: i64, latest: i64) -> TimeSource {
    TimeSource::Cluster { earliest, latest }
}

fn after_a_majority() -> Agreement {
    let mut node = Agreement::default();
    assert_eq!(node.decide(&round(0, &[0], 1)), between(0, 0));
    node
}

#[test]
fn a_minority_takes_the_time_of_the_majority_and_alone_is_reported() {
    for (wrong, words) in [(MONTH, "30 days ahead of"), (-61_000, "61 seconds behind")] {
        let mut node = Agreement::default();
        assert_eq!(node.decide(&round(wrong, &[0, 0], 0)), between(0, 0));
        assert_eq!(
            node.decide(&round(wrong, &[0, wrong, 0, 0], 0)),
            between(0, 0)
        );
        assert_eq!(node.describe(), Some(format!("is {words} the cluster's")));
        assert_eq!(node.decide(&round(0, &[wrong, 0], 0)), between(0, 0));
        assert_eq!((node.offset_ms, node.trouble), (0, None));
    }
}

#[test]
fn less_than_a_minute_is_corrected_but_not_reported() {
    let mut node = Agreement::default();
    assert_eq!(node.decide(&round(50_000, &[0, 0], 0)), between(0, 0));
    assert_eq!((node.offset_ms, node.trouble), (50_000, None));
}

#[test]
fn errors_of_measurement_do_not_move_the_time() {
    let mut node = after_a_majority();
    assert_eq!(node.decide(&round(MONTH, &[-40, 9], 0)), between(0, 0));
}

#[test]
fn without_a_majority_the_clock_that_has_jumped_is_the_wrong_one() {
    for (others, silent) in [(&[0][..], 0), (&[0], 1), (&[], 2), (&[MONTH], 3)] {
        let mut node = after_a_majority();
        assert_eq!(node.decide(&round(MONTH, others, silent)), between(0, 0));
        assert_eq!(node.trouble, Some(ClockTrouble::Wrong));
    }
    let mut sound = after_a_majority();
    assert_eq!(sound.decide(&round(0, &[MONTH], 0)), between(0, 0));
    assert_eq!(sound.trouble, None);
}

#[test]
fn a_starting_node_learns_of_an_earlier_majority_and_remembers_it() {
    let (mut node, mut first) = (Agreement::default(), round(-MONTH, &[0], 0));
    first.others[0].1 = after_a_majority().reading(9_000, 9_000).at_boot(9_000);
    assert_eq!(node.decide(&first), between(0, 0));
    assert_eq!(node.decide(&round(-MONTH, &[], 1)), between(0, 0));
}

#[test]
fn of_two_clocks_that_never_agreed_either_may_be_right() {
    let mut node = Agreement::default();
    assert_eq!(node.decide(&round(0, &[MONTH], 0)), between(0, MONTH));
    assert_eq!(node.trouble, Some(ClockTrouble::Disputed(BrokerId::new(2))));
    assert_eq!(node.reading(0, 0).agreed, None);
}

#[test]
fn clocks_that_are_set_together_are_believed() {
    let mut node = after_a_majority();
    assert_eq!(
        node.decide(&round(MONTH, &[MONTH], 1)),
        between(MONTH, MONTH)
    );
    assert_eq!(node.trouble, None);
}

#[test]
fn a_clock_is_believed_alone_only_if_there_is_no_other() {
    let mut node = Agreement::default();
    for _ in 0..10 {
        assert_eq!(node.trouble, None);
        assert_eq!(node.decide(&round(0, &[], 1)), TimeSource::Unverified);
    }
    assert_eq!(node.trouble, Some(ClockTrouble::Unverified));
    assert_eq!(node.decide(&round(0, &[], 0)), TimeSource::System);
    assert_eq!(node.trouble, None);
}

#[test]
fn extreme_readings_overflow_nothing() {
    let mut node = Agreement::default();
    node.decide(&round(1, &[i64::MIN, i64::MAX], 0));
    assert!(node.describe().is_some());
}
