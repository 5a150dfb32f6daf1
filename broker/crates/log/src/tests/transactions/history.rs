//! A model of the transactional and plain batches sent to one partition.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelog_protocol::record::{
    BatchBuilder, EndMarker, ProducerStamp, coordinator_batch, split_batches,
};
use corelog_protocol::{
    Compression, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TransactionOutcome,
};

use crate::{MemoryWait, PartitionLog, ReadError, ReadLimits};

/// The kind of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A record of an idempotent producer, in no transaction.
    Plain,
    Transactional,
    /// A coordinator's record in the producer's name, without a sequence.
    Unsequenced,
    Marker(TransactionOutcome),
}

pub(super) const ABORT: Kind = Kind::Marker(TransactionOutcome::Abort);
pub(super) const COMMIT: Kind = Kind::Marker(TransactionOutcome::Commit);

/// A batch of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) kind: Kind,
    pub(super) key: u8,
}

/// A producer's expected state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Remembered {
    pub(super) epoch: i16,
    next_sequence: i32,
    pub(super) open_since: Option<i64>,
    coordinator_epoch: Option<i32>,
}

/// The batches by offset.
#[derive(Clone, Default)]
pub(super) struct History {
    sent: Vec<Sent>,
    /// Of each batch: the offset of the marker that ended its transaction.
    markers: Vec<Option<usize>>,
    producers: BTreeMap<i64, Remembered>,
}

impl History {
    pub(super) fn end(&self) -> i64 {
        self.sent.len() as i64
    }

    pub(super) fn producer(&self, id: i64) -> Remembered {
        self.producers.get(&id).copied().unwrap_or_default()
    }

    /// Takes the next batch, and returns it with a value of the given size.
    pub(super) fn send(&mut self, sent: Sent, value_bytes: usize) -> Bytes {
        let (id, epoch) = (ProducerId::new(sent.id), ProducerEpoch::new(sent.epoch));
        let coordinator_epoch = self.sent.len() as i32;
        let base_sequence = Sequence::new(self.note(sent));
        let mut builder = BatchBuilder::new(Compression::None, value_bytes + 100);
        let value = vec![b'v'; value_bytes];
        builder
            .append(Timestamp::new(1), Some(&[sent.key]), Some(&value), &[])
            .unwrap();
        match sent.kind {
            Kind::Plain | Kind::Transactional => builder.finish(Some(ProducerStamp {
                id,
                epoch,
                base_sequence,
                transactional: sent.kind == Kind::Transactional,
            })),
            Kind::Unsequenced => coordinator_batch(&builder.finish(None), id, epoch),
            Kind::Marker(outcome) => EndMarker {
                producer_id: id,
                producer_epoch: epoch,
                outcome,
                coordinator_epoch,
            }
            .batch(Timestamp::new(1)),
        }
    }

    /// Returns the sequence that is due.
    fn note(&mut self, sent: Sent) -> i32 {
        let offset = self.sent.len();
        self.sent.push(sent);
        self.markers.push(None);
        let producer = self.producers.entry(sent.id).or_default();
        if producer.epoch != sent.epoch {
            (producer.epoch, producer.next_sequence) = (sent.epoch, 0);
        }
        let sequence = producer.next_sequence;
        producer.next_sequence += i32::from(matches!(sent.kind, Kind::Plain | Kind::Transactional));
        match sent.kind {
            Kind::Plain => {}
            Kind::Transactional | Kind::Unsequenced => {
                producer.open_since.get_or_insert(offset as i64);
            }
            Kind::Marker(_) => {
                producer.coordinator_epoch = Some(offset as i32);
                let first = producer.open_since.take().map_or(offset, |it| it as usize);
                for at in (first..offset).filter(|at| self.sent[*at].id == sent.id) {
                    self.markers[at] = Some(offset);
                }
                if sent.epoch == i16::MAX {
                    self.producers.remove(&sent.id);
                }
            }
        }
        sequence
    }

    /// Forgets the batches from `end` on.
    pub(super) fn truncate(&mut self, end: i64) {
        let sent = std::mem::take(self).sent;
        for sent in sent.into_iter().take(end as usize) {
            self.note(sent);
        }
    }

    /// The offset after the markers of all transactions with a record below `stable`.
    pub(super) fn decided_with(&self, stable: i64) -> i64 {
        let markers = self.markers[..stable as usize].iter().flatten();
        markers.max().map_or(0, |marker| *marker as i64 + 1)
    }

