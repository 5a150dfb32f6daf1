//! Limits on clients' connections do not apply to other brokers.

use corelog_protocol::ErrorCode;

use super::connect;
use super::racks::east_and_west;
use crate::harness::{RawClient, batch_of, until};
use crate::kafka::administration::{BROKER, TOPIC, alter};

#[test]
fn a_follower_rejoins_a_leader_that_admits_no_client() {
    let mut cluster = east_and_west(1, "before");
    let mut leader = connect(&cluster, 1);
    for (kind, owner, name, value) in [
        (TOPIC, "orders", "min.insync.replicas", "2"),
        (BROKER, "1", "max.connections.per.ip", "1"),
    ] {
        let altered = alter(&mut leader, kind, owner, &[(name, 0, Some(value))]);
        assert_eq!(altered, ErrorCode::None);
    }
    let _reserved = [(); 4].map(|()| RawClient::greeted(cluster.broker(1).native()));
    cluster.stop(2);
    cluster.spawn(2, &[]);
    cluster.wait_for(&[2]);
    until(|| leader.produce(-1, "orders", &batch_of(["after"])).error == ErrorCode::None);
}
