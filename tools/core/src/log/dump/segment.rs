//! Dumps the batches of a segment, and their records.

use std::fmt::{self, Display};
use std::io;
use std::ops::Range;
use std::path::Path;

use corelog_log::inspect::base_offset_of;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView, Record};
use corelog_protocol::{Offset, TimestampType, TransactionOutcome};
use serde::Serialize;

use super::lines::{Lines, readable};
use crate::log::arguments::DumpArguments;
use crate::log::batch_search::{Search, find_batch};
use crate::log::batch_stream::{Batch, BatchStream, FramingError};

/// The most that a batch is decompressed to, and the largest whose records are shown.
pub(super) const LARGEST_BATCH: usize = 256 << 20;

#[derive(Serialize)]
struct BatchLine {
    base_offset: i64,
    last_offset: i64,
    count: i32,
    position: u64,
    size: usize,
    magic: i8,
    codec: &'static str,
    timestamp_type: &'static str,
    base_timestamp: i64,
    max_timestamp: i64,
    leader_epoch: i32,
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    is_transactional: bool,
    is_control: bool,
    delete_horizon: Option<i64>,
    crc: u32,
    is_valid: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<MarkerFields>,
}

/// The fields of a transaction marker that are not in the batch header.
#[derive(Serialize)]
struct MarkerFields {
    outcome: &'static str,
    coordinator_epoch: i32,
}

impl BatchLine {
    fn of(batch: &Batch) -> BatchLine {
        let header = &batch.header;
        let attributes = batch.attributes();
        let base_timestamp = header.base_timestamp.get();
        BatchLine {
            base_offset: header.base_offset.get(),
            last_offset: batch.last_offset().get(),
            count: header.records_count.get(),
            position: batch.position,
            size: batch.size,
            magic: header.magic,
            codec: attributes
                .compression()
                .map_or("unknown", |codec| codec.name()),
            timestamp_type: match attributes.timestamp_type() {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            },
            base_timestamp,
            max_timestamp: header.max_timestamp.get(),
            leader_epoch: header.partition_leader_epoch.get(),
            producer_id: header.producer_id.get(),
            producer_epoch: header.producer_epoch.get(),
            base_sequence: header.base_sequence.get(),
            is_transactional: attributes.is_transactional(),
            is_control: attributes.is_control(),
            delete_horizon: attributes.has_delete_horizon().then_some(base_timestamp),
            crc: header.crc.get(),
            is_valid: batch.is_intact(),
            marker: batch.marker.map(|marker| MarkerFields {
                outcome: match marker.outcome {
                    TransactionOutcome::Abort => "abort",
                    TransactionOutcome::Commit => "commit",
                },
                coordinator_epoch: marker.coordinator_epoch,
            }),
        }
    }
}

impl Display for BatchLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "baseOffset: {} lastOffset: {} count: {} baseSequence: {} producerId: {} producerEpoch: {} \
             partitionLeaderEpoch: {} isTransactional: {} isControl: {} position: {} {}: {} size: {} magic: {} \
             compresscodec: {} crc: {} isvalid: {}",
            self.base_offset,
            self.last_offset,
            self.count,
            self.base_sequence,
            self.producer_id,
            self.producer_epoch,
            self.leader_epoch,
            self.is_transactional,
            self.is_control,
            self.position,
            self.timestamp_type,
            self.max_timestamp,
            self.size,
            self.magic,
            self.codec,
            self.crc,
            self.is_valid,
        )?;
        if let Some(marker) = &self.marker {
            let (outcome, epoch) = (marker.outcome.to_uppercase(), marker.coordinator_epoch);
            write!(f, " endTxnMarker: {outcome} coordinatorEpoch: {epoch}")?;
        }
        match self.delete_horizon {
            Some(horizon) => write!(f, " deleteHorizon: {horizon}"),
            None => Ok(()),
        }
    }
}

#[derive(Serialize)]
struct RecordLine {
    offset: i64,
    timestamp: i64,
    /// Binary data is printed as hex with a `0x` prefix.
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, Option<String>)>,
    is_tombstone: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    control: Option<String>,
}

impl RecordLine {
    fn of(record: &Record<'_>, is_control: bool) -> RecordLine {
        let headers = record.headers.map(|header| {
            let value = header.value.map(readable);
            (header.key.to_owned(), value)
        });
        RecordLine {
            offset: record.offset.get(),
            timestamp: record.timestamp.get(),
            key: record.key.map(readable),
            value: record.value.map(readable),
            headers: headers.collect(),
            is_tombstone: !is_control && record.key.is_some() && record.value.is_none(),
            control: is_control.then(|| control_type(record.key)),
        }
    }
}

