//! Invalid and oversized heartbeats.

use corelog_protocol::ErrorCode;

use super::fixture::{Fixture, going_on, heartbeat_with, join, names};
use crate::group::consumer::{Assignor, Assignors, ConsumerGroupConfig, Heartbeat, HeartbeatEpoch};

#[test]
fn a_heartbeat_that_contradicts_itself_is_rejected_by_name() {
    let valid = join("a", &["orders"]);
    let owned = Fixture::new(&[("orders", 1)]).cluster.partitions("orders");
    let cases: [(&str, Heartbeat); 9] = [
        ("member id", join("", &["orders"])),
        (
            "subscribes",
            Heartbeat {
                subscribed_topic_names: None,
                ..valid.clone()
            },
        ),
        (
            "instance id",
            Heartbeat {
                instance_id: Some(String::new()),
                ..valid.clone()
            },
        ),
        (
            "rack id",
            Heartbeat {
                rack_id: Some(String::new()),
                ..valid.clone()
            },
        ),
        (
            "rebalance",
            Heartbeat {
                rebalance_timeout_ms: None,
                ..valid.clone()
            },
        ),
        (
            "positive",
            Heartbeat {
                rebalance_timeout_ms: Some(0),
                ..valid.clone()
            },
        ),
        (
            "owns nothing",
            Heartbeat {
                owned: None,
                ..valid.clone()
            },
        ),
        (
            "owns nothing",
            Heartbeat {
                owned: Some(owned),
                ..valid.clone()
            },
        ),
        (
            "instance id",
            heartbeat_with("a", HeartbeatEpoch::LeaveTemporarily),
        ),
    ];
    for (word, heartbeat) in cases {
        let mut fixture = Fixture::new(&[("orders", 1)]);
        let error = fixture.send(&heartbeat).expect_err(word);
        assert_eq!(error.code(), ErrorCode::InvalidRequest, "{error}");
        assert!(error.to_string().contains(word), "{error}");
        assert!(fixture.log.is_empty() && fixture.group.is_gone());
    }
}

/// A Node.js client sends such a request.
#[test]
fn of_a_member_that_leaves_only_the_ids_count() {
    let mut fixture = Fixture::new(&[("orders", 1)]);
    fixture.join("a", &["orders"]);
    let leaving = Heartbeat {
        rebalance_timeout_ms: Some(0),
        ..heartbeat_with("a", HeartbeatEpoch::Leave)
    };
    let left = fixture.send(&leaving).expect("a departure");
    assert_eq!(left.member_epoch, -1);
    assert!(fixture.group.describe().members.is_empty());
}

#[test]
fn an_assignor_that_the_coordinator_does_not_have_is_rejected() {
    let mut fixture = Fixture::new(&[("orders", 1)]);
    let mut joining = join("a", &["orders"]);
    joining.server_assignor = Some("sticky".to_owned());
    assert_eq!(fixture.rejection(&joining), ErrorCode::UnsupportedAssignor);
}

#[test]
fn an_assignor_that_is_not_configured_is_rejected_by_name() {
    let mut fixture = Fixture::with_config(&[("orders", 1)], only(Assignor::Range));
    let mut joining = join("a", &["orders"]);
    joining.server_assignor = Some("uniform".to_owned());
    let rejected = fixture.send(&joining).expect_err("refused");
    assert_eq!(rejected.code(), ErrorCode::UnsupportedAssignor);
    assert_eq!(
        rejected.to_string(),
        "there is no assignor `uniform` in `group.consumer.assignors`: use one of `range`"
    );
    assert!(fixture.group.is_gone(), "nobody joined");
    joining.server_assignor = Some("range".to_owned());
    fixture.send(&joining).unwrap();
    // Nor can a member change over to it.
    let mut changing = going_on("a", 1);
    changing.server_assignor = Some("uniform".to_owned());
    assert_eq!(fixture.rejection(&changing), ErrorCode::UnsupportedAssignor);
}

#[test]
fn the_first_assignor_is_used_where_nobody_asks_for_one() {
    for first in [Assignor::Uniform, Assignor::Range] {
        let mut fixture = Fixture::with_config(&[("orders", 1)], only(first));
        fixture.join("a", &["orders"]);
        assert_eq!(fixture.group.describe().assignor, first);
    }
}

/// A broker that starts again with fewer assignors still has the members that asked for the others.
#[test]
fn an_assignor_that_is_not_configured_any_more_is_not_used() {
    let mut fixture = Fixture::new(&[("orders", 4)]);
    let mut joining = join("a", &["orders"]);
    joining.server_assignor = Some("range".to_owned());
    fixture.send(&joining).unwrap();
    assert_eq!(fixture.group.describe().assignor, Assignor::Range);
    fixture.restart_with(only(Assignor::Uniform));
    assert_eq!(fixture.group.describe().assignor, Assignor::Uniform);
    fixture.send_heartbeat("a");
    fixture.join("b", &["orders"]);
    assert_eq!(fixture.group.describe().assignor, Assignor::Uniform);
}

fn only(assignor: Assignor) -> ConsumerGroupConfig {
    ConsumerGroupConfig {
        assignors: Assignors::new(vec![assignor]).unwrap(),
        ..ConsumerGroupConfig::default()
    }
}

#[test]
fn a_member_with_oversized_metadata_is_rejected() {
    let config = ConsumerGroupConfig {
        member_metadata_bytes_max: 100,
        ..Default::default()
    };
    let mut fixture = Fixture::with_config(&[("orders", 1)], config);
    let mut joining = join("a", &["orders"]);
    joining.client_id = "c".repeat(100);
    assert_eq!(fixture.rejection(&joining), ErrorCode::InvalidRequest);
    joining.client_id = "c".to_owned();
    joining.subscribed_topic_names = Some((0..60).map(|number| number.to_string()).collect());
    assert_eq!(fixture.rejection(&joining), ErrorCode::InvalidRequest);
    fixture.join("a", &["orders"]);

    // The limit also applies across incremental updates.
    let mut more = going_on("a", 1);
    more.subscribed_topic_names = Some(names(&["n".repeat(70).as_str()]));
    fixture.send(&more).unwrap();
    let mut more = going_on("a", 1);
    more.subscribed_topic_regex = Some("r".repeat(70));
    assert_eq!(fixture.rejection(&more), ErrorCode::InvalidRequest);
}

#[test]
fn the_epochs_of_the_wire_have_their_meanings() {
    let read = HeartbeatEpoch::from_wire;
    assert_eq!(read(0), Ok(HeartbeatEpoch::Join));
    assert_eq!(read(3), Ok(HeartbeatEpoch::At(3)));
    assert_eq!(read(-1), Ok(HeartbeatEpoch::Leave));
    assert_eq!(read(-2), Ok(HeartbeatEpoch::LeaveTemporarily));
    let rejected = read(-3).expect_err("no such epoch");
    assert_eq!(rejected.code(), ErrorCode::InvalidRequest);
}
