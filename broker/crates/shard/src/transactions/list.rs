//! Collects transactional ids from the coordinators, for ListTransactions and for finding hanging
//! transactions.

use std::collections::BTreeSet;

use corelog_coordinator::transaction::{Description, Scope};
use corelog_metadata::TRANSACTIONS_TOPIC;
use corelog_protocol::{RouteHint, ShardId};
use corelog_runtime::yield_now;
use corelog_types::{Refusal, TopicPartition};
use futures_util::future::join_all;

use super::calls::OpenIn;
use super::serve::Request;
use super::stopping;
use crate::ledger::{not_certain, unavailable};
use crate::message::ShardMessage;
use crate::router::Router;
use crate::state::ShardState;

/// Ids filtered before yielding, since a client's pattern may be slow.
const IDS_PER_TURN: u64 = 256;

/// The merged responses of several coordinators.
#[derive(Debug, Default)]
pub struct Listing {
    pub(super) ids: Vec<Description>,
    /// The `__transaction_state` partitions whose coordinators responded.
    pub(super) ledgers: Vec<TopicPartition>,
    /// The error of a coordinator that did not respond. If set, `ids` may be incomplete.
    pub(super) gap: Option<Refusal>,
}

impl ShardState {
    /// The transactional ids that are coordinated on this shard.
    pub(crate) async fn list_transactions(&self, scope: Scope) -> Listing {
        let mut listing = Listing::default();
        for ledger in self.transaction_ledgers(&self.image()) {
            let request = |reply| Request::List(scope, reply);
            let listed = async {
                let coordinator = self.transaction_coordinator(ledger)?;
                coordinator.partition.check_certain().map_err(not_certain)?;
                coordinator.line.ask(request).await
            };
            match listed.await {
                Ok(ids) => {
                    listing.ids.extend(ids);
                    listing.ledgers.push(ledger);
                }
                Err(refusal) => listing.gap = listing.gap.or(Some(refusal)),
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
        passes: impl Fn(&Description) -> bool,
    ) -> Result<Vec<Description>, Refusal> {
        let Listing { mut ids, gap, .. } = self.listing(Scope::All, passes).await;
        if let Some(refusal) = gap {
            return Err(refusal);
        }
        ids.sort_unstable_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(ids)
    }

    /// The unfinished transactions that include `partition`, from all coordinators in the cluster.
    /// Shards may have different images, so completeness is judged by which coordinators responded.
    pub(super) async fn open_in(&self, partition: TopicPartition) -> Listing {
        let passes = |it: &Description| it.partitions.contains(&partition);
        let mut listing = self.listing(Scope::Open, passes).await;
        let image = self.image();
        let Some(topic) = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal) else {
            return listing;
        };
        let ledgers = topic
            .indexed_partitions()
            .map(|(partition, _)| TopicPartition {
                topic_id: topic.id,
                partition,
            });
        let mut silent: BTreeSet<_> = ledgers.collect();
        let leaders = silent
            .iter()
            .filter_map(|it| self.shard.leader_of(&image, *it));
        let others = leaders.filter(|it| it.broker != self.broker_id());
        let others: BTreeSet<_> = others.map(|it| (it.broker, it.shard)).collect();
        let call = OpenIn { partition };
        let ask = |(broker, shard)| self.ask_another_broker(RouteHint { broker, shard }, &call);
        for answer in join_all(others.into_iter().map(ask)).await {
            match answer {
                Ok(open) => {
                    listing.ids.extend(open.ids);
                    listing.ledgers.extend(open.ledgers);
                }
                Err(refusal) => listing.gap = listing.gap.or(Some(refusal)),
            }
        }
        for ledger in &listing.ledgers {
            silent.remove(ledger);
        }
        listing.gap = silent.first().map(|ledger| {
            listing.gap.take().unwrap_or_else(|| {
                let number = ledger.partition;
                unavailable(&format!(
                    "the coordinator of {TRANSACTIONS_TOPIC}-{number} is unavailable or loading"
                ))
            })
        });
        listing
    }

    /// Queries this broker's shards one at a time, filtering each response by `passes`.
    async fn listing(&self, scope: Scope, passes: impl Fn(&Description) -> bool) -> Listing {
        let _turn = self.shard.transactions.listing.acquire(1).await;
        let mut listing = Listing::default();
        for shard in (0..self.shards()).map(ShardId::new) {
            let Listing { ids, ledgers, gap } = self.listing_of(shard, scope).await;
            listing.ledgers.extend(ledgers);
            listing.gap = listing.gap.or(gap);
            for (number, it) in (1..).zip(ids) {
                if number % IDS_PER_TURN == 0 {
                    yield_now().await;
                }
                if passes(&it) {
                    listing.ids.push(it);
                }
            }
        }
        listing
    }

    async fn listing_of(&self, shard: ShardId, scope: Scope) -> Listing {
        if shard == self.shard_id() {
            return self.shard.list_transactions(scope).await;
        }
        let forwarder = self.shard.request_forwarder(shard);
        forwarder.room().await;
        let answer = forwarder.send(|reply| ShardMessage::ListTransactions { scope, reply });
        answer.await.unwrap_or_else(|| Listing {
            gap: Some(stopping()),
            ..Listing::default()
        })
    }
}
