//! `corelog transaction find-hanging`: finds open transactions that no coordinator will complete.
//!
//! A coordinator tracks a partition from before the transaction's first batch until after its
//! marker. So a transaction is hanging, regardless of age, if it is open both before and after the
//! coordinators are queried and none of them knows it.

use std::collections::BTreeSet;
use std::process::ExitCode;

use corelog_client::{
    Admin, AdminError, ErrorCode, PartitionIndex, TopicPartition, TransactionDescription,
    TransactionFilter,
};
use corelog_collections::InsertAll;
use corelog_protocol::TransactionState;

use super::producers::{PartitionProducer, Row, find, partitions_of, write};
use crate::args::Format;
use crate::group::arguments::Scope;
use crate::{existing, output};

pub(super) async fn run(
    admin: &Admin,
    scopes: &[Scope],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let partitions = match scopes {
        [] => all_partitions(admin).await?,
        scopes => partitions_of(admin, scopes).await?,
    };
    let (open, failures) = find_hanging(admin, &partitions).await?;
    let code = existing::report(admin, &failures, format).await;
    let rows: Vec<Row> = open.iter().map(Row::from).collect();
    let printed = output::print(format, &rows, |out| {
        if rows.is_empty() {
            let looked_at = partitions.len() - failures.len();
            return writeln!(out, "no transaction hangs in {looked_at} partitions");
        }
        write(&rows, out)?;
        writeln!(out)?;
        writeln!(
            out,
            "With ACLs, a transactional id that you may not describe looks hanging too."
        )?;
        writeln!(out, "To abort them:")?;
        for row in &rows {
            let (topic, partition) = (&row.topic, row.partition);
            let offset = row.start_offset.unwrap_or_default();
            writeln!(
                out,
                "  corelog transaction abort --topic {topic} --partition {partition} --start-offset {offset}"
            )?;
        }
        Ok(())
    });
    output::finish(printed, code)
}

/// Returns the producers whose transactions hang, and the per-partition errors.
pub(crate) async fn find_hanging(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<(Vec<PartitionProducer>, Vec<AdminError>), AdminError> {
    let (mut open, mut failures) = find(admin, partitions).await?;
    open.retain(|(_, producer)| producer.open_since.is_some());
    let known = known_transactions(admin, &open).await?;
    open.retain(|found| !known.iter().any(|transaction| will_end(transaction, found)));

    let again: BTreeSet<_> = open
        .iter()
        .map(|(partition, _)| partition.clone())
        .insert_all();
    let (now, failed_now) = find(admin, &Vec::from_iter(again)).await?;
    failures.extend(failed_now);
    open.retain(|(partition, before)| {
        let mut there = now.iter().filter(|(of, _)| of == partition);
        there.any(|(_, producer)| producer.open_since == before.open_since)
    });
    Ok((open, failures))
}

pub(crate) async fn all_partitions(admin: &Admin) -> Result<Vec<TopicPartition>, AdminError> {
    let mut partitions = Vec::new();
    for topic in admin.list_topics().await? {
        let indexes = (0..).take(topic.partitions).map(PartitionIndex::new);
        partitions.extend(indexes.map(|index| TopicPartition::new(topic.name.as_str(), index)));
    }
    Ok(partitions)
}

/// Describes these producers' transactions. An unreachable coordinator is an error, because it may
/// know more.
async fn known_transactions(
    admin: &Admin,
    open: &[PartitionProducer],
) -> Result<Vec<TransactionDescription>, AdminError> {
    let producers: BTreeSet<_> = open.iter().map(|(_, it)| it.producer_id).insert_all();
    if producers.is_empty() {
        return Ok(Vec::new());
    }
    let filter = TransactionFilter {
        producer_ids: producers.into_iter().collect(),
        ..TransactionFilter::default()
    };
    let listed = admin.list_transactions(&filter).await?;
    let ids: Vec<&str> = listed.iter().map(|it| &*it.transactional_id).collect();
    let mut described = admin.describe_transactions(&ids).await;
    // It has expired in between.
    described.retain(|it| {
        !matches!(
            it,
            Err(AdminError::Transaction {
                code: ErrorCode::TransactionalIdNotFound,
                ..
            })
        )
    });
    described.into_iter().collect()
}

/// True if this transaction's marker ends what the producer has open in the partition.
pub(super) fn will_end(
    transaction: &TransactionDescription,
    (partition, producer): &PartitionProducer,
) -> bool {
    let is_its_epoch = match transaction.state {
        TransactionState::Ongoing => transaction.producer_epoch == producer.producer_epoch,
        // The decision may have raised the epoch.
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => true,
        TransactionState::Empty
        | TransactionState::CompleteCommit
        | TransactionState::CompleteAbort => false,
    };
    transaction.producer_id == producer.producer_id
        && is_its_epoch
        && transaction.partitions.contains(partition)
}
