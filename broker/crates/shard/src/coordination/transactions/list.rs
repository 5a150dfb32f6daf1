//! Collects transactional ids from the coordinators, for ListTransactions and for finding hanging
//! transactions.

use std::collections::BTreeSet;
use std::pin::pin;

use corelog_collections::{DynSort, InsertAll};
use corelog_coordinator::transaction::{ListFilter, TransactionSummary};
use corelog_metadata::TRANSACTIONS_TOPIC;
use corelog_protocol::{RouteHint, ShardId};
use corelog_runtime::yield_now;
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::{LocalBoxFuture, join_all};

use super::calls::ListOpenTransactions;
use super::event_loop::Request;
use super::stopping;
use crate::coordination::coordinator_log::{no_lease, unavailable};
use crate::routing::router::Router;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;

/// Ids filtered before yielding, since a client's pattern may be slow.
const IDS_PER_YIELD: u64 = 256;

/// The merged responses of several coordinators.
#[derive(Debug, Default)]
pub struct TransactionListing {
    pub(super) ids: Vec<TransactionSummary>,
    /// The `__transaction_state` partitions whose coordinators responded.
    pub(super) coordinator_logs: Vec<TopicPartition>,
    /// The error of a coordinator that did not respond. If set, `ids` may be incomplete.
    pub(super) gap: Option<ApiError>,
}

impl ShardState {
    /// The transactional ids that are coordinated on this shard.
    pub(crate) async fn list_transactions(&self, scope: ListFilter) -> TransactionListing {
        let mut listing = TransactionListing::default();
        for coordinator_log in self.transaction_log_partitions(&self.image()) {
            let request = |reply| Request::List(scope, reply);
            let listed = async {
                let coordinator = self.transaction_coordinator(coordinator_log)?;
                // The coordinators' grace periods would add up.
                coordinator.partition.check_lease().map_err(no_lease)?;
                let request = pin!(coordinator.event_queue.ask(request));
                coordinator.partition.as_leader(no_lease, request).await
            };
            match listed.await {
                Ok(ids) => {
                    listing.ids.extend(ids);
                    listing.coordinator_logs.push(coordinator_log);
                }
                Err(rejection) => listing.gap = listing.gap.or(Some(rejection)),
            }
        }
        listing
    }
}

impl Router {
    /// This broker's transactional ids that match `passes`, sorted by name. Fails rather than
    /// return a partial list.
    pub async fn list_transactions(
        &self,
        passes: impl Fn(&TransactionSummary) -> bool,
    ) -> Result<Vec<TransactionSummary>, ApiError> {
        let TransactionListing { mut ids, gap, .. } = self.listing(ListFilter::All, &passes).await;
        if let Some(rejection) = gap {
            return Err(rejection);
        }
        ids.dyn_sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(ids)
    }

    /// The unfinished transactions that include `partition`, from all coordinators in the cluster.
    /// Shards may have different images, so completeness is judged by which coordinators responded.
    pub(super) async fn open_in(&self, partition: TopicPartition) -> TransactionListing {
        let passes = |it: &TransactionSummary| it.partitions.contains(&partition);
        let mut listing = self.listing(ListFilter::Open, &passes).await;
        let image = self.image();
        let Some(topic) = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal) else {
            return listing;
        };
        let coordinator_logs = topic
            .indexed_partitions()
            .map(|(partition, _)| TopicPartition {
                topic_id: topic.id,
                partition,
            });
        let mut silent: BTreeSet<_> = coordinator_logs.insert_all();
        let leaders = silent
            .iter()
            .filter_map(|it| self.shard.leader_of(&image, *it));
        let others = leaders.filter(|it| it.broker != self.broker_id());
        let mut others: Vec<_> = others.map(|it| (it.broker, it.shard)).collect();
        others.dyn_sort();
        others.dedup();
        let call = ListOpenTransactions { partition };
        let ask = |(broker, shard)| self.call_remote_broker(RouteHint { broker, shard }, &call);
        for response in join_all(others.into_iter().map(ask)).await {
            match response {
                Ok(open) => {
                    listing.ids.extend(open.ids);
                    listing.coordinator_logs.extend(open.coordinator_logs);
                }
                Err(rejection) => listing.gap = listing.gap.or(Some(rejection)),
            }
        }
        for coordinator_log in &listing.coordinator_logs {
            silent.remove(coordinator_log);
        }
        listing.gap = silent.first().map(|coordinator_log| {
            listing.gap.take().unwrap_or_else(|| {
                let number = coordinator_log.partition;
                unavailable(&format!(
                    "the coordinator of {TRANSACTIONS_TOPIC}-{number} is unavailable or loading"
                ))
            })
        });
        listing
    }

    /// Queries this broker's shards one at a time, filtering each response by `passes`.
    fn listing<'a>(
        &'a self,
        scope: ListFilter,
        passes: &'a dyn Fn(&TransactionSummary) -> bool,
    ) -> LocalBoxFuture<'a, TransactionListing> {
        Box::pin(async move {
            let _guard = self
                .shard
                .coordinators
                .transactions()
                .listing
                .acquire(1)
                .await;
            let mut listing = TransactionListing::default();
            for shard in (0..self.shards()).map(ShardId::new) {
                let TransactionListing {
                    ids,
                    coordinator_logs,
                    gap,
                } = self.listing_of(shard, scope).await;
                listing.coordinator_logs.extend(coordinator_logs);
                listing.gap = listing.gap.or(gap);
                for (number, it) in (1..).zip(ids) {
                    if number % IDS_PER_YIELD == 0 {
                        yield_now().await;
                    }
                    if passes(&it) {
                        listing.ids.push(it);
                    }
                }
            }
            listing
        })
    }

    async fn listing_of(&self, shard: ShardId, scope: ListFilter) -> TransactionListing {
        if shard == self.shard_id() {
            return self.shard.list_transactions(scope).await;
        }
        let forwarder = self.shard.mesh.forwarders().query(shard);
        forwarder.wait_for_capacity().await;
        let response = forwarder.send(|reply| ShardMessage::ListTransactions { scope, reply });
        response.await.unwrap_or_else(|| TransactionListing {
            gap: Some(stopping()),
            ..TransactionListing::default()
        })
    }
}
