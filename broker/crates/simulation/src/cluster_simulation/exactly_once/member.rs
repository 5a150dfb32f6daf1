//! A job's group membership, using the classic or the consumer protocol.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_coordinator::group::classic::{
    self, Assignment, HeartbeatRequest, JoinRequest, SyncRequest,
};
use corelog_coordinator::group::consumer::{Heartbeat, HeartbeatEpoch, Partitions, TopicPartition};
use corelog_coordinator::group::coordinator::{Command, MemberIdentity, Response};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_types::{ApiError, GroupId, MemberId};
use uuid::Uuid;

use super::super::clients::direct::DirectConnection;
use super::super::random::draw;
use super::workload::{PARTITIONS, Topic, Workload};

/// Shorter than some pauses of a job.
pub(super) const SESSION: Duration = Duration::from_millis(20);

pub(super) fn group() -> GroupId {
    GroupId::new("jobs")
}

pub(super) async fn call_group(
    connection: &DirectConnection,
    command: &dyn Fn() -> Command,
) -> Result<Response, ApiError> {
    let response = connection.call(|router, _| {
        let command = command();
        async move { router.group(group(), command, Duration::ZERO).await.result }
    });
    response.await
}

pub(super) struct Member {
    workload: Rc<Workload>,
    connection: DirectConnection,
    /// Its id, and its epoch or generation.
    joined: Option<(MemberId, i32)>,
    /// Partitions of `input`.
    owned: BTreeSet<i32>,
}

impl Member {
    pub(super) fn new(workload: &Rc<Workload>) -> Self {
        Self {
            workload: Rc::clone(workload),
            connection: workload.connect(),
            joined: None,
            owned: BTreeSet::new(),
        }
    }

    pub(super) fn owned(&self) -> &BTreeSet<i32> {
        &self.owned
    }

    pub(super) fn identity(&self) -> MemberIdentity {
        MemberIdentity {
            member_id: self.joined.as_ref().map(|(id, _)| id.clone()),
            instance_id: None,
            epoch: self.joined.as_ref().map(|(_, epoch)| *epoch),
        }
    }

    /// Call between transactions. Returns true if another member may have owned its partitions
    /// since the last call.
    pub(super) async fn poll_membership(&mut self) -> bool {
        let changed = match self.workload.is_classic {
            true => self.poll_classic_membership().await,
            false => self.heartbeat().await,
        };
        if changed == Ok(true) {
            self.workload.cluster.model().count("rebalances");
        }
        changed.unwrap_or_else(|error| {
            if error.code != ErrorCode::RebalanceInProgress {
                self.joined = None;
            }
            self.owned.clear();
            true
        })
    }

    async fn heartbeat(&mut self) -> Result<bool, ApiError> {
        let input = self.workload.id((Topic::Input, 0)).topic_id;
        let (member_id, epoch) = match self.joined.clone() {
            Some((id, epoch)) => (id, HeartbeatEpoch::At(epoch)),
            None => (
                MemberId::new(random_uuid().to_string()),
                HeartbeatEpoch::Join,
            ),
        };
        let owned = self.owned.iter().map(|it| TopicPartition {
            topic_id: input,
            partition: PartitionIndex::new(*it),
        });
        let heartbeat = Heartbeat {
            member_id,
            epoch,
            instance_id: None,
            rack_id: None,
            client_id: String::new(),
            client_host: String::new(),
            rebalance_timeout_ms: Some(SESSION.as_millis() as i32),
            subscribed_topic_names: Some([Topic::Input.name().to_owned()].into()),
            subscribed_topic_regex: None,
            server_assignor: None,
            requester: None,
            owned: Some(owned.collect::<Partitions>()),
            classic: None,
        };
        let Response::Heartbeat(reply) =
            call_group(&self.connection, &|| Command::Heartbeat(heartbeat.clone())).await?
        else {
            panic!("a heartbeat has an unexpected response");
        };
        self.joined = Some((reply.member_id, reply.member_epoch));
        let Some(assigned) = reply.assignment else {
            return Ok(false);
        };
        let assigned = assigned.iter().map(|it| it.partition.get()).collect();
        Ok(std::mem::replace(&mut self.owned, assigned) != self.owned)
    }

    async fn poll_classic_membership(&mut self) -> Result<bool, ApiError> {
        if let Some((member_id, generation)) = self.joined.clone() {
            let heartbeat = HeartbeatRequest {
                member_id,
                instance_id: None,
                generation,
            };
            match call_group(&self.connection, &|| {
                Command::ClassicHeartbeat(heartbeat.clone())
            })
            .await
            {
                Err(error) if error.code == ErrorCode::RebalanceInProgress => {}
                response => return response.map(|_| false),
            }
        }
        let join = JoinRequest {
            member_id: self.identity().member_id,
            instance_id: None,
            client_id: String::new(),
            client_host: String::new(),
            session_timeout: SESSION,
            rebalance_timeout: SESSION,
            protocol_type: "jobs".to_owned(),
            protocols: vec![classic::Protocol {
                name: "rotating".to_owned(),
                metadata: Bytes::new(),
            }],
            requires_known_member_id: false,
            supports_skip_assignment: false,
            reason: None,
        };
        let Response::Joined(joined) = call_group(&self.connection, &|| {
            Command::Join(join.clone(), random_uuid())
        })
        .await?
        else {
            panic!("a join has an unexpected response");
        };
        self.joined = Some((joined.member_id.clone(), joined.generation));
        // Rotate the assignment with every generation.
        let count = joined.members.len() as i32;
        let assignments = (0..).zip(joined.members).map(|(index, member)| {
            let own = (0..PARTITIONS).filter(|it| (it + joined.generation) % count == index);
            Assignment {
                member_id: member.member_id,
                assignment: own.map(|it| it as u8).collect(),
            }
        });
        let sync = SyncRequest {
            assignments: assignments.collect(),
            member_id: joined.member_id,
            instance_id: None,
            generation: joined.generation,
            protocol_type: None,
            protocol: None,
        };
        let Response::Synced(synced) =
            call_group(&self.connection, &|| Command::Sync(sync.clone())).await?
        else {
            panic!("a sync has an unexpected response");
        };
        self.owned = synced.assignment.iter().map(|it| i32::from(*it)).collect();
        Ok(true)
    }
}

fn random_uuid() -> Uuid {
    Uuid::from_u128(draw(0..u64::MAX).into())
}
