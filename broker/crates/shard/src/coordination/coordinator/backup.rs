//! Gives tiered storage a coordinator's committed offsets, which a restore brings back.

use std::pin::pin;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::{Task, spawn, yield_now};
use corelog_tiering::{StoredGroup, StoredOffset};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

use super::GroupCoordinator;
use super::request::Request;
use crate::coordination::coordinator_log::no_lease;
use crate::state::ShardState;

/// The offsets that are copied without a yield.
pub(super) const PAGE_OFFSETS: usize = 2048;

/// The task must be dropped when the coordinator of `id` closes.
pub(super) fn start(shard: &Rc<ShardState>, id: TopicPartition) -> Option<Task<()>> {
    let tiering = Rc::clone(&shard.tiering.get()?.shared);
    let shard = Rc::downgrade(shard);
    let read = move || -> LocalBoxFuture<'static, _> {
        let shard = shard.upgrade();
        let coordinator = shard.and_then(|it| it.coordinators.groups().get(id));
        Box::pin(async move { coordinator?.stored_groups().await })
    };
    Some(spawn(
        tiering.write_group_offsets(id.partition, Box::new(read)),
    ))
}

impl GroupCoordinator {
    /// The durable offsets, if this coordinator has loaded and holds its lease.
    async fn stored_groups(&self) -> Option<Vec<StoredGroup>> {
        let (mut groups, mut last) = (Vec::new(), None);
        loop {
            let after = last.take();
            let request = (self.event_queue).ask(|reply| Request::CommittedPage { after, reply });
            let page = self.partition.as_leader(no_lease, pin!(request)).await;
            for group in page.ok()? {
                let offsets = group.offsets.into_iter();
                let offsets = offsets.filter_map(|(topic_id, partition, it)| {
                    Some(StoredOffset {
                        topic_id,
                        partition,
                        offset: Offset::from_sentinel(it.offset)?,
                        metadata: it.metadata,
                    })
                });
                let offsets = Vec::from_iter(offsets);
                if !offsets.is_empty() {
                    groups.push(StoredGroup {
                        name: group.group_id.to_string(),
                        is_share_group: group.is_share_group,
                        offsets,
                    });
                }
                last = Some(group.group_id);
            }
            if last.is_none() {
                return Some(groups);
            }
            yield_now().await;
        }
    }
}