    /// A reader of committed records is to get the record at this offset.
    fn counts(&self, offset: usize) -> bool {
        let outcome = self.markers[offset].map(|marker| self.sent[marker].kind);
        self.sent[offset].kind == Kind::Plain || outcome == Some(COMMIT)
    }

    /// Compares what a log that is fsynced remembers with what was sent.
    pub(super) fn check_producers(&self, log: &PartitionLog) -> Result<(), String> {
        let found: BTreeMap<i64, Remembered> = log.with_producers(|producers| {
            let producers = producers.iter().map(|it| {
                let remembered = Remembered {
                    epoch: it.epoch().get(),
                    next_sequence: it.next_sequence().get(),
                    open_since: it.open_since().map(Offset::get),
                    coordinator_epoch: it.coordinator_epoch(),
                };
                (it.id().get(), remembered)
            });
            producers.collect()
        });
        if found != self.producers {
            return Err(format!("remembered {found:?}, sent {:?}", self.producers));
        }
        let open = self.producers.values().filter_map(|it| it.open_since).min();
        match log.first_unstable_offset().map(Offset::get) {
            unstable if unstable == open => Ok(()),
            unstable => Err(format!("unstable from {unstable:?}, open since {open:?}")),
        }
    }

    /// Compares what a reader got from `from` on with what it is to get. Where the log is
    /// compacted, a record may be gone if a later one that counts has its key.
    pub(super) fn check_seen(
        &self,
        from: i64,
        seen: &Seen,
        is_compacted: bool,
    ) -> Result<(), String> {
        for offset in from as usize..seen.next_offset as usize {
            let has_key = |later: &usize| self.sent[*later].key == self.sent[offset].key;
            let mut later = (offset + 1..self.sent.len()).filter(has_key);
            match (seen.offsets.contains(&(offset as i64)), self.counts(offset)) {
                (true, false) => {
                    return Err(format!("offset {offset} is not committed, and is read"));
                }
                (false, true) if !(is_compacted && later.any(|it| self.counts(it))) => {
                    return Err(format!("offset {offset} is committed, and is not read"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// A client's view of one `read_committed` fetch.
pub(super) struct Seen {
    pub(super) offsets: BTreeSet<i64>,
    pub(super) next_offset: i64,
}

/// Reads as Kafka's clients do: a producer's records are left out from the first offset of an
/// aborted transaction on, until its abort marker comes.
pub(super) async fn read_committed(
    log: &PartitionLog,
    from: i64,
    until: i64,
    max_bytes: usize,
) -> Result<Seen, ReadError> {
    let portion = ReadLimits {
        room: MemoryWait::Awaited,
        min_bytes: 0,
        max_bytes,
        may_exceed: true,
    };
    let read = log.read_committed(portion, Offset::new(from), Offset::new(until));
    let (read, mut aborted) = read.await?;
    aborted.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
    let (mut hidden, mut offsets) = (BTreeSet::new(), BTreeSet::new());
    for batch in split_batches(&read.to_bytes()) {
        let batch = batch.unwrap();
        while let Some(begun) = aborted.pop_if(|it| it.first_offset <= batch.last_offset()) {
            hidden.insert(begun.producer_id);
        }
        let id = batch.producer_id().unwrap();
        if EndMarker::of(&batch).is_some_and(|it| it.outcome == TransactionOutcome::Abort) {
            hidden.remove(&id);
        }
        let is_hidden = batch.is_control() || (batch.is_transactional() && hidden.contains(&id));
        if !is_hidden && batch.record_count() > 0 {
            offsets.insert(batch.base_offset().get());
        }
    }
    Ok(Seen {
        offsets,
        next_offset: read.next_offset.get(),
    })
}

/// Reads up to the last stable offset in bounded fetches, and checks them against the history.
pub(super) async fn check_reads(
    log: &PartitionLog,
    history: &History,
    max_bytes: usize,
) -> Result<(), String> {
    let until = log.first_unstable_offset().unwrap_or(log.log_end_offset());
    let is_compacted = log.state().config().compaction.is_some();
    let mut at = log.log_start_offset().get();
    while at < until.get() {
        let seen = read_committed(log, at, until.get(), max_bytes).await;
        let seen = seen.map_err(|error| error.to_string())?;
        if seen.next_offset <= at {
            return Err(format!("nothing is read at offset {at}"));
        }
        history.check_seen(at, &seen, is_compacted)?;
        at = seen.next_offset;
    }
    Ok(())
}
