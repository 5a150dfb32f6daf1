//! Carries a share-partition's loads and writes to its group's coordinator, on any broker.
//!
//! Any call may execute after its caller has timed out. That is safe for each:
//!
//! | call | when delayed |
//! |---|---|
//! | [`LoadShareState`] | is refused for its leader epoch, or makes the leader's next write fail |
//! | [`WriteShareStates`] | is refused for its token or its sequence |
//! | [`ListLogOffsets`] | read-only |
//! | [`AppendDeadLetters`] | repeats dead letters |

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_coordinator::group::share::{
    LoadState, LoadedState, ShareCommand, ShareResponse, WriteState,
};
use corelog_peer::{Call, Reply, Request};
use corelog_protocol::ErrorCode;
use corelog_runtime::{oneshot, spawn, timeout};
use corelog_types::{ApiError, GroupId, TopicPartition};
use futures_util::future::{LocalBoxFuture, join_all};
use serde::{Deserialize, Serialize};

use super::dead_letters::AppendDeadLetters;
use super::lag::ListLogOffsets;
use super::message;
use crate::Router;
use crate::coordination::coordinator_log::{CoordinatorLocation, unavailable};
use crate::coordination::transactions::{RemoteError, unreachable_broker};

pub(crate) const CALL_KINDS: RangeInclusive<u16> = LoadShareState::KIND..=AppendDeadLetters::KIND;

/// Keeps a call of the largest states far below the limit of a frame.
const WRITES_PER_CALL: usize = 256;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LoadShareState {
    coordinator_log: TopicPartition,
    group: String,
    load: LoadState,
}

impl Call for LoadShareState {
    const KIND: u16 = 44;
    type Answer = Result<Option<LoadedState>, RemoteError>;
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WriteShareStates {
    coordinator_log: TopicPartition,
    /// Each with its group.
    writes: Vec<(String, WriteState)>,
}

impl Call for WriteShareStates {
    const KIND: u16 = 45;
    /// Whether the coordinator's memory is low.
    type Answer = Vec<Result<bool, RemoteError>>;
}

/// Loads and writes, each with its group.
pub(super) type Commands = Vec<(String, ShareCommand)>;
/// In the same order. Empty if the coordinator has not responded in time.
pub(super) type CommandResults = Vec<Result<ShareResponse, ApiError>>;

/// The writes of this turn, by coordinator. A task is about to send each list.
#[derive(Default)]
pub(super) struct QueuedWrites(RefCell<Vec<WriteList>>);

struct WriteList {
    to: CoordinatorLocation,
    writes: Vec<(String, WriteState)>,
    replies: Vec<oneshot::Sender<Result<bool, ApiError>>>,
}

impl Router {
    /// One attempt. `None` if the group has no state, and `load` has no initial offset.
    pub(super) async fn load_share_state(
        &self,
        group: &GroupId,
        load: LoadState,
    ) -> Result<Option<LoadedState>, ApiError> {
        let to = self.coordinator(group).await?;
        let group = group.as_str().to_owned();
        if to.broker == self.broker_id() {
            let commands = vec![(group, ShareCommand::Load(load))];
            return loaded_state(self.coordinate_on_shard(to, commands).await);
        }
        let call = LoadShareState {
            coordinator_log: to.partition,
            group,
            load,
        };
        let response = self.call_leader(to.route(), &[to.partition], &call).await;
        Ok(response.map_err(|error| unreachable_broker(to.route(), &error))??)
    }

    /// One attempt. The writes of one turn to one coordinator share a call. Returns whether the
    /// coordinator's memory is low.
    pub(super) async fn write_share_state(
        &self,
        group: &GroupId,
        write: WriteState,
    ) -> Result<bool, ApiError> {
        let to = self.coordinator(group).await?;
        let response = self.queue_write(to, group, write);
        response.await.unwrap_or_else(|_| Err(no_response()))
    }

    fn queue_write(
        &self,
        to: CoordinatorLocation,
        group: &GroupId,
        write: WriteState,
    ) -> oneshot::Receiver<Result<bool, ApiError>> {
        let (reply, response) = oneshot::channel();
        let write = (group.as_str().to_owned(), write);
        let mut lists = self.shard.share_groups.queued_writes.0.borrow_mut();
        let has_room = |it: &&mut WriteList| it.to == to && it.writes.len() < WRITES_PER_CALL;
        if let Some(list) = lists.iter_mut().find(has_room) {
            list.writes.push(write);
            list.replies.push(reply);
        } else {
            let (writes, replies) = (vec![write], vec![reply]);
            lists.push(WriteList {
                to,
                writes,
                replies,
            });
            spawn(self.clone().send_one_list()).detach();
        }
        response
    }

    async fn send_one_list(self) {
        let WriteList {
            to,
            writes,
            replies,
        } = self
            .shard
            .share_groups
            .queued_writes
            .0
            .borrow_mut()
            .remove(0);
        let call = WriteShareStates {
            coordinator_log: to.partition,
            writes,
        };
        let results: Vec<_> = if to.broker == self.broker_id() {
            let results = self.coordinate_on_shard(to, call.into_commands()).await;
            results
                .into_iter()
                .map(|it| it.map(is_memory_low))
                .collect()
        } else {
            match self.call_leader(to.route(), &[to.partition], &call).await {
                Ok(results) => results.into_iter().map(|it| Ok(it?)).collect(),
                Err(error) => vec![Err(unreachable_broker(to.route(), &error)); replies.len()],
            }
        };
        for (reply, result) in replies.into_iter().zip(results) {
            let _ = reply.send(result);
        }
    }

