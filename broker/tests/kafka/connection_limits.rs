//! Connection limits that change while the broker runs.

use std::time::{Duration, Instant};

use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use super::KafkaClient;
use super::administration::{BROKER, alter};
use crate::harness::{BrokerProcess, RawClient};

const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

#[test]
fn changed_limits_apply_to_the_next_connection() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 2, "max.connections = 1\n");
    let connect = || KafkaClient::connect(broker.kafka());
    let (mut admin, mut held) = (connect(), Vec::new());
    for (owner, name, value, admitted) in [
        ("", "max.connections", Some("3"), 2),
        ("", PER_IP, Some("4"), 0),
        ("1", "max.connections", Some("100"), 1),
        ("1", OVERRIDES, Some("127.0.0.1:6"), 2),
        ("1", "max.connections", None, 0),
        ("1", OVERRIDES, Some("127.0.0.1:50"), 0),
    ] {
        let change = (name, i8::from(value.is_none()), value);
        assert_eq!(alter(&mut admin, BROKER, owner, &[change]), ErrorCode::None);
        held.extend((0..admitted).map(|_| connect()));
        for client in &mut held {
            client.topic("orders");
        }
        connect().assert_closed();
    }
}

#[test]
fn a_dynamic_limit_survives_a_restart_and_leaves_room_for_the_operator() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut admin = KafkaClient::connect(broker.kafka());
    let changes = [(PER_IP, 0, Some("0")), (OVERRIDES, 0, Some("127.0.0.9:1"))];
    let for_nobody = alter(&mut admin, BROKER, "", &changes[..1]);
    assert_eq!(for_nobody, ErrorCode::InvalidRequest);
    assert_eq!(alter(&mut admin, BROKER, "", &changes), ErrorCode::None);
    drop(admin);
    assert!(broker.stop().success());

    let broker = BrokerProcess::start(dir.path(), 1);
    KafkaClient::connect(broker.kafka()).assert_closed();
    let _reserved = [(); 4].map(|()| RawClient::greeted(broker.native()));
    let (error, _) = RawClient::connect(broker.native()).error();
    assert_eq!(error.code, ErrorCode::ThrottlingQuotaExceeded);
    assert!(error.message.contains(PER_IP), "{}", error.message);
}

#[test]
fn connections_above_the_creation_rate_are_served_later() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let began = Instant::now();
    let mut admin = KafkaClient::connect(broker.kafka());
    let rate = ("max.connection.creation.rate", 0, Some("2"));
    assert_eq!(alter(&mut admin, BROKER, "", &[rate]), ErrorCode::None);
    // Five connections span three windows, and so the whole of the second.
    for mut client in [(); 4].map(|()| KafkaClient::connect(broker.kafka())) {
        client.topic("orders");
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
}
