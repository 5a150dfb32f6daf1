//! Long-polling heartbeats: a parked heartbeat completes as soon as a rebalance affects its member.

use std::time::Duration;

use corelog_coordinator::group::consumer::{
    Heartbeat, HeartbeatEpoch, HeartbeatReply, Partitions, TopicPartition,
};
use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_runtime::{Instant, Task, now, sleep, sleep_until, spawn};
use corelog_types::{ApiError, MemberId};

use super::{Broker, OFFSETS, Simulator, Storage, commit, group};
use crate::Router;

const INTERVAL: Duration = Duration::from_secs(5);
const SESSION: Duration = Duration::from_secs(45);
/// Longer than a coordinator write takes to become durable.
const SOON: Duration = Duration::from_millis(100);

/// A member of the group; it subscribes to the fixture's only topic.
#[derive(Clone)]
struct Member {
    router: Router,
    name: &'static str,
}

impl Member {
    /// Joins, and heartbeats until it is assigned `partitions` partitions.
    async fn join(router: &Router, name: &'static str, partitions: usize) -> (Self, Partitions) {
        let member = Self {
            router: router.clone(),
            name,
        };
        let joined = member.send_heartbeat(HeartbeatEpoch::Join, Some(Partitions::new()));
        let reply = joined.await.unwrap();
        let assigned = reply.assignment.unwrap();
        assert_eq!(assigned.len(), partitions);
        (member, assigned)
    }

    fn heartbeat(&self, epoch: HeartbeatEpoch, owned: Option<Partitions>) -> Heartbeat {
        let joins = epoch == HeartbeatEpoch::Join;
        Heartbeat {
            member_id: MemberId::new(self.name),
            epoch,
            instance_id: None,
            rack_id: None,
            client_id: self.name.to_owned(),
            client_host: "127.0.0.1".to_owned(),
            rebalance_timeout_ms: joins.then_some(60_000),
            subscribed_topic_names: joins.then(|| [OFFSETS_TOPIC.to_owned()].into()),
            subscribed_topic_regex: None,
            server_assignor: None,
            requester: None,
            owned,
            classic: None,
        }
    }

    async fn send(
        &self,
        heartbeat: Heartbeat,
        max_wait: Duration,
    ) -> Result<HeartbeatReply, ApiError> {
        let command = Command::Heartbeat(heartbeat);
        let outcome = self.router.group(group(0), command, max_wait).await;
        match outcome.result? {
            Response::Heartbeat(reply) => Ok(reply),
            other => panic!("a heartbeat was sent, and it says {other:?}"),
        }
    }

    async fn send_heartbeat(
        &self,
        epoch: HeartbeatEpoch,
        owned: Option<Partitions>,
    ) -> Result<HeartbeatReply, ApiError> {
        self.send(self.heartbeat(epoch, owned), Duration::ZERO)
            .await
    }

    /// Sends a long-polling heartbeat. The task returns the response and its arrival time.
    fn wait(&self, epoch: i32, max_wait: Duration) -> Task<(HeartbeatReply, Instant)> {
        let member = self.clone();
        spawn(async move {
            let heartbeat = member.heartbeat(HeartbeatEpoch::At(epoch), None);
            (member.send(heartbeat, max_wait).await.unwrap(), now())
        })
    }
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: OFFSETS,
        partition: PartitionIndex::new(index),
    }
}

fn run<F: Future<Output = ()> + 'static>(test: impl FnOnce(Router) -> F + 'static) {
    let mut simulator = Simulator::new(11);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let broker = Broker::start(storage).await.unwrap();
        test(broker.router()).await;
    });
}

