//! Scenarios that create topics and partitions while a stalled disk keeps one broker from applying
//! metadata.

use std::rc::Rc;

use corelog_protocol::ErrorCode;
use futures_util::future::join;

use super::super::clients::client::Target;
use super::super::clients::topics::{create, grow, look_up};
use super::super::cluster::Cluster;
use super::super::random::pause;
use super::fixture::Fixture;

/// Longer than a creation waits for a broker.
const TIMEOUT_MS: u32 = 10_000;
const DONE: Option<ErrorCode> = Some(ErrorCode::None);

/// The disk stalls for longer than other changes wait.
pub(super) async fn partitions_are_added_beside_a_slow_disk(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, _, third] = fixture.replicas_leader_first();
    let (fast, slow) = (Target::Node(first), Target::Node(third));
    let client = &mut fixture.client;
    client.timeout_ms = TIMEOUT_MS;
    assert_eq!(create(client, fast, "events").await, DONE);
    cluster.machine(third).disk().stall();
    let asking = async {
        assert_eq!(grow(client, fast, "events").await, DONE);
        look_up(client, slow, "events").await
    };
    let resuming = async {
        pause(800..900).await;
        cluster.machine(third).disk().resume();
    };
    let (result, ()) = join(asking, resuming).await;
    assert_eq!(result, Some((ErrorCode::None, 2)));
}

/// The disk stalls for longer than a creation waits.
pub(super) async fn a_topic_is_created_beside_a_stalled_disk(cluster: &Rc<Cluster>) {
    let mut fixture = Fixture::set(cluster, "sync").await;
    let [first, _, third] = fixture.replicas_leader_first();
    let (fast, slow) = (Target::Node(first), Target::Node(third));
    let client = &mut fixture.client;
    client.timeout_ms = TIMEOUT_MS;
    cluster.machine(third).disk().stall();
    assert_eq!(create(client, fast, "events").await, DONE);
    let behind = look_up(client, slow, "events").await;
    assert_eq!(behind, Some((ErrorCode::LeaderNotAvailable, 0)));
    let absent = look_up(client, fast, "absent").await;
    assert_eq!(absent, Some((ErrorCode::UnknownTopicOrPartition, 0)));
    cluster.machine(third).disk().resume();
}
