//! A share session that tells the model what it sends and receives.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset};

use super::super::clients::tiered::local_start;
use super::super::model::PartitionId;
use super::super::plan::Node;
use super::connection::{
    AcknowledgeType, Acknowledgements, RecordId, Request, Response, ShareConnection,
};
use super::model::{DeliveryId, Leadership, NOT_HELD};
use super::queue::Queue;
use super::settings::Special;

/// A leader warns of this when it drops a share-partition with all its locks.
const FAILED_WRITE: &str = "a share group cannot use a partition";

pub(super) struct Session {
    queue: Rc<Queue>,
    node: Node,
    pub(super) connection: ShareConnection,
    /// The latest delivery of each offset, until it is acknowledged. Its lock may have expired.
    held: BTreeMap<(PartitionId, Offset), DeliveryId>,
}

impl Session {
    pub(super) async fn dial(queue: &Rc<Queue>, node: Node, member: &'static str) -> Option<Self> {
        Some(Self {
            queue: Rc::clone(queue),
            node,
            connection: ShareConnection::dial(&queue.cluster, node, member).await?,
            held: BTreeMap::new(),
        })
    }

    pub(super) fn held(&self) -> Vec<RecordId> {
        self.held.values().map(|it| it.record).collect()
    }

    /// Returns `None` if the session is lost.
    pub(super) async fn send(
        &mut self,
        request: Request,
        acknowledgements: Acknowledgements,
    ) -> Option<Response> {
        let queue = Rc::clone(&self.queue);
        let sent_at = queue.cluster.world.age();
        let mut fetched = BTreeMap::new();
        if let Request::Fetch(fetch) = &request {
            for &id in &fetch.partition_ids {
                fetched.insert(id, self.leadership(id));
                *queue.model().unanswered_fetches.entry(id).or_default() += 1;
            }
        }
        for (record, decision) in &acknowledgements {
            let id = self.held[&(record.partition_id, record.offset)];
            queue.model().acknowledging(id, *decision);
            queue.note_acknowledgement(self.node);
        }
        let result = self.connection.send(&request, &acknowledgements).await?;
        for id in fetched.keys() {
            *queue.model().unanswered_fetches.get_mut(id).unwrap() -= 1;
        }
        let response = result
            .map_err(|it| queue.expect("a session", it, &[]))
            .ok()?;
        for id in self.held.values() {
            queue.model().was_held(*id, sent_at);
        }
        self.record_results(&acknowledgements, &response, sent_at);
        for error in response.fetch_errors.values() {
            queue.expect("a share fetch", *error, &[]);
        }
        if let Request::Fetch(fetch) = &request {
            let is_within_limit = response.acquired.len() <= fetch.max_records as usize;
            assert!(is_within_limit || !fetch.is_record_limit, "{response:?}");
        }
        for &(record, count) in &response.acquired {
            let id = record.partition_id;
            let leadership = self.leadership(id).filter(|it| fetched[&id] == Some(*it));
            let delivery = queue
                .model()
                .delivered((record, count), leadership, sent_at);
            self.held.insert((id, record.offset), delivery);
            if queue.settings.special == Some(Special::Tiered)
                && record.offset < local_start(&queue.cluster, id)
            {
                queue.cluster.model().count("deliveries from the store");
            }
        }
        Some(response)
    }

    fn record_results(&mut self, all: &Acknowledgements, response: &Response, sent_at: Duration) {
        let mut model = self.queue.model();
        let ids = Vec::from_iter(
            all.keys()
                .map(|it| self.held[&(it.partition_id, it.offset)]),
        );
        for ids in ids.chunk_by(|one, next| one.record.partition_id == next.record.partition_id) {
            let partition_id = ids[0].record.partition_id;
            let result = response.acknowledge_results[&partition_id];
            self.queue.expect("an acknowledgement", result, &NOT_HELD);
            let leadership = self.leadership(partition_id);
            if NOT_HELD.contains(&result) && ids.iter().all(|id| model.is_locked(*id, leadership)) {
                model.report(ids[0].record, Err("loses its lock early".to_owned()));
            }
            for id in ids {
                model.acknowledged(*id, result, sent_at);
                if (all[&id.record], result) != (AcknowledgeType::Renew, ErrorCode::None) {
                    self.held.remove(&(partition_id, id.record.offset));
                }
            }
        }
    }

    fn leadership(&self, partition_id: PartitionId) -> Option<Leadership> {
        let (cluster, node) = (&self.queue.cluster, self.node);
        let machine = cluster.machine(node).address();
        Some(Leadership {
            node,
            epoch: cluster.leader_offsets().current_epoch(node, partition_id)?,
            failures: cluster.event_log.count(machine, FAILED_WRITE),
            closings: cluster.shard_moves.closings(node, partition_id),
        })
    }
}