#[test]
fn a_rebalance_completes_parked_heartbeats_immediately() {
    run(|router| async move {
        let (a, both) = Member::join(&router, "a", 2).await;
        let waiting = a.wait(1, INTERVAL);
        sleep(SOON).await;
        let began = now();
        let (b, nothing) = Member::join(&router, "b", 0).await;
        assert!(nothing.is_empty());
        let (response, at) = waiting.await;
        let kept = response.assignment.unwrap();
        assert_eq!(kept.len(), 1);
        assert!(at - began < SOON);
        // B gets the partitions as soon as A confirms their revocation.
        let waiting = b.wait(2, INTERVAL);
        sleep(SOON).await;
        let began = now();
        a.send_heartbeat(HeartbeatEpoch::At(1), Some(kept.clone()))
            .await
            .unwrap();
        let (response, at) = waiting.await;
        assert_eq!(response.assignment, Some(&both - &kept));
        assert!(at - began < SOON);
    });
}

#[test]
fn an_idle_heartbeat_is_parked_for_its_max_wait_capped_by_the_interval() {
    run(|router| async move {
        let (a, _) = Member::join(&router, "a", 2).await;
        for (max_wait, waited) in [
            (Duration::ZERO, Duration::ZERO),
            (Duration::from_secs(2), Duration::from_secs(2)),
            (Duration::from_secs(600), INTERVAL),
        ] {
            let began = now();
            let (response, at) = a.wait(1, max_wait).await;
            assert_eq!((response.member_epoch, response.assignment), (1, None));
            assert!(at - began >= waited && at - began < waited + SOON);
        }
    });
}

#[test]
fn a_new_heartbeat_completes_the_members_parked_one() {
    run(|router| async move {
        let (a, both) = Member::join(&router, "a", 2).await;
        let waiting = a.wait(1, INTERVAL);
        sleep(SOON).await;
        let began = now();
        a.send_heartbeat(HeartbeatEpoch::At(1), Some(both))
            .await
            .unwrap();
        let (response, at) = waiting.await;
        assert_eq!(response.assignment, None);
        assert!(at - began < SOON);
    });
}

#[test]
fn a_dead_members_partitions_are_reassigned_when_its_session_expires() {
    run(|router| async move {
        let (a, both) = Member::join(&router, "a", 2).await;
        let (b, _) = Member::join(&router, "b", 0).await;
        let response = a.send_heartbeat(HeartbeatEpoch::At(1), None).await.unwrap();
        let kept = response.assignment.unwrap();
        a.send_heartbeat(HeartbeatEpoch::At(1), Some(kept))
            .await
            .unwrap();
        let died = now();
        // A's parked heartbeat is on a closed connection, and must not renew its session.
        let left_behind = a.wait(2, INTERVAL);
        sleep(SOON).await;
        drop(left_behind);
        let mut epoch = 2;
        let taken = loop {
            let (response, at) = b.wait(epoch, INTERVAL).await;
            epoch = response.member_epoch;
            if response.assignment == Some(both.clone()) {
                break at;
            }
            assert!(at - died < 2 * SESSION, "nobody gets the partition");
        };
        assert!(taken - died >= SESSION - SOON);
        assert!(taken - died < SESSION + SOON, "{:?}", taken - died);
        assert_eq!(both, [partition(0), partition(1)].into());
        let gone = a
            .send_heartbeat(HeartbeatEpoch::At(2), None)
            .await
            .unwrap_err();
        assert_eq!(gone.code, ErrorCode::UnknownMemberId);
    });
}

#[test]
fn a_silent_member_expires_despite_continuous_commits() {
    run(|router| async move {
        let (a, _) = Member::join(&router, "a", 2).await;
        let joined = now();
        let busy: Vec<_> = (1..4)
            .flat_map(|number| [number; 3])
            .map(|number| {
                let router = router.clone();
                spawn(async move {
                    for offset in 0..i64::MAX {
                        commit(&router, number, offset).await.unwrap();
                    }
                })
            })
            .collect();
        sleep_until(joined + SESSION + Duration::from_secs(1)).await;
        let gone = a
            .send_heartbeat(HeartbeatEpoch::At(1), None)
            .await
            .unwrap_err();
        assert_eq!(gone.code, ErrorCode::UnknownMemberId);
        drop(busy);
    });
}