    async fn coordinate_on_shard(
        &self,
        to: CoordinatorLocation,
        commands: Commands,
    ) -> CommandResults {
        if to.shard == self.shard_id() {
            return self.coordinate_shares(to.partition, commands).await;
        }
        let request = |reply| message::Request::Coordinate(to.partition, commands, reply);
        self.send_share(to.shard, request).await.unwrap_or_default()
    }

    /// Executes commands on the coordinator's shard. They share its next batch.
    pub(super) async fn coordinate_shares(
        &self,
        coordinator_log: TopicPartition,
        commands: Commands,
    ) -> CommandResults {
        let results = commands.into_iter().map(async |(group, command)| {
            let group = GroupId::try_from(group.as_str())
                .map_err(|error| ApiError::new(ErrorCode::InvalidGroupId, error.to_string()))?;
            let command = Command::Share(command);
            let response = self
                .shard
                .coordinate(coordinator_log, group, command, Duration::ZERO);
            match response.await? {
                Response::Share(response) => Ok(response),
                _ => unreachable!("a share command has a share response"),
            }
        });
        // Without a timeout, retries would pile up before a coordinator whose disk hangs.
        let results = timeout(self.call_timeout(), join_all(results)).await;
        results.unwrap_or_default()
    }
}

impl WriteShareStates {
    fn into_commands(self) -> Commands {
        let command = |(group, write)| (group, ShareCommand::Write(write));
        self.writes.into_iter().map(command).collect()
    }
}

fn loaded_state(mut results: CommandResults) -> Result<Option<LoadedState>, ApiError> {
    Ok(match results.pop().ok_or_else(no_response)?? {
        ShareResponse::Loaded(loaded) => Some(loaded),
        _ => None,
    })
}

fn is_memory_low(response: ShareResponse) -> bool {
    matches!(response, ShareResponse::Written { is_memory_low } if is_memory_low)
}

fn no_response() -> ApiError {
    unavailable("the group's coordinator has not responded in time")
}

/// Handles a call from another broker's shard. Boxed, so that it enlarges no other call's future.
pub(crate) fn handle_call(router: Router, request: Request) -> LocalBoxFuture<'static, Reply> {
    Box::pin(async move {
        match request.kind {
            LoadShareState::KIND => {
                let handler = async |call: LoadShareState| {
                    let commands = vec![(call.group, ShareCommand::Load(call.load))];
                    Ok(loaded_state(
                        router
                            .coordinate_shares(call.coordinator_log, commands)
                            .await,
                    )?)
                };
                request.answer(handler).await
            }
            WriteShareStates::KIND => {
                let handler = async |call: WriteShareStates| {
                    let results =
                        router.coordinate_shares(call.coordinator_log, call.into_commands());
                    let results = results.await.into_iter();
                    results.map(|it| Ok(it.map(is_memory_low)?)).collect()
                };
                request.answer(handler).await
            }
            ListLogOffsets::KIND => {
                let handler = async |call: ListLogOffsets| call.execute(&router).await;
                request.answer(handler).await
            }
            AppendDeadLetters::KIND => {
                let handler = async |call: AppendDeadLetters| Ok(call.execute(&router).await?);
                request.answer(handler).await
            }
            _ => request.unknown(),
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;
    use crate::coordination::transactions::assert_kept;

    /// A failure here means that brokers of different versions can no longer interoperate.
    #[test]
    fn calls_and_responses_keep_their_wire_names() {
        let partition = json!({"topic_id": [1, 2], "partition": 3});
        let state = json!({"start_offset": 4, "runs": "b3.120a"});
        let load =
            json!({"partition": partition, "leader_epoch": 5, "token": 6, "initial_offset": null});
        assert_kept::<LoadShareState>(
            json!({"coordinator_log": partition, "group": "a", "load": load}),
        );
        assert_kept::<<LoadShareState as Call>::Answer>(
            json!({"Ok": {"state": state, "written_in": 5, "epochs": "5:0", "is_memory_low": true}}),
        );
        let write = json!({"partition": partition, "token": 6, "sequence": 7, "state": state, "epochs": ""});
        assert_kept::<WriteShareStates>(
            json!({"coordinator_log": partition, "writes": [["a", write]]}),
        );
        assert_kept::<<WriteShareStates as Call>::Answer>(json!([{"Ok": false}]));
        assert_kept::<ListLogOffsets>(json!({"partitions": [[partition, 4]]}));
        assert_kept::<<ListLogOffsets as Call>::Answer>(
            json!([{"Ok": {"start": 8, "end": 9, "epoch_end": 8, "leader_epoch": 5}}]),
        );

        let sent =
            b"\x82\xa9partition\x82\xa8topic_id\x92\x01\x02\xa9partition\x03\xa5batch\xc4\x02xy";
        let call: AppendDeadLetters = corelog_peer::decode(sent).unwrap();
        assert_eq!(rmp_serde::to_vec_named(&call).unwrap(), sent);
    }
}
