//! `corelog transaction describe-producers`: shows the producer state of partitions.

use std::collections::BTreeSet;
use std::io;
use std::process::ExitCode;

use corelog_client::{Admin, AdminError, Offset, ProducerDescription, TopicPartition};
use corelog_collections::{DynSort, InsertAll};
use serde::Serialize;

use crate::args::Format;
use crate::group::arguments::Scope;
use crate::moment::readable;
use crate::output::TextWriter;
use crate::table::{Table, dash};
use crate::{existing, output};

/// A producer in one partition.
pub(super) type PartitionProducer = (TopicPartition, ProducerDescription);

pub(super) async fn run(
    admin: &Admin,
    scopes: &[Scope],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let partitions = partitions_of(admin, scopes).await?;
    let (found, failures) = find(admin, &partitions).await?;
    let code = existing::report(admin, &failures, format).await;
    let rows: Vec<Row> = found.iter().map(Row::from).collect();
    output::finish(output::print(format, &rows, |out| write(&rows, out)), code)
}

/// The selected partitions, sorted and deduplicated.
pub(super) async fn partitions_of(
    admin: &Admin,
    scopes: &[Scope],
) -> anyhow::Result<Vec<TopicPartition>> {
    let mut partitions: BTreeSet<_> = scopes
        .iter()
        .filter_map(Scope::named)
        .flatten()
        .insert_all();
    let whole = scopes.iter().filter(|scope| scope.partitions.is_none());
    let whole: BTreeSet<&str> = whole.map(|scope| scope.topic.as_str()).insert_all();
    for (name, known) in existing::partitions(admin, &Vec::from_iter(whole)).await? {
        let indexes = known.iter().map(|known| known.partition);
        partitions.extend(indexes.map(|index| TopicPartition::new(name, index)));
    }
    Ok(partitions.into_iter().collect())
}

/// Returns the partitions' producers in order, and the per-partition errors.
pub(super) async fn find(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<(Vec<PartitionProducer>, Vec<AdminError>), AdminError> {
    let mut described = admin.describe_producers(partitions).await?;
    let (mut found, mut failures) = (Vec::new(), Vec::new());
    for (partition, producers) in partitions
        .iter()
        .filter_map(|it| described.remove_entry(it))
    {
        match producers {
            Ok(mut producers) => {
                producers.dyn_sort_by_key(|producer| producer.producer_id);
                found.extend(producers.into_iter().map(|it| (partition.clone(), it)));
            }
            Err(error) => failures.push(error),
        }
    }
    Ok((found, failures))
}

#[derive(Serialize)]
pub(super) struct Row {
    pub(super) topic: String,
    pub(super) partition: i32,
    producer_id: i64,
    producer_epoch: i16,
    last_sequence: Option<i32>,
    last_active: Option<String>,
    /// The first offset of its open transaction.
    pub(super) start_offset: Option<i64>,
}

impl From<&PartitionProducer> for Row {
    fn from((partition, producer): &PartitionProducer) -> Self {
        Self {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            producer_id: producer.producer_id.get(),
            producer_epoch: producer.producer_epoch.get(),
            last_sequence: producer.last_sequence.map(|sequence| sequence.get()),
            last_active: producer.last_timestamp.and_then(readable),
            start_offset: producer.open_since.map(Offset::get),
        }
    }
}

pub(super) fn write(rows: &[Row], out: &mut TextWriter) -> io::Result<()> {
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITION",
        "PRODUCER",
        "EPOCH",
        "LAST SEQUENCE",
        "LAST ACTIVE",
        "START OFFSET",
    ]);
    for row in rows {
        table.row([
            row.topic.clone(),
            row.partition.to_string(),
            row.producer_id.to_string(),
            row.producer_epoch.to_string(),
            dash(row.last_sequence),
            dash(row.last_active.as_ref()),
            dash(row.start_offset),
        ]);
    }
    table.write(out, "")
}
