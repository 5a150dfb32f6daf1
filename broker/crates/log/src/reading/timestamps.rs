//! Offset lookup by timestamp, for ListOffsets.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::record::scan::{ScanRules, ScannedRecord, scan_uncompressed};
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use corelog_protocol::{Compression, Offset, Timestamp, TimestampType};
use corelog_runtime::{spawn, yield_now};
use futures_util::future::LocalBoxFuture;
use zerocopy::FromBytes;

use crate::ReadError;
use crate::partition::PartitionLog;
use crate::resources::Resources;

impl PartitionLog {
    /// The first record at or after `timestamp` among those below `until`, with its own timestamp.
    pub fn find_timestamp(
        &self,
        timestamp: Timestamp,
        until: Offset,
    ) -> LocalBoxFuture<'_, Result<Option<(Timestamp, Offset)>, ReadError>> {
        self.find_timestamp_within(timestamp, Offset::ZERO..until)
    }

    /// Like [`PartitionLog::find_timestamp`], among the records of `offsets`.
    #[doc(hidden)]
    pub fn find_timestamp_within(
        &self,
        timestamp: Timestamp,
        offsets: Range<Offset>,
    ) -> LocalBoxFuture<'_, Result<Option<(Timestamp, Offset)>, ReadError>> {
        Box::pin(async move {
            let segments: Vec<_> = self.state().segments().values().cloned().collect();
            let (mut from, until) = (self.log_start_offset().max(offsets.start), offsets.end);
            let known_end = self.completeness.end_before_withheld(offsets.start, until);
            if known_end < until {
                return Err(self.withheld_at(known_end));
            }
            let indexes = &self.shard_segments.indexes;
            for (number, segment) in segments.iter().enumerate() {
                let largest = indexes.largest_timestamp(segment).await;
                if segment.is_sealed() && largest.is_some_and(|it| it < timestamp.get()) {
                    continue;
                }
                indexes.load(segment).await;
                let (named, its_timestamp) = {
                    let index = segment.index.borrow();
                    let named = index.offset_before_timestamp(timestamp.get());
                    (named, index.timestamp_at(named))
                };
                from = from.max(segment.base_offset());
                if named > from && self.is_older_at(named, its_timestamp, timestamp).await {
                    from = named;
                }
                let next = segments.get(number + 1).map(|it| it.base_offset());
                let Some(end) = next.filter(|it| *it < until && timestamp.get() >= 0) else {
                    break;
                };
                // The segment's largest timestamp may be that of a deleted record. Then the next
                // segments are skipped by their indexes too.
                if let found @ Some(_) = self.find_timestamp_from(timestamp, from, end).await? {
                    return Ok(found);
                }
                from = from.max(end);
            }
            self.find_timestamp_from(timestamp, from, until).await
        })
    }

    /// Verifies a time index entry, since that index has no checksum: the batch at `offset` must
    /// have the timestamp `names`, and be older than `sought`.
    async fn is_older_at(&self, offset: Offset, names: Option<i64>, sought: Timestamp) -> bool {
        let _only_one = self.resources.searching.acquire(1).await;
        let Ok(read) = self.read(offset, self.log_end_offset(), 1).await else {
            return false;
        };
        let bytes = read.slices.iter().flat_map(|slice| slice.iter().copied());
        let header: Vec<u8> = bytes.take(BATCH_HEADER_BYTES).collect();
        BatchHeader::ref_from_bytes(&header).is_ok_and(|header| {
            let found = header.max_timestamp.get();
            Some(found) == names && found < sought.get()
        })
    }

    /// The first record with the largest timestamp, if it is below `until`.
    pub fn find_largest_timestamp(
        &self,
        until: Offset,
    ) -> LocalBoxFuture<'_, Result<Option<(Timestamp, Offset)>, ReadError>> {
        Box::pin(async move {
            let segments: Vec<_> = self.state().segments().values().cloned().collect();
            let mut largest = None;
            for segment in segments {
                largest = largest.max(
                    self.shard_segments
                        .indexes
                        .largest_timestamp(&segment)
                        .await,
                );
            }
            match largest {
                Some(largest) => self.find_timestamp(Timestamp::new(largest), until).await,
                None => Ok(None),
            }
        })
    }

    async fn find_timestamp_from(
        &self,
        timestamp: Timestamp,
        from: Offset,
        until: Offset,
    ) -> Result<Option<(Timestamp, Offset)>, ReadError> {
        const STEP_BYTES: usize = 256 << 10;
        let mut at = from;
        while at < until {
            // One at a time: the copy is not charged until the read is released.
            let _only_one = self.resources.searching.acquire(1).await;
            let read = self.read(at, until, STEP_BYTES).await?;
            if read.is_empty() {
                return Ok(None);
            }
            let bytes = read.to_bytes();
            drop(read);
            let _charge = self.resources.memory.charge_read(bytes.len()).await;
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let (batch, after) = self.parse(rest, at)?;
                if batch.max_timestamp() >= timestamp {
                    yield_now().await;
                    let (resources, copy) =
                        (Rc::clone(&self.resources), bytes.slice_ref(batch.bytes()));
                    // A task, because produces wait for the scanner, and a connection whose client
                    // does not read may stop polling this lookup.
                    let found = spawn(first_record_at(resources, copy, timestamp, from)).await;
                    // Every batch claims at least -1, so Kafka looks for it only in the first.
                    let is_final = timestamp == Timestamp::NONE && batch.record_count() > 0;
                    if found.is_some() || is_final {
                        return Ok(found);
                    }
                }
                at = batch.next_offset();
                rest = after;
            }
        }
        Ok(None)
    }

    fn parse<'a>(
        &self,
        bytes: &'a [u8],
        at: Offset,
    ) -> Result<(BatchView<'a>, &'a [u8]), ReadError> {
        BatchView::parse(bytes).map_err(|error| ReadError::Corrupt {
            path: self.dir().to_owned(),
            position: 0,
            reason: format!("offset {at}: {error}"),
        })
    }
}

/// The first record of `batch` at or after both `timestamp` and `from`. Falls back to the batch's
/// first offset if it was stored without validation, and is malformed.
pub(super) async fn first_record_at(
    resources: Rc<Resources>,
    batch: Bytes,
    timestamp: Timestamp,
    from: Offset,
) -> Option<(Timestamp, Offset)> {
    let batch = &BatchView::parse(&batch).ok()?.0;
    let whole = (batch.max_timestamp(), batch.base_offset().max(from));
    let is_dense = i64::from(batch.record_count()) == i64::from(batch.last_offset_delta()) + 1;
    if is_dense && batch.timestamp_type() == TimestampType::LogAppendTime {
        return Some(whole);
    }
    let mut found = None;
    let mut visit = |record: ScannedRecord| {
        let offset = Offset::new(batch.base_offset().get() + i64::from(record.offset_delta));
        if record.timestamp >= timestamp && offset >= from {
            found.get_or_insert((record.timestamp, offset));
        }
        found.is_none()
    };
    let scanner = &resources.scanner;
    let scanned = match batch.compression() {
        _ if batch.record_count() == 0 => Ok(()),
        Some(Compression::None) => scan_uncompressed(batch, false, |record| _ = visit(record)),
        _ => scanner.scan(batch, ScanRules::default(), visit).await,
    };
    found.or(scanned.is_err().then_some(whole))
}
