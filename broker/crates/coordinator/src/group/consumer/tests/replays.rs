//! Coordinator failover. `random_runs` covers it at random points.

use std::time::Duration;

use super::fixture::{Fixture, REBALANCE_TIMEOUT};
use crate::group::consumer::{Change, ConsumerGroup, MemberState, Record};

fn moved(fixture: &Fixture) -> ConsumerGroup {
    let mut group = ConsumerGroup::new(fixture.group.id().clone(), fixture.group.config.clone());
    for record in &fixture.log {
        group.apply(record);
    }
    group.loaded(fixture.now);
    group
}

#[test]
fn a_rebalance_continues_after_a_failover_and_its_timeouts_restart() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);
    fixture.join("b", &["orders"]);
    fixture.report("a", &all);
    fixture.pass(REBALANCE_TIMEOUT - Duration::from_secs(1));

    let moved = moved(&fixture);
    assert_eq!(moved.describe(), fixture.group.describe());
    fixture.group = moved;
    assert_eq!(fixture.current("a").state, MemberState::UnrevokedPartitions);
    assert_eq!(
        fixture.group.next_deadline(),
        Some(fixture.now + REBALANCE_TIMEOUT)
    );
    let kept = fixture.current("a").assigned;
    fixture.report("a", &kept);
    assert_eq!(fixture.send_heartbeat("b").assignment, Some(&all - &kept));
}

#[test]
fn a_move_alone_writes_nothing() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    fixture.group = moved(&fixture);
    let written = fixture.log.len();
    fixture.send_heartbeat("a");
    assert_eq!(fixture.log.len(), written);
}

/// Partial compaction may remove a member's revocation but keep its older assignment.
#[test]
fn records_that_seem_to_give_a_partition_two_owners_are_taken_in_their_order() {
    let mut fixture = Fixture::new(&[("orders", 2)]);
    fixture.join("a", &["orders"]);
    let all = fixture.current("a").assigned;
    fixture.report("a", &all);
    fixture.join("b", &["orders"]);
    fixture.send_heartbeat("a");
    let kept = fixture.current("a").assigned;
    fixture.report("a", &kept);
    fixture.send_heartbeat("b");
    // Move the last record of `a` after that of `b`, as if it had been rewritten.
    let is_of_a = |record: &Record| {
        matches!(&record.change, Change::CurrentOfMember { member_id, .. }
            if member_id.as_str() == "a")
    };
    let last = fixture.log.iter().rposition(is_of_a).unwrap();
    let record = fixture.log.remove(last);
    let position = fixture.log.iter().rposition(is_of_a).unwrap();
    fixture.log.remove(position);
    fixture.log.push(record);
    let moved = moved(&fixture);
    assert_eq!(moved.state, fixture.group.state);
}
