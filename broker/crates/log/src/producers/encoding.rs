//! The encoding of producer state in a checkpoint. See `broker/docs/journal.md`.

use corelog_protocol::{ProducerEpoch, ProducerId, Sequence, Timestamp};
use corelog_types::FieldReader;

use super::producer::NONE;
use super::{Producer, REMEMBERED_RUNS, SequenceRange};

/// Producer id, last activity, epoch, count of runs.
#[cfg(test)]
pub(crate) const PRODUCER_BYTES: usize = 19;
/// Base offset, append time, base sequence, last offset delta.
#[cfg(test)]
pub(crate) const RUN_BYTES: usize = 24;

/// Set in the count of runs: the first offset of an open transaction and a coordinator's epoch
/// follow it.
const HAS_TRANSACTIONS: u8 = 0x80;
const _: () = assert!(REMEMBERED_RUNS < HAS_TRANSACTIONS as usize);

pub(super) fn put(producer: &Producer, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&producer.id.get().to_le_bytes());
    bytes.extend_from_slice(&producer.last_active_ms.to_le_bytes());
    bytes.extend_from_slice(&producer.epoch.get().to_le_bytes());
    if producer.open_since().is_some() || producer.coordinator_epoch().is_some() {
        bytes.push(producer.count | HAS_TRANSACTIONS);
        bytes.extend_from_slice(&producer.open_since.to_le_bytes());
        bytes.extend_from_slice(&producer.coordinator_epoch.to_le_bytes());
    } else {
        bytes.push(producer.count);
    }
    for run in producer.runs() {
        bytes.extend_from_slice(&run.base_offset.get().to_le_bytes());
        bytes.extend_from_slice(&run.append_time.get().to_le_bytes());
        bytes.extend_from_slice(&run.base_sequence.get().to_le_bytes());
        bytes.extend_from_slice(&run.last_offset_delta.to_le_bytes());
    }
}

/// Whether the bytes are a sequence of complete, valid producer entries.
pub fn is_coherent(bytes: &[u8]) -> bool {
    let mut fields = FieldReader::new(bytes);
    while !fields.rest().is_empty() {
        if take(&mut fields).is_none() {
            return false;
        }
    }
    true
}

/// Decodes producer entries.
pub(super) fn producers(bytes: &[u8]) -> impl Iterator<Item = Producer> + '_ {
    let mut fields = FieldReader::new(bytes);
    std::iter::from_fn(move || take(&mut fields))
}

fn take(fields: &mut FieldReader<'_>) -> Option<Producer> {
    let id = ProducerId::from_sentinel(fields.i64()?)?;
    let last_active_ms = fields.i64()?;
    let epoch = ProducerEpoch::from_sentinel(fields.i16()?)?;
    let count = fields.u8()?;
    let (open_since, coordinator_epoch) = match count & HAS_TRANSACTIONS {
        0 => (NONE.into(), NONE),
        _ => (fields.i64()?, fields.i32()?),
    };
    let count = count & !HAS_TRANSACTIONS;
    if usize::from(count) > REMEMBERED_RUNS {
        return None;
    }
    let mut runs = [SequenceRange::NONE; REMEMBERED_RUNS];
    for run in &mut runs[..usize::from(count)] {
        *run = take_run(fields)?;
    }
    Some(Producer {
        count,
        coordinator_epoch,
        open_since,
        runs,
        ..Producer::new(id, epoch, last_active_ms)
    })
}

fn take_run(fields: &mut FieldReader<'_>) -> Option<SequenceRange> {
    let base_offset = fields.offset()?;
    let append_time = Timestamp::new(fields.i64()?);
    let base_sequence = Sequence::from_sentinel(fields.i32()?)?;
    let last_offset_delta = fields.i32()?;
    // The run's end offset must not overflow.
    base_offset
        .get()
        .checked_add(i64::from(last_offset_delta) + 1)?;
    (last_offset_delta >= 0).then_some(SequenceRange {
        base_offset,
        base_sequence,
        last_offset_delta,
        append_time,
    })
}
