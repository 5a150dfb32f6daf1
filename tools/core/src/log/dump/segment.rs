//! Dumps the batches of a segment, and their records.

use std::io;
use std::ops::Range;
use std::path::Path;

use corelog_log::inspect::base_offset_of;
use corelog_protocol::record::{BATCH_HEADER_BYTES, BatchView, Record};
use corelog_protocol::{Offset, TimestampType, TransactionOutcome};
use serde::Serialize;

use super::lines::{Lines, item, labelled, readable};
use crate::log::arguments::DumpArguments;
use crate::log::batch_search::{Search, find_batch};
use crate::log::batch_stream::{Batch, BatchStream, FramingError};

/// The most that a batch is decompressed to, and the largest whose records are shown.
pub(super) const LARGEST_BATCH: usize = 256 << 20;

/// The fields of a transaction marker that are not in the batch header.
#[derive(Serialize)]
struct MarkerFields {
    outcome: &'static str,
    coordinator_epoch: i32,
}

fn print_batch(batch: &Batch, lines: &mut Lines) -> io::Result<()> {
    let (header, attributes) = (&batch.header, batch.attributes());
    let marker = batch.marker.map(|marker| MarkerFields {
        outcome: match marker.outcome {
            TransactionOutcome::Abort => "abort",
            TransactionOutcome::Commit => "commit",
        },
        coordinator_epoch: marker.coordinator_epoch,
    });
    let marker_text = marker.as_ref().map_or_else(String::new, |it| {
        let (outcome, epoch) = (it.outcome.to_uppercase(), it.coordinator_epoch);
        format!(" endTxnMarker: {outcome} coordinatorEpoch: {epoch}")
    });
    let horizon = attributes
        .has_delete_horizon()
        .then_some(header.base_timestamp.get());
    let horizon_text = labelled("deleteHorizon", horizon);
    item!(
        lines,
        "batch",
        "baseOffset: {base_offset} lastOffset: {last_offset} count: {count} \
         baseSequence: {base_sequence} producerId: {producer_id} producerEpoch: {producer_epoch} \
         partitionLeaderEpoch: {leader_epoch} isTransactional: {is_transactional} \
         isControl: {is_control} position: {position} {timestamp_type}: {max_timestamp} \
         size: {size} magic: {magic} compresscodec: {codec} crc: {crc} \
         isvalid: {is_valid}{marker_text}{horizon_text}",
        base_offset = header.base_offset.get(),
        last_offset = batch.last_offset().get(),
        count = header.records_count.get(),
        position = batch.position,
        size = batch.size,
        magic = header.magic,
        codec = attributes.compression().map_or("unknown", |it| it.name()),
        timestamp_type = match attributes.timestamp_type() {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        },
        base_timestamp = header.base_timestamp.get(),
        max_timestamp = header.max_timestamp.get(),
        leader_epoch = header.partition_leader_epoch.get(),
        producer_id = header.producer_id.get(),
        producer_epoch = header.producer_epoch.get(),
        base_sequence = header.base_sequence.get(),
        is_transactional = attributes.is_transactional(),
        is_control = attributes.is_control(),
        delete_horizon = horizon,
        crc = header.crc.get(),
        is_valid = batch.is_intact();
        marker
    )
}

fn print_record(record: &Record<'_>, is_control: bool, lines: &mut Lines) -> io::Result<()> {
    let (key, value) = (record.key.map(readable), record.value.map(readable));
    let headers = Vec::from_iter(record.headers.map(|it| (it.key, it.value.map(readable))));
    let is_tombstone = !is_control && key.is_some() && value.is_none();
    let control = is_control.then(|| control_type(record.key));
    let [key_text, value_text] = [&key, &value].map(|it| it.as_deref().unwrap_or("null"));
    let mut rest = String::new();
    for (key, value) in &headers {
        rest += &format!(" header {key:?}: {}", value.as_deref().unwrap_or("null"));
    }
    if is_tombstone {
        rest += " (tombstone)";
    }
    if let Some(control) = &control {
        rest += &format!(" (control: {control})");
    }
    item!(
        lines,
        "record",
        "| offset: {offset} timestamp: {timestamp} key: {key_text} value: {value_text}{rest}",
        offset = record.offset.get(),
        timestamp = record.timestamp.get(),
        key = key,
        value = value,
        headers = headers,
        is_tombstone = is_tombstone;
        control
    )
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
    print_batch(batch, lines)?;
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
            Ok(record) => print_record(&record, view.is_control(), lines)?,
            Err(error) => return lines.damage(&error.to_string()),
        }
    }
    Ok(())
}
