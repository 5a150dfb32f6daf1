//! Subscriptions by name and by pattern.

use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, going_on, heartbeat_with, join, names};
use crate::group::consumer::{HeartbeatEpoch, Partitions};

fn subscribe_by(pattern: &str) -> crate::group::consumer::Heartbeat {
    let mut joining = join("a", &[]);
    joining.subscribed_topic_regex = Some(pattern.to_owned());
    joining
}

#[test]
fn a_pattern_means_the_topics_that_exist_and_those_that_will() {
    let mut fixture = Fixture::new(&[("log-1", 1), ("orders", 1), ("__consumer_offsets", 1)]);
    let reply = fixture.send(&subscribe_by("log-.*")).unwrap();
    assert_eq!(reply.assignment, Some(fixture.cluster.partitions("log-1")));
    assert!(fixture.group.subscribed_topics().contains("log-1"));
    assert!(!fixture.group.subscribed_topics().contains("orders"));

    fixture.cluster.create("log-2", 2);
    let both = &fixture.cluster.partitions("log-1") | &fixture.cluster.partitions("log-2");
    assert_eq!(fixture.send_heartbeat("a").assignment, Some(both));
}

#[test]
fn a_pattern_that_does_not_compile_is_rejected_and_the_group_goes_on() {
    let mut fixture = Fixture::new(&[("orders", 1)]);
    let rejected = fixture.rejection(&subscribe_by("["));
    assert_eq!(rejected, ErrorCode::InvalidRegularExpression);
    fixture.join("a", &["orders"]);
    let mut changing = going_on("a", 1);
    changing.subscribed_topic_regex = Some("(".to_owned());
    let rejected = fixture.rejection(&changing);
    assert_eq!(rejected, ErrorCode::InvalidRegularExpression);
    fixture.send_heartbeat("a");
}

#[test]
fn names_and_a_pattern_add_up_and_an_empty_pattern_ends_it() {
    let mut fixture = Fixture::new(&[("log", 1), ("orders", 1)]);
    let (log, orders) = (
        fixture.cluster.partitions("log"),
        fixture.cluster.partitions("orders"),
    );
    let mut joining = subscribe_by("l.*");
    joining.subscribed_topic_names = Some(names(&["orders"]));
    let reply = fixture.send(&joining).unwrap();
    let all = &log | &orders;
    assert_eq!(reply.assignment, Some(all.clone()));

    let mut changing = going_on("a", 1);
    changing.subscribed_topic_regex = Some(String::new());
    changing.owned = Some(all);
    assert_eq!(fixture.send(&changing).unwrap().assignment, Some(orders));
}

#[test]
fn a_topic_that_does_not_exist_yet_may_be_subscribed_to() {
    let mut fixture = Fixture::new(&[]);
    let reply = fixture.join("a", &["orders"]);
    assert_eq!(reply.assignment, Some(Partitions::new()));
    fixture.cluster.create("orders", 3);
    let orders = fixture.cluster.partitions("orders");
    assert_eq!(fixture.send_heartbeat("a").assignment, Some(orders));
}

#[test]
fn a_pattern_is_forgotten_with_its_last_member() {
    let mut fixture = Fixture::new(&[("log", 1)]);
    fixture.send(&subscribe_by("l.*")).unwrap();
    let mut second = subscribe_by("l.*");
    second.member_id = corelog_types::MemberId::new("b");
    fixture.send(&second).unwrap();
    fixture
        .send(&heartbeat_with("a", HeartbeatEpoch::Leave))
        .unwrap();
    assert!(fixture.group.state.patterns.contains_key("l.*"));
    fixture
        .send(&heartbeat_with("b", HeartbeatEpoch::Leave))
        .unwrap();
    assert!(fixture.group.state.patterns.is_empty());
}

#[test]
fn a_new_subscription_is_a_new_epoch() {
    let mut fixture = Fixture::new(&[("log", 1), ("orders", 1)]);
    fixture.join("a", &["log"]);
    let log = fixture.cluster.partitions("log");
    let mut changing = going_on("a", 1);
    changing.subscribed_topic_names = Some(names(&["orders"]));
    changing.owned = Some(log);
    let response = fixture.send(&changing).unwrap();
    assert_eq!(
        (response.member_epoch, response.assignment),
        (1, Some(Partitions::new()))
    );
    assert_eq!(fixture.group.describe().epoch, 2);
    let orders = fixture.cluster.partitions("orders");
    let reply = fixture.report("a", &Partitions::new());
    assert_eq!((reply.member_epoch, reply.assignment), (2, Some(orders)));
}
