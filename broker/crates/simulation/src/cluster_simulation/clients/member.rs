//! A consumer group member that repeatedly joins and leaves.

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::super::random::{once_in, pause};
use super::admin::SAFEST;
use super::client::{Client, Target};

const GROUP: &str = "members";
const JOINS: i32 = 0;
const LEAVES: i32 = -1;
/// Errors after an expired session or a lost response. The member must rejoin.
const MEMBER_FATAL_ERRORS: [ErrorCode; 3] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::GroupIdNotFound,
];

pub(super) async fn run(mut client: Client, name: &str) {
    let (mut epoch, mut owned) = (JOINS, Vec::new());
    loop {
        pause(20..300).await;
        if epoch == JOINS {
            owned.clear();
        }
        let leaves = epoch != JOINS && once_in(10);
        let request = ConsumerGroupHeartbeatRequest {
            group: GROUP.to_owned(),
            member_id: name.to_owned(),
            member_epoch: if leaves { LEAVES } else { epoch },
            rebalance_timeout_ms: Some(1_000),
            topic_names: Some(vec![SAFEST.to_owned()]),
            owned: Some(owned.clone()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let error_of = |it: &ConsumerGroupHeartbeatResponse| it.error;
        let Some(response) = client
            .call(1, (Target::Group(GROUP), &request, &[]), error_of)
            .await
        else {
            continue;
        };
        let result = response.message;
        if !client.expect("a member's heartbeat", result.error, &MEMBER_FATAL_ERRORS) || leaves {
            epoch = JOINS;
            continue;
        }
        epoch = result.member_epoch;
        for topic in result.assignment.iter().flatten() {
            for index in &topic.partitions {
                (client.cluster)
                    .verify(|model| model.assigned(name, epoch, (topic.topic_id, *index)));
            }
        }
        owned = result.assignment.unwrap_or(owned);
    }
}
