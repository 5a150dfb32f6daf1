//! Classic protocol: JoinGroup and SyncGroup wait for the other members, but not for those that
//! have left.

use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::classic::{
    Assignment, HeartbeatRequest, JoinRequest, Joined, Protocol, SyncRequest, Synced,
};
use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_protocol::ErrorCode;
use corelog_runtime::{Task, now, sleep, spawn};
use corelog_types::{ApiError, MemberId};
use uuid::Uuid;

use super::{Broker, GROUPS, Simulator, Storage, commit, group};
use crate::Router;

const SESSION: Duration = Duration::from_secs(10);
/// Longer than the initial rebalance delay.
const ROUND: Duration = Duration::from_secs(5);
/// Longer than a coordinator write takes to become durable.
const SOON: Duration = Duration::from_millis(100);

async fn ask(router: &Router, command: Command) -> Result<Response, ApiError> {
    router.group(group(0), command, Duration::ZERO).await.result
}

/// Sends JoinGroup, as a new member if `member_id` is `None`.
fn join(router: &Router, member_id: Option<&MemberId>) -> Task<Result<Joined, ApiError>> {
    let router = router.clone();
    let request = JoinRequest {
        member_id: member_id.cloned(),
        instance_id: None,
        client_id: "a client".to_owned(),
        client_host: "127.0.0.1".to_owned(),
        session_timeout: SESSION,
        rebalance_timeout: 6 * SESSION,
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol {
            name: "range".to_owned(),
            metadata: Bytes::new(),
        }],
        requires_known_member_id: false,
        supports_skip_assignment: true,
        reason: None,
    };
    spawn(async move {
        match ask(&router, Command::Join(request, Uuid::new_v4())).await? {
            Response::Joined(joined) => Ok(joined),
            other => panic!("unexpected JoinGroup response: {other:?}"),
        }
    })
}

fn sync(
    router: &Router,
    joined: &Joined,
    shares: &[(&MemberId, &'static str)],
) -> Task<Result<Synced, ApiError>> {
    let router = router.clone();
    let shares = shares.iter();
    let request = SyncRequest {
        member_id: joined.member_id.clone(),
        instance_id: None,
        generation: joined.generation,
        protocol_type: None,
        protocol: None,
        assignments: shares
            .map(|&(member_id, assignment)| Assignment {
                member_id: member_id.clone(),
                assignment: Bytes::from_static(assignment.as_bytes()),
            })
            .collect(),
    };
    spawn(async move {
        match ask(&router, Command::Sync(request)).await? {
            Response::Synced(synced) => Ok(synced),
            other => panic!("unexpected SyncGroup response: {other:?}"),
        }
    })
}

async fn heartbeat(router: &Router, joined: &Joined) -> Result<(), ErrorCode> {
    let request = HeartbeatRequest {
        member_id: joined.member_id.clone(),
        instance_id: None,
        generation: joined.generation,
    };
    let response = ask(router, Command::ClassicHeartbeat(request)).await;
    response.map(drop).map_err(|rejection| rejection.code)
}

/// Two members of one generation, the leader first. Neither has an assignment yet.
async fn two(router: &Router) -> [Joined; 2] {
    let joining = [join(router, None), join(router, None)];
    let mut members = Vec::new();
    for joining in joining {
        members.push(joining.await.unwrap());
    }
    members.sort_by_key(|it| it.leader.as_ref() != Some(&it.member_id));
    let members: [Joined; 2] = members.try_into().unwrap();
    assert_eq!(members.each_ref().map(|it| it.members.len()), [2, 0]);
    members
}

#[test]
fn a_disconnected_member_is_awaited_no_longer_than_its_session() {
    let mut simulator = Simulator::new(12);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async move {
        let broker = Broker::start(storage).await.unwrap();
        let router = broker.router();
        let joining = join(&router, None);
        let alone = joining.await.unwrap();
        let assignments = [(&alone.member_id, "all")];
        assert_eq!(
            sync(&router, &alone, &assignments)
                .await
                .unwrap()
                .assignment,
            "all"
        );
        let gone = join(&router, None);
        sleep(SOON).await;
        gone.cancel().await;
        assert_eq!(
            heartbeat(&router, &alone).await,
            Err(ErrorCode::RebalanceInProgress)
        );
        // As in Kafka, it remains a member, because it sent no LeaveGroup.
        let leader = join(&router, Some(&alone.member_id)).await.unwrap();
        assert_eq!((leader.generation, leader.members.len()), (2, 2));
        let began = now();
        let assignments = [(&leader.member_id, "half")];
        assert_eq!(
            sync(&router, &leader, &assignments)
                .await
                .unwrap()
                .assignment,
            "half"
        );
        while heartbeat(&router, &leader).await.is_ok() {
            sleep(SESSION / 20).await;
        }
        assert!((SESSION / 2..SESSION * 2).contains(&(now() - began)));
        let alone = join(&router, Some(&leader.member_id)).await.unwrap();
        assert_eq!((alone.generation, alone.members.len()), (3, 1));
    });
}

#[test]
fn waiting_members_are_rejected_after_a_failed_append_and_rejoin() {
    let mut simulator = Simulator::new(13);
    let disk = simulator.disk();
    let storage = Storage::simulated(disk.clone());
    simulator.run(async move {
        let broker = Broker::start(storage).await.unwrap();
        let router = broker.router();
        let [leader, follower] = two(&router).await;
        let syncing = sync(&router, &follower, &[]);
        sleep(SOON).await;
        let used: u64 = disk.files().iter().map(|(_, len)| len).sum();
        disk.set_capacity(Some(used));
        // One of the other groups shares its partition.
        for neighbour in 1..GROUPS {
            let mut offset = 1;
            while commit(&router, neighbour, offset).await.is_ok() {
                offset += 1;
                assert!(offset < 5_000, "the disk never fills up");
            }
        }
        let rejection = syncing.await.unwrap_err();
        assert_eq!(rejection.code, ErrorCode::CoordinatorNotAvailable);
        disk.set_capacity(None);
        sleep(ROUND).await;
        // The generation was never persisted, because it had no assignments.
        for member in [&leader, &follower] {
            assert_eq!(
                heartbeat(&router, member).await,
                Err(ErrorCode::UnknownMemberId)
            );
        }
        let [leader, follower] = two(&router).await;
        let waiting = sync(&router, &follower, &[]);
        let shares = [(&leader.member_id, "left"), (&follower.member_id, "right")];
        assert_eq!(
            sync(&router, &leader, &shares).await.unwrap().assignment,
            "left"
        );
        assert_eq!(waiting.await.unwrap().assignment, "right");
    });
}

#[test]
fn waiting_members_are_redirected_when_the_coordinator_closes() {
    async fn error_on_close<T: 'static>(
        broker: &Broker,
        waiting: Task<Result<T, ApiError>>,
    ) -> Option<ErrorCode> {
        sleep(SOON).await;
        broker.shard.close_logs().await.unwrap();
        waiting.await.err().map(|rejection| rejection.code)
    }
    for waits_for_assignment in [true, false] {
        let mut simulator = Simulator::new(14);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async move {
            let broker = Broker::start(storage).await.unwrap();
            let router = broker.router();
            let [_, follower] = two(&router).await;
            let code = match waits_for_assignment {
                true => error_on_close(&broker, sync(&router, &follower, &[])).await,
                false => error_on_close(&broker, join(&router, None)).await,
            };
            assert_eq!(code, Some(ErrorCode::NotCoordinator));
        });
    }
}
