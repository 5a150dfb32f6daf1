//! Finds the tombstones in a table's source, of which a store that was loaded from it has no trace.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::time::Duration;

use corelog_client::{Consumer, Offset, OffsetQuery, Timestamp, TopicPartition};

use crate::error::StreamsError;
use crate::instance::Instance;
use crate::topology::StoreSpec;

const POLL_BATCHES: usize = 16;
/// A poll does not return for a transaction marker.
const POLL_TIMEOUT: Duration = Duration::from_millis(10);

/// The stored keys that have a tombstone before `end`. They may have got a row again since.
pub(crate) async fn deleted_keys(
    instance: &Instance,
    spec: &StoreSpec,
    partition: &TopicPartition,
    end: Offset,
) -> Result<BTreeSet<Vec<u8>>, StreamsError> {
    let _permit = instance.restores.acquire().await;
    let partitions = slice::from_ref(partition);
    let start = instance
        .list_offsets(partitions, OffsetQuery::Earliest)
        .await?[partition];
    let end = end.min(
        instance
            .list_offsets(partitions, OffsetQuery::Latest)
            .await?[partition],
    );
    let ahead = instance.settings.task.max_timestamp_ahead.as_millis();
    let latest = Timestamp::now().saturating_add(i64::try_from(ahead).unwrap_or(i64::MAX));
    let mut consumer = Consumer::new(&instance.settings.consumer()).await?;
    consumer.assign(partitions).await?;
    consumer.seek_committed(partition, &start.into()).await?;
    let mut keys = BTreeSet::new();
    while consumer.position(partition)?.unwrap_or(start) < end {
        for batch in consumer.poll_batches(POLL_TIMEOUT, POLL_BATCHES).await? {
            batch.for_each_record(|record| {
                // It is for the load of the table to report a bad record.
                if record.offset < end
                    && record.value.is_none()
                    && let Ok(Ok(Some((key, _)))) =
                        catch_unwind(AssertUnwindSafe(|| spec.entry_of(record, latest)))
                {
                    keys.insert(key);
                }
            })?;
        }
    }
    Ok(keys)
}
