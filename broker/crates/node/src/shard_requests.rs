//! The metadata thread's request loop.

use corelog_controller::{Controller, Node};
use corelog_metadata::cluster::ControllerError;
use corelog_protocol::ShardId;
use corelog_runtime::{MeshPort, remote, spawn};
use corelog_shard::{ShardMessage, StopPhase, StopReply};
use futures_util::future::LocalBoxFuture;

/// Handles mesh requests until `StopPhase::Exit`, which the caller must acknowledge. The shards'
/// forwarders bound the number of spawned tasks.
pub fn serve_shard_requests<'a>(
    node: &'a Node,
    mesh: &'a MeshPort<ShardMessage>,
) -> LocalBoxFuture<'a, StopReply> {
    Box::pin(serve_shards_unboxed(node, mesh))
}

async fn serve_shards_unboxed(node: &Node, mesh: &MeshPort<ShardMessage>) -> StopReply {
    loop {
        let (from, message) = mesh.recv().await;
        match (message, node.controller().as_ref()) {
            (
                ShardMessage::Stop {
                    phase: StopPhase::Exit,
                    done,
                },
                _,
            ) => return done,
            (ShardMessage::Stop { phase, done }, controller) => {
                spawn(run_stop_phase(controller.cloned(), phase, done)).detach();
            }
            // No shard is running yet, and no other thread sends requests.
            (_, None) => {}
            (ShardMessage::Applied { offset }, Some(controller)) => {
                let shard = u16::try_from(from).expect("shards have the lowest mesh ids");
                controller.record_applied(ShardId::new(shard), offset);
            }
            (ShardMessage::Controller { command, reply }, Some(controller)) => {
                respond(controller, reply, async |it| it.execute(command).await);
            }
            (ShardMessage::ChangeVoters { change, reply }, Some(controller)) => {
                respond(controller, reply, async |it| it.change_voters(change).await);
            }
            (ShardMessage::HighestMetadataOffset { reply }, Some(controller)) => {
                let _ = reply.send(Ok(controller.highest_known_offset()));
            }
            (ShardMessage::ViewAutomation { query, reply }, Some(controller)) => {
                respond(controller, reply, async move |it| {
                    Ok(it.automation_view(query).await)
                });
            }
            (ShardMessage::ViewCluster { reply }, Some(controller)) => {
                respond(controller, reply, async |it| Ok(it.view().await));
            }
            (
                ShardMessage::ReportNode {
                    node: id,
                    with_details,
                    reply,
                },
                Some(_),
            ) => {
                let report = node.report_of(id, with_details);
                spawn(async move { drop(reply.send(report.await)) }).detach();
            }
            (ShardMessage::ClusterSnapshot { reply }, Some(controller)) => {
                let _ = reply.send(controller.snapshot());
            }
            (message, Some(_)) => {
                unreachable!("a shard message reached the metadata thread: {message:?}")
            }
        }
    }
}

async fn run_stop_phase(controller: Option<Controller>, phase: StopPhase, done: StopReply) {
    match (controller, phase) {
        (Some(controller), StopPhase::Leaders) => controller.controlled_shutdown().await,
        (Some(controller), StopPhase::Connections) => controller.begin_shutdown(),
        (Some(controller), StopPhase::Logs) => controller.request_fencing(),
        (None, _) | (_, StopPhase::Exit) => {}
    }
    let _ = done.send(Ok(()));
}

fn respond<T: Send + 'static>(
    controller: &Controller,
    reply: remote::ReplySender<Result<T, ControllerError>>,
    work: impl AsyncFnOnce(Controller) -> Result<T, ControllerError> + 'static,
) {
    let controller = controller.clone();
    spawn(async move { drop(reply.send(work(controller).await)) }).detach();
}
