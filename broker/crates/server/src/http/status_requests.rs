//! Gives the metadata thread what `/health` and `/metrics` would return, for DescribeNode.

use std::sync::Arc;

use corelog_controller::NodeStatus;
use corelog_runtime::remote::{self, ReplyReceiver, ReplySender};
use corelog_telemetry::Trouble;
use futures_util::future::{OptionFuture, join};
use tokio::sync::mpsc;

use super::metrics_text;
use super::snapshots::StatsCollector;

const QUEUED_MAX: usize = 64;

/// Asks the HTTP thread, from any thread.
#[derive(Clone)]
pub(crate) struct StatusRequests(mpsc::Sender<Request>);

struct Request {
    with_metrics: bool,
    reply: ReplySender<NodeStatus>,
}

impl StatusRequests {
    /// Also returns the task that responds.
    pub(super) fn new(snapshots: Arc<StatsCollector>) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, requests) = mpsc::channel(QUEUED_MAX);
        (Self(sender), respond(snapshots, requests))
    }

    /// `None` if the queue is full, or the thread has ended.
    pub(crate) fn ask(&self, with_metrics: bool) -> Option<ReplyReceiver<NodeStatus>> {
        let (reply, response) = remote::channel();
        let sent = self.0.try_send(Request {
            with_metrics,
            reply,
        });
        sent.is_ok().then_some(response)
    }
}

/// All waiting requests share one query of the shards.
async fn respond(snapshots: Arc<StatsCollector>, mut requests: mpsc::Receiver<Request>) {
    let mut waiting: Vec<Request> = Vec::new();
    while requests.recv_many(&mut waiting, QUEUED_MAX).await > 0 {
        let with_metrics = waiting.iter().any(|it| it.with_metrics);
        let metrics = OptionFuture::from(with_metrics.then(|| metrics_text(&snapshots, false)));
        let (troubles, metrics) = join(current_troubles(&snapshots), metrics).await;
        for request in waiting.drain(..) {
            let _ = request.reply.send(NodeStatus {
                version: snapshots.version,
                troubles: troubles.clone(),
                metrics: metrics.as_ref().filter(|_| request.with_metrics).cloned(),
            });
        }
    }
}

async fn current_troubles(snapshots: &StatsCollector) -> Vec<Trouble> {
    let (shards, cluster) = join(snapshots.collect(), snapshots.cluster()).await;
    snapshots.troubles(&shards, cluster)
}
