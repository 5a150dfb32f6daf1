//! Finds out whether transactional records were aborted. Only a `read_committed` fetch says so, by
//! leaving them out, so the records that are shown are fetched a second time.

use corelog_client::{IsolationLevel, Offset, OffsetQuery, TopicPartition};
use serde::Serialize;

use super::partition_scan::FETCH_BYTES;
use super::row::RecordRow;
use super::topic_reader::TopicReader;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Committed,
    Aborted,
    /// At or above the last stable offset: its transaction, or an earlier one, is open.
    Pending,
    /// The leader has not said.
    Unknown,
}

/// See [`BatchSource::add_outcomes`](super::topic_reader::BatchSource::add_outcomes).
pub(super) async fn add(
    reader: &TopicReader,
    partition: &TopicPartition,
    mut rows: Vec<&mut RecordRow>,
) -> usize {
    let isolation = IsolationLevel::ReadCommitted;
    rows.retain(|it| it.transaction.is_some());
    if rows.is_empty() || reader.isolation == isolation {
        for row in rows {
            row.transaction = Some(Outcome::Committed);
        }
        return 0;
    }
    let (admin, queries) = (&reader.lookups, [(partition.clone(), OffsetQuery::Latest)]);
    let mut listed = admin.list_offsets_with_isolation(&queries, isolation).await;
    let Some(Ok(Some(last_stable))) = listed.remove(partition) else {
        return 0;
    };
    let (mut committed, mut fetched_until, mut bytes) = (Vec::new(), Offset::ZERO, 0);
    for row in rows {
        let offset = row.offset();
        if (fetched_until..last_stable.offset).contains(&offset) {
            let fetched = admin
                .fetch_batches(partition, offset, FETCH_BYTES, isolation)
                .await;
            let Some(fetched) = fetched.ok().filter(|it| it.next_offset > offset) else {
                break;
            };
            let batches = fetched.batches.iter().map(|it| it.view());
            committed = batches
                .map(|it| it.base_offset()..it.next_offset())
                .collect();
            fetched_until = fetched.next_offset;
            bytes += fetched.bytes;
        }
        row.transaction = Some(if offset >= last_stable.offset {
            Outcome::Pending
        } else if committed.iter().any(|it| it.contains(&offset)) {
            Outcome::Committed
        } else {
            Outcome::Aborted
        });
    }
    bytes
}
