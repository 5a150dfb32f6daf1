//! Rebuilds the producer state of a repaired log.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use corelog_log::inspect::{PartitionPlace, ProducersOfLog, RememberedProducers};
use corelog_protocol::{Offset, ProducerId};

use crate::log::batch_stream::{Batch, BatchStream};

/// Combines the checkpointed producer state, up to the new log end, with the batches after the
/// checkpoint. Otherwise a retry of such a batch would be appended again.
///
/// `open` lists the transactions with no marker below `end`; only the repair's markers follow it.
/// If `end` is before the checkpoint, the state of those producers comes from their batches.
pub(super) fn remembered(
    segments: &[(Offset, &Path)],
    known: Option<&PartitionPlace>,
    end: Offset,
    open: &BTreeMap<ProducerId, Offset>,
) -> anyhow::Result<RememberedProducers> {
    let (checkpointed, from) = match known {
        Some(place) => (place.producers.clone(), place.next_offset),
        None => (RememberedProducers::default(), Offset::ZERO),
    };
    let first_segment = known.map_or(Offset::ZERO, |place| place.segment_base);
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    });
    let mut producers = ProducersOfLog::new(&checkpointed, end);
    let behind = segments.partition_point(|(base, _)| *base < first_segment);
    read(&segments[behind..], |batch| {
        if batch.base_offset() >= from {
            producers.note_with_marker(&batch.header, batch.marker.as_ref(), now_ms);
        }
    })?;
    if end < from && !open.is_empty() {
        let mut reopened = ProducersOfLog::new(&RememberedProducers::default(), end);
        read(segments, |batch| {
            let id = ProducerId::from_sentinel(batch.header.producer_id.get());
            let first = id.and_then(|id| open.get(&id));
            if first.is_some_and(|first| batch.base_offset() >= *first) {
                reopened.note_with_marker(&batch.header, batch.marker.as_ref(), now_ms);
            }
        })?;
        producers.replace_by(reopened);
    }
    Ok(producers.finish())
}

fn read(segments: &[(Offset, &Path)], mut look: impl FnMut(&Batch)) -> anyhow::Result<()> {
    for (_, path) in segments {
        let failed = || format!("cannot read {}", path.display());
        let length = path.metadata().with_context(failed)?.len();
        let mut batches = BatchStream::open(path, 0..length).with_context(failed)?;
        while let Some(batch) = batches.next().with_context(failed)? {
            look(&batch);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::fs;

    use corelog_protocol::record::{BatchBuilder, ProducerStamp, patch_base_offset};
    use corelog_protocol::{
        Compression, LeaderEpoch, ProducerEpoch, ProducerId, Sequence, Timestamp,
    };
    use tempfile::TempDir;

    use super::*;

    /// A batch of one record at this offset; the sequence of its producer is the offset too.
    fn batch(id: i64, offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None, 256);
        builder
            .append(Timestamp::new(1), None, Some(b"v"), &[])
            .unwrap();
        let stamp = ProducerStamp {
            id: ProducerId::new(id),
            epoch: ProducerEpoch::ZERO,
            base_sequence: Sequence::new(i32::try_from(offset).unwrap()),
            transactional: false,
        };
        let mut bytes = builder.finish(Some(stamp)).to_vec();
        patch_base_offset(&mut bytes, Offset::new(offset), LeaderEpoch::new(1));
        bytes
    }

    /// Id, and the offset of each remembered run.
    fn batches_by_producer(remembered: &RememberedProducers) -> Vec<(i64, Vec<i64>)> {
        let producers = remembered.list().into_iter();
        let offsets = |runs: Vec<(_, Offset, _)>| runs.iter().map(|it| it.1.get()).collect();
        let told = producers.map(|it| (it.id.get(), offsets(it.runs)));
        told.collect()
    }

    #[test]
    fn what_the_segments_hold_is_remembered_and_what_is_lost_is_not() {
        let dir = TempDir::new().unwrap();
        let first = dir.path().join("00000000000000000000.log");
        let second = dir.path().join("00000000000000000003.log");
        fs::write(&first, [batch(7, 0), batch(8, 1), batch(7, 2)].concat()).unwrap();
        fs::write(&second, [batch(9, 3), batch(7, 4)].concat()).unwrap();
        let segments = [(Offset::ZERO, &*first), (Offset::new(3), &*second)];
        let none = BTreeMap::new();
        let all = remembered(&segments, None, Offset::new(5), &none).unwrap();
        assert_eq!(
            batches_by_producer(&all),
            [(7, vec![0, 2, 4]), (8, vec![1]), (9, vec![3])]
        );

        // A checkpoint that knew the first segment: only the second one is read behind it.
        let known = PartitionPlace {
            applied_sequence: 0,
            segment_base: Offset::new(3),
            position: 0,
            next_offset: Offset::new(3),
            log_start: Offset::ZERO,
            block_crc: 0,
            epochs: Vec::new(),
            producers: remembered(&segments[..1], None, Offset::new(3), &none).unwrap(),
        };
        let later = remembered(&segments, Some(&known), Offset::new(5), &none).unwrap();
        assert_eq!(batches_by_producer(&later), batches_by_producer(&all));

        // Producer state is also dropped for checkpointed batches that the log has lost.
        let cut = remembered(&[], Some(&known), Offset::new(1), &none).unwrap();
        assert_eq!(batches_by_producer(&cut), [(7, vec![0])]);
    }
}