/// Decodes a control record's key: a 16-bit version and a 16-bit type.
fn control_type(key: Option<&[u8]>) -> String {
    match key {
        Some([_, _, 0, 0, ..]) => "abort".to_owned(),
        Some([_, _, 0, 1, ..]) => "commit".to_owned(),
        Some([_, _, high, low, ..]) => {
            format!("type {}", i16::from_be_bytes([*high, *low]))
        }
        _ => "without a type".to_owned(),
    }
}

impl Display for RecordLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |bytes: &Option<String>| bytes.clone().unwrap_or_else(|| "null".to_owned());
        write!(
            f,
            "| offset: {} timestamp: {} key: {} value: {}",
            self.offset,
            self.timestamp,
            text(&self.key),
            text(&self.value)
        )?;
        for (key, value) in &self.headers {
            write!(f, " header {key:?}: {}", text(value))?;
        }
        if self.is_tombstone {
            write!(f, " (tombstone)")?;
        }
        match &self.control {
            Some(control) => write!(f, " (control: {control})"),
            None => Ok(()),
        }
    }
}

pub(super) fn dump(
    path: &Path,
    arguments: &DumpArguments,
    lines: &mut Lines,
) -> anyhow::Result<()> {
    lines.begin(path)?;
    let length = path.metadata()?.len();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let base = base_offset_of(&name).unwrap_or(Offset::ZERO);
    let (mut start, mut left) = (0, arguments.max_batches.unwrap_or(u64::MAX));
    while let Some(end) = dump_range(path, start..length, &mut left, arguments, lines)? {
        match find_batch(path, end + 1..length, base)? {
            Search::Batch(position) => start = position,
            Search::Nothing => break,
            Search::GaveUp => {
                return Ok(lines.damage("later batches may exist, and are not shown")?);
            }
        }
    }
    Ok(())
}

/// Prints up to `left` batches. If it stops at bytes that are no batch, it returns the end of the
/// last intact one.
fn dump_range(
    path: &Path,
    range: Range<u64>,
    left: &mut u64,
    arguments: &DumpArguments,
    lines: &mut Lines,
) -> io::Result<Option<u64>> {
    let (mut intact_end, length) = (range.start, range.end);
    let mut batches = BatchStream::open(path, range)?;
    while *left > 0
        && let Some(batch) = batches.next()?
    {
        if batch.is_intact() {
            intact_end = batch.end();
        }
        if batch.last_offset().get() >= arguments.from_offset {
            *left -= 1;
            print(path, &batch, arguments.records, lines)?;
        }
    }
    let Some(FramingError { position, reason }) = batches.broken else {
        return Ok(None);
    };
    // Zeros may be preallocated space. Deciding that is left to `verify`.
    lines.remark(&match length - position {
        rest if rest < BATCH_HEADER_BYTES as u64 => {
            format!("no batch at byte {position}: {reason}")
        }
        rest => format!("no batch at byte {position}, {rest} bytes before the end: {reason}"),
    })?;
    Ok(Some(intact_end))
}

fn print(path: &Path, batch: &Batch, with_records: bool, lines: &mut Lines) -> io::Result<()> {
    lines.item("batch", &BatchLine::of(batch))?;
    if !batch.is_intact() {
        lines.record_damage();
    }
    if !with_records {
        return Ok(());
    }
    if batch.size > LARGEST_BATCH {
        return lines.remark("the batch is too large to show its records");
    }
    match BatchView::parse(&batch.read(path)?) {
        Ok((view, _)) => print_records(&view, lines),
        Err(error) => lines.damage(&error.to_string()),
    }
}

pub(super) fn print_records(view: &BatchView<'_>, lines: &mut Lines) -> io::Result<()> {
    let mut scratch = Vec::new();
    let records = match view.records(&mut scratch, LARGEST_BATCH) {
        Ok(records) => records,
        Err(error) => return lines.damage(&format!("its records cannot be read: {error}")),
    };
    for record in records {
        match record {
            Ok(record) => lines.item("record", &RecordLine::of(&record, view.is_control()))?,
            Err(error) => return lines.damage(&error.to_string()),
        }
    }
    Ok(())
}
