//! Rebuilds the group state machine by replaying its `__consumer_offsets` partition.

use std::rc::Rc;

use corelog_coordinator::group::coordinator::Coordinator;
use corelog_coordinator::group::share::ShareGroupRecord;
use corelog_protocol::kafka::{DecodedGroupRecord, GroupRecord, GroupRecordError};
use corelog_runtime::now;

use super::CoordinatorContext;
use crate::coordination::coordinator_log::{Entry, LoadError, replay};

pub(super) async fn load(context: &CoordinatorContext) -> Result<Coordinator, LoadError> {
    let started = now();
    let mut machine = Coordinator::with_budget(context.config.clone(), Rc::clone(&context.budget));
    let (id, partition) = (context.id, &context.partition);
    let records = replay(id, partition, |entry| apply(entry, &mut machine)).await?;
    machine.loaded(now());
    context.metrics.group_loads.increment();
    context.stats.groups.set(machine.groups());
    match records {
        // Debug level: every partition of a new topic is empty.
        0 => tracing::debug!(partition = %id, "there are no groups to be loaded"),
        _ => tracing::info!(
            partition = %id,
            "loaded {} groups from {records} records in {:?}",
            machine.groups(),
            started.elapsed()
        ),
    }
    Ok(machine)
}

fn apply(entry: Entry<'_>, machine: &mut Coordinator) -> Result<(), GroupRecordError> {
    match entry {
        Entry::Marker(marker) => drop(machine.apply_marker(marker.producer_id, marker.outcome)),
        Entry::Record {
            key,
            value,
            transaction,
        } => match GroupRecord::decode(key, value)? {
            DecodedGroupRecord::Record(record) => match transaction {
                Some(producer) => machine.apply_in_transaction(producer, &record),
                None => machine.apply(&record),
            },
            // Superseded by the metadata hash since Kafka 4.1.
            DecodedGroupRecord::PartitionMetadata { .. } => {}
            DecodedGroupRecord::UnknownType { record_type } => {
                match ShareGroupRecord::decode(key, value).map_err(GroupRecordError::Key)? {
                    Some(record) => machine.apply_share_group(&record),
                    None => tracing::debug!(record_type, "skipped a record that only Kafka uses"),
                }
            }
        },
    }
    Ok(())
}
