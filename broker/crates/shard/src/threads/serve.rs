//! Dispatches the mesh messages that a shard receives from other threads.

use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_replica::partition::Partition;
use corelog_runtime::{queue, spawn, yield_now};
use corelog_types::{ApiError, TopicPartition};

use crate::peers::answer_replica_call;
use crate::replicas::PartitionSlot;
use crate::routing::partition_requests::serve_part;
use crate::routing::produce_routing::{APPENDED_AT_ONCE, serve_produce};
use crate::started_task::spawn_started;
use crate::state::ShardState;
use crate::threads::message::{ShardMessage, StopPhase, StopReply};

/// A shutdown phase to execute, and the channel for reporting its completion.
pub struct StopRequest {
    pub phase: StopPhase,
    pub done: StopReply,
}

/// The receive loop. It never waits on a request, or one slow partition would block all. Slow
/// requests get their own tasks, whose number the senders' forwarders bound.
pub(crate) async fn serve(shard: Rc<ShardState>, stops: queue::Sender<StopRequest>) {
    let mut appended_bytes = 0;
    loop {
        if appended_bytes >= APPENDED_AT_ONCE {
            appended_bytes = 0;
            yield_now().await;
        }
        let (_, message) = shard.mesh.recv().await;
        match message {
            ShardMessage::Produce {
                part,
                protocol,
                txn_producer,
            } => appended_bytes += serve_produce(&shard, part, protocol, txn_producer.as_ref()),
            ShardMessage::Fetch(read) => crate::fetch::serve_forwarded(&shard, *read),
            ShardMessage::Reread(read) => read.serve(Rc::clone(&shard)),
            ShardMessage::Share(message) => message.serve(&shard),
            ShardMessage::Move(message) => message.serve(&shard),
            ShardMessage::ListOffsets(request, part) => serve_part(&shard, request, part),
            ShardMessage::DeleteRecords(request, part) => serve_part(&shard, request, part),
            ShardMessage::MirrorAppend(request, part) => serve_part(&shard, request, part),
            ShardMessage::Describe(request, part) => serve_part(&shard, request, part),
            ShardMessage::DescribeProducers(request, part) => serve_part(&shard, request, part),
            ShardMessage::Group {
                partition,
                group_id,
                command,
                reply,
            } => {
                let shard = Rc::clone(&shard);
                // Offset commits must reach the coordinator in order.
                spawn_started(async move {
                    // Do not park a forwarded heartbeat: it would occupy a forwarder slot.
                    let max_wait = Duration::ZERO;
                    let response = shard.coordinate(partition, group_id, *command, max_wait);
                    let _ = reply.send(response.await);
                })
                .detach();
            }
            ShardMessage::WriteTxnMarkers {
                fencing_token,
                markers,
                reply,
            } => {
                let shard = Rc::clone(&shard);
                spawn(async move {
                    drop(reply.send(shard.write_fenced_markers(fencing_token, markers).await))
                })
                .detach();
            }
            ShardMessage::ListGroups { reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(shard.list_groups().await)) }).detach();
            }
            ShardMessage::Transaction {
                coordinator_log,
                id,
                commands,
                reply,
            } => {
                let shard = Rc::clone(&shard);
                spawn(async move {
                    let _ = reply.send(
                        shard
                            .coordinate_transaction_all(coordinator_log, id, commands)
                            .await,
                    );
                })
                .detach();
            }
            ShardMessage::ListTransactions { scope, reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(shard.list_transactions(scope).await)) })
                    .detach();
            }
            ShardMessage::ReplicaLogs { topics, reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(shard.replica_logs(&topics).await)) }).detach();
            }
            ShardMessage::ReplicaCall(request, reply) => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(answer_replica_call(&shard, request).await)) })
                    .detach();
            }
            ShardMessage::ReportLoad { reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(shard.load_report().await)) }).detach();
            }
            ShardMessage::Controller { .. }
            | ShardMessage::ViewAutomation { .. }
            | ShardMessage::ViewCluster { .. }
            | ShardMessage::ReportNode { .. }
            | ShardMessage::HighestMetadataOffset { .. }
            | ShardMessage::ChangeVoters { .. }
            | ShardMessage::Applied { .. }
            | ShardMessage::ClusterSnapshot { .. } => {
                unreachable!("that is for the metadata thread")
            }
            ShardMessage::HealthProbe {
                max_wait,
                disk_allowance,
                hold,
                reply,
            } => {
                shard.peers.replication().set_disk_allowance(disk_allowance);
                drop(reply.send(shard.health(max_wait, hold)))
            }
            ShardMessage::QuorumConfirmed { at, offset } => {
                shard.replicas.add_confirmation(at, offset)
            }
            ShardMessage::FaultReported {
                until,
                asks_to_be_fenced,
            } => shard.replicas.record_fault(until, asks_to_be_fenced),
            ShardMessage::MigrateConnection(connection) => {
                // If the queue is full the connection is closed, and its client reconnects.
                if !shard.mesh.migrated_connections().push(connection) {
                    shard
                        .metrics
                        .connections_rejected
                        .increment("hand_off_queue_full");
                }
            }
            // Shard 0 also reports broker-wide state.
            ShardMessage::Snapshot { reply } if shard.id().get() == 0 => {
                let shard = Rc::clone(&shard);
                spawn(async move {
                    shard.storage.refresh_quarantine().await;
                    let _ = reply.send(shard.snapshot());
                })
                .detach();
            }
            ShardMessage::Snapshot { reply } => drop(reply.send(shard.snapshot())),
            ShardMessage::FollowerLags { reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move {
                    let lags = shard.peers.replication().lags().await;
                    let _ = reply.send(lags);
                })
                .detach();
            }
            ShardMessage::Stats { reply } => {
                let shard = Rc::clone(&shard);
                spawn(async move { drop(reply.send(shard.stats().await)) }).detach();
            }
            ShardMessage::GroupLags { max, reply } => {
                let shard = Rc::clone(&shard);
                let router = crate::Router { shard };
                spawn(async move { drop(reply.send(router.group_lags(max).await)) }).detach();
            }
            ShardMessage::Stop { phase, done } => {
                // Phases are requested one at a time, so the queue is never full.
                let _ = stops.try_send(StopRequest { phase, done });
            }
        }
    }
}

/// Looks up a partition that a request was routed to this shard for.
pub(crate) fn local_partition(
    shard: &ShardState,
    id: TopicPartition,
) -> Result<Rc<Partition>, ApiError> {
    match shard.replicas.get(id) {
        Some(PartitionSlot::Open(partition)) => Ok(partition),
        Some(PartitionSlot::Offline(rejection)) => Err(rejection),
        None => Err(ApiError::new(
            ErrorCode::NotLeaderOrFollower,
            "the partition is being opened or closed: try again",
        )),
    }
}
