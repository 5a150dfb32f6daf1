//! Collects the shards' parts of the broker's load report.

use corelog_metadata::LoadReport;
use corelog_runtime::{MeshSender, remote};
use corelog_shard::ShardMessage;

/// `None` if a shard has stopped.
pub(super) async fn collect(mesh: MeshSender<ShardMessage>, shards: usize) -> Option<LoadReport> {
    let mut responses = Vec::new();
    for shard in 0..shards {
        let (reply, response) = remote::channel();
        mesh.send(shard, ShardMessage::ReportLoad { reply }).await;
        responses.push(response);
    }
    let mut report = LoadReport::default();
    for response in responses {
        let part = response.await.ok()?;
        report.disk = report.disk.or(part.disk);
        report.topics.extend(part.topics);
    }
    Some(report)
}
