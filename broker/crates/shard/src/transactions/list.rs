//! The transactional ids of all coordinators.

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

/// So many ids are looked at before others have their turn: a stranger's pattern may be slow.
const IDS_PER_TURN: u64 = 256;

/// What the coordinators have said.
#[derive(Debug, Default)]
pub struct Listing {
    pub(super) ids: Vec<Description>,
    /// Those whose coordinators have answered.
    pub(super) ledgers: Vec<TopicPartition>,
    /// Why one of them has said nothing. Then an id that is not listed may exist all the same.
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
    /// The transactional ids of this broker that pass, in order of their names. All of them, or an error.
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

    /// The transactions that the coordinators of the whole cluster will end in a partition. Images differ from shard
    /// to shard, so it counts who has answered, not who was asked.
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
                    "the coordinator of {TRANSACTIONS_TOPIC}-{number} is away or loading"
                ))
            })
        });
        listing
    }

    /// Asks one shard of this broker after the other, and keeps of each only what passes.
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
