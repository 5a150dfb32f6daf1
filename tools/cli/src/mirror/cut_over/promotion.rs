//! Makes mirrors writable, stores where they agree with their source, and aborts the transactions
//! that are open in the copied records. No coordinator of this cluster knows those.

use std::time::Duration;

use anyhow::{Context, anyhow};
use corelog_cli_core::mirror::offsets::{copied_ends, own_offsets};
use corelog_cli_core::mirror::state::{AbortedTransaction, Promotion};
use corelog_cli_core::mirror::state_topic::StateTopic;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_cli_core::mirror::{now, partitions_of};
use corelog_client::{
    Admin, IsolationLevel, Mirror, OffsetQuery, ProducerDescription, TopicPartition,
};
use tokio::time::timeout;

use super::Outcome;

/// A failover waits no longer for the state topic, or for a partition without a leader.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const REPEAT: &str = "the promotion may be incomplete, so run the command again";

type OpenTransactions = anyhow::Result<Vec<(TopicPartition, ProducerDescription)>>;

/// Returns an outcome for each mirror, in their order, and then one for each topic that has none.
pub(super) async fn make_writable(
    admin: &Admin,
    state: &StateTopic,
    snapshot: &Snapshot,
    has_stopped: &dyn Fn(&Mirror) -> bool,
) -> anyhow::Result<Vec<Outcome>> {
    let mirrors = &snapshot.mirrors;
    let mut promotions = begin(admin, snapshot, has_stopped).await;
    // The second write stands in for this one, unless the command is interrupted.
    drop(store(state, mirrors, &promotions).await);
    let ids = Vec::from_iter(mirrors.iter().map(|it| it.id));
    let results = admin.promote_mirrors(&ids).await.context(REPEAT)?;
    let promoted = Vec::from_iter(results.iter().map(|it| it.as_ref().ok()));
    let open = find_open_transactions(admin, mirrors, &promoted, &mut promotions).await?;
    let stored = store(state, mirrors, &promotions).await;

    let mut outcomes = Vec::new();
    for ((mirror, result), open) in mirrors.iter().zip(&results).zip(open) {
        let mut outcome = Outcome {
            topic: mirror.name.clone(),
            promoted: result.is_ok(),
            already_promoted: mirror.promoted_epoch.is_some(),
            error: result.as_ref().err().map(ToString::to_string),
            ..Outcome::default()
        };
        if let Err(error) = outcome.abort(admin, open).await {
            outcome.error = Some(format!(
                "a copied transaction may still be open, so run the command again: {error:#}"
            ));
        }
        if let Err(error) = &stored {
            outcome.warn(format!(
                "its ends, which a reversal needs, were not stored: {error:#}"
            ));
        }
        outcomes.push(outcome);
    }
    let refused = snapshot
        .refusals()
        .filter(|(topic, _)| mirrors.iter().all(|it| it.name != **topic));
    outcomes.extend(refused.map(|(topic, problem)| Outcome {
        topic: topic.clone(),
        error: Some(format!("it has no mirror: {problem}")),
        ..Outcome::default()
    }));
    Ok(outcomes)
}

/// What is to be stored for each mirror. An earlier version's promotion cannot be told afterwards.
async fn begin(
    admin: &Admin,
    snapshot: &Snapshot,
    has_stopped: &dyn Fn(&Mirror) -> bool,
) -> Vec<Option<Promotion>> {
    let admin = admin.with_timeouts(STORE_TIMEOUT, STORE_TIMEOUT);
    let latest = Vec::from_iter(
        snapshot
            .mirrors
            .iter()
            .flat_map(partitions_of)
            .map(|it| (it, OffsetQuery::Latest)),
    );
    let (ends, stable) = tokio::join!(
        copied_ends(&admin, &snapshot.mirrors),
        admin.list_offsets_with_isolation(&latest, IsolationLevel::ReadCommitted)
    );
    let promotions = snapshot
        .mirrors
        .iter()
        .map(|mirror| match mirror.promoted_epoch {
            Some(_) => snapshot
                .state
                .promotion(mirror)
                .filter(|it| !it.is_complete)
                .cloned(),
            None => Some(Promotion {
                at: now(),
                source_cluster_id: mirror.source_cluster_id.clone(),
                source_topic_id: mirror.source_topic_id,
                first_epoch: mirror.first_epoch,
                is_complete: false,
                had_stopped: has_stopped(mirror),
                ends: partitions_of(mirror)
                    .map(|it| ends[&it].clone().unwrap_or_default())
                    .collect(),
                aborted: Vec::new(),
                stable_ends: partitions_of(mirror)
                    .map(|it| {
                        stable[&it]
                            .as_ref()
                            .ok()
                            .and_then(|it| Some(it.as_ref()?.offset))
                            .unwrap_or_default()
                    })
                    .collect(),
            }),
        });
    promotions.collect()
}

