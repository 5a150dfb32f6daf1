//! Rebuilds the transaction state machine by replaying its `__transaction_state` partition.

use std::collections::BTreeMap;

use corelog_coordinator::transaction::LoadedState;
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::{TransactionRecord, TransactionValue};
use corelog_runtime::now;
use corelog_types::{ApiError, TransactionalId};

use super::event_loop::StateMachine;
use super::{CoordinatorContext, request_context};
use crate::coordination::coordinator_log::{Entry, LoadError, replay};

/// `has_served` is true for a reload after a failed append in the same leader epoch.
pub(super) async fn load(
    context: &CoordinatorContext,
    has_served: bool,
) -> Result<StateMachine, LoadError> {
    let started = now();
    let id = context.id;
    let mut values = BTreeMap::new();
    let records = replay(id, &context.partition, |entry| apply(entry, &mut values)).await?;

    let gone = || {
        ApiError::new(
            ErrorCode::NotCoordinator,
            "the transaction coordinator's partition was closed while it was loading",
        )
    };
    let shard = context.shard.upgrade();
    let shard = shard.ok_or_else(|| LoadError::Read(gone()))?;
    let image = shard.image();
    let coordinators = shard.max_transaction_coordinators(&image);
    let load = LoadedState {
        config: shard
            .coordinators
            .transactions()
            .config
            .per_coordinator(coordinators),
        epoch: context.epoch,
        values,
        is_reload: has_served || context.has_predecessor,
        available_since: match has_served {
            true => now(),
            false => shard.coordinators.transactions().shard_started,
        },
    };
    let machine = StateMachine::new(load, request_context(&image));
    shard.metrics.transaction_loads.increment();
    // Every partition of a new topic is empty, which is not worth logging.
    if records > 0 {
        tracing::info!(
            partition = %id,
            "loaded {} transactional ids, {} with an open transaction, from {records} records in {:?}",
            machine.transactional_id_count(),
            machine.open_transactions(),
            started.elapsed()
        );
    }
    Ok(machine)
}

/// Each record holds an id's complete state, so the last one wins.
fn apply(
    entry: Entry<'_>,
    values: &mut BTreeMap<TransactionalId, TransactionValue>,
) -> Result<(), String> {
    let Entry::Record { key, value, .. } = entry else {
        return Ok(());
    };
    let record = TransactionRecord::decode(key, value).map_err(|error| error.to_string())?;
    let Some(record) = record else {
        return Ok(());
    };
    let id = TransactionalId::try_from(record.transactional_id.as_str());
    let id = id.map_err(|rejection| rejection.message)?;
    match record.value {
        Some(value) => values.insert(id, value),
        None => values.remove(&id),
    };
    Ok(())
}