async fn store(
    state: &StateTopic,
    mirrors: &[Mirror],
    promotions: &[Option<Promotion>],
) -> anyhow::Result<()> {
    if promotions.iter().all(Option::is_none) {
        return Ok(());
    }
    let writing = async {
        state.refresh().await?;
        // Another command may have been first.
        let is_due = |mirror| {
            !state
                .get()
                .promotion(mirror)
                .is_some_and(|it| it.is_complete)
        };
        let due = mirrors.iter().zip(promotions).filter(|it| is_due(it.0));
        let changes = due.filter_map(|(mirror, it)| Some(it.as_ref()?.stored_for(mirror.id)));
        state.write(changes.collect()).await
    };
    timeout(STORE_TIMEOUT, writing)
        .await
        .context("the state topic does not answer")?
}

/// Also completes the promotion of each mirror whose partitions all answer.
async fn find_open_transactions(
    admin: &Admin,
    before: &[Mirror],
    promoted: &[Option<&Mirror>],
    promotions: &mut [Option<Promotion>],
) -> anyhow::Result<Vec<OpenTransactions>> {
    let mirrors = Vec::from_iter(promoted.iter().flatten().copied().cloned());
    let partitions = Vec::from_iter(mirrors.iter().flat_map(partitions_of));
    let ends = copied_ends(admin, &mirrors).await;
    let starts = own_offsets(admin, &partitions, OffsetQuery::Earliest).await;
    let mut producers = admin
        .describe_producers(&partitions)
        .await
        .context(REPEAT)?;
    let all = promoted
        .iter()
        .zip(promotions)
        .zip(before)
        .map(|((mirror, promotion), before)| {
            let (mut open, mut copied) = (Vec::new(), Vec::new());
            for (index, partition) in mirror.iter().flat_map(|it| partitions_of(it)).enumerate() {
                let [start, end] =
                    [&starts, &ends].map(|it| it[&partition].clone().map_err(|it| anyhow!(it)));
                let (start, end) = (start?, end?);
                let described = producers
                    .remove(&partition)
                    .expect("each partition has a result")?;
                let described = described
                    .into_iter()
                    .filter(|it| it.open_since.is_some_and(|first| first < end));
                open.extend(described.map(|it| (partition.clone(), it)));
                // A broker names no end below its log start offset.
                let earlier = promotion
                    .as_ref()
                    .and_then(|it| it.ends.get(index).copied());
                copied.push(if end > start {
                    end
                } else {
                    earlier.unwrap_or_default()
                });
            }
            if let (Some(_), Some(promotion)) = (mirror, promotion) {
                promotion.aborted = open.iter().map(aborted).collect();
                // The broker aborts a transaction by itself once it has been open for long.
                let mut earlier = (0..).zip(promotion.stable_ends.iter().zip(&promotion.ends));
                let is_listed = |index, first| {
                    promotion
                        .aborted
                        .iter()
                        .any(|it| (it.partition.get(), it.first_offset) == (index, first))
                };
                if before.promoted_epoch.is_none()
                    && earlier
                        .all(|(index, (stable, end))| stable >= end || is_listed(index, *stable))
                {
                    promotion.stable_ends.clear();
                }
                (promotion.is_complete, promotion.ends) = (true, copied);
            }
            Ok(open)
        });
    Ok(all.collect())
}

fn aborted((partition, producer): &(TopicPartition, ProducerDescription)) -> AbortedTransaction {
    AbortedTransaction {
        partition: partition.partition,
        producer_id: producer.producer_id,
        first_offset: producer.open_since.unwrap_or_default(),
    }
}

impl Outcome {
    async fn abort(&mut self, admin: &Admin, open: OpenTransactions) -> anyhow::Result<()> {
        for it in open? {
            admin.abort_transaction(&it.0, &it.1).await?;
            self.aborted_transactions.push(aborted(&it));
        }
        Ok(())
    }
}
