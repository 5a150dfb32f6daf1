//! The fake broker's topics, in memory.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::{Bytes, BytesMut};
use corelog_client::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::record::{BatchView, EndMarker, patch_base_offset, split_batches};
use corelog_protocol::{ProducerEpoch, ProducerId, Sequence, TransactionOutcome};

pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) configs: BTreeMap<String, String>,
}

pub(crate) struct Partition {
    pub(crate) batches: Vec<Bytes>,
    producers: HashMap<ProducerId, ProducerState>,
    /// The first offset of each open transaction.
    open: BTreeMap<ProducerId, Offset>,
    /// With the offsets of their markers, and in the order of those.
    aborted: Vec<(AbortedTransaction, Offset)>,
    pub(crate) log_start: Offset,
    pub(crate) end: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The last epoch before the leader's that wrote records, and where they end, once there was one.
    pub(crate) earlier_epoch: Option<(LeaderEpoch, Offset)>,
}

/// What a broker remembers of a producer: its epoch, and the batches of its last requests.
struct ProducerState {
    epoch: ProducerEpoch,
    requests: VecDeque<Vec<Known>>,
}

/// The first sequence of a batch, the number of its records and its first offset.
type Known = (Sequence, u32, Offset);

/// Requests that a broker remembers of each producer.
const REMEMBERED: usize = 5;

impl Topic {
    pub(crate) fn new(partitions: i32) -> Self {
        Self {
            id: TopicId::random(),
            partitions: (0..partitions).map(|_| Partition::new()).collect(),
            configs: BTreeMap::new(),
        }
    }

    /// Raises the partition count. Returns false if this is not an increase.
    pub(crate) fn grow(&mut self, partitions: i32) -> bool {
        let (now, wanted) = (self.partitions.len(), usize::try_from(partitions).unwrap());
        self.partitions
            .extend((now..wanted).map(|_| Partition::new()));
        wanted > now
    }

    pub(crate) fn partition(&mut self, index: PartitionIndex) -> Option<&mut Partition> {
        self.partitions
            .get_mut(usize::try_from(index.get()).unwrap())
    }
}

impl Partition {
    fn new() -> Self {
        Self {
            batches: Vec::new(),
            producers: HashMap::new(),
            open: BTreeMap::new(),
            aborted: Vec::new(),
            log_start: Offset::ZERO,
            end: Offset::ZERO,
            leader_epoch: LeaderEpoch::ZERO,
            earlier_epoch: None,
        }
    }

    /// Appends a produce's batches and returns the first and last offset. A duplicate gets its
    /// original offsets.
    pub(crate) fn append(&mut self, payload: &Bytes) -> Result<(Offset, Offset), ErrorCode> {
        let first = self.end;
        for (index, batch) in split_batches(payload).enumerate() {
            let batch = batch.unwrap();
            batch.validate().unwrap();
            if let Some(known) = self.check_sequence(&batch, index == 0)? {
                let last = known.get() + i64::from(batch.record_count()) - 1;
                return Ok((known, Offset::new(last)));
            }
            if batch.is_transactional() {
                self.open
                    .entry(batch.producer_id().unwrap())
                    .or_insert(self.end);
            }
            let mut bytes = BytesMut::from(batch.bytes());
            patch_base_offset(&mut bytes, self.end, self.leader_epoch);
            self.end = self
                .end
                .checked_add(i64::from(batch.record_count()))
                .unwrap();
            self.batches.push(bytes.freeze());
        }
        Ok((first, Offset::new(self.end.get() - 1)))
    }

    /// Appends a marker, if the producer has a transaction open.
    pub(crate) fn end_transaction(&mut self, producer_id: ProducerId, outcome: TransactionOutcome) {
        let Some(first_offset) = self.open.remove(&producer_id) else {
            return;
        };
        if outcome == TransactionOutcome::Abort {
            self.aborted.push((
                AbortedTransaction {
                    producer_id,
                    first_offset,
                },
                self.end,
            ));
        }
        let marker = EndMarker {
            producer_id,
            producer_epoch: self.producers[&producer_id].epoch,
            outcome,
            coordinator_epoch: 0,
        };
        let mut bytes = BytesMut::from(marker.batch(Timestamp::new(1)));
        patch_base_offset(&mut bytes, self.end, self.leader_epoch);
        self.batches.push(bytes.freeze());
        self.end = Offset::new(self.end.get() + 1);
    }

    pub(crate) fn stable_end(&self) -> Offset {
        self.open.values().copied().min().unwrap_or(self.end)
    }

    /// The aborted transactions that end at or behind an offset.
    pub(crate) fn aborted_from(&self, offset: Offset) -> Vec<AbortedTransaction> {
        let reaching = self.aborted.iter().filter(|(_, marker)| *marker >= offset);
        reaching.map(|(aborted, _)| *aborted).collect()
    }

    /// The values of the transactions that are committed, in a log that has one at a time.
    pub(crate) fn committed_values(&self) -> Vec<String> {
        let is_aborted =
            |at| (self.aborted.iter()).any(|(it, marker)| (it.first_offset..*marker).contains(&at));
        let records = self.records().into_iter();
        let committed = records.filter(|(at, ..)| *at < self.stable_end() && !is_aborted(*at));
        committed.map(|(_, _, value)| value).collect()
    }

    /// Returns the base offset of a duplicate batch. Records a new batch, and rejects an
    /// out-of-order one.
    fn check_sequence(
        &mut self,
        batch: &BatchView<'_>,
        is_first: bool,
    ) -> Result<Option<Offset>, ErrorCode> {
        let Some(id) = batch.producer_id() else {
            return Ok(None);
        };
        let (epoch, sequence) = (
            batch.producer_epoch().unwrap(),
            batch.base_sequence().unwrap(),
        );
        let count = batch.record_count();
        let first = (sequence, count, self.end);
        let Some(producer) = self.producers.get_mut(&id) else {
            if batch.is_transactional() && sequence != Sequence::ZERO {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
            let requests = VecDeque::from([vec![first]]);
            let state = ProducerState { epoch, requests };
            self.producers.insert(id, state);
            return Ok(None);
        };
        if epoch < producer.epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if epoch > producer.epoch {
            if sequence != Sequence::ZERO {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
            producer.epoch = epoch;
            producer.requests = VecDeque::from([vec![first]]);
            return Ok(None);
        }
        let mut batches = producer.requests.iter().flatten();
        if let Some((_, _, offset)) = batches.find(|it| (it.0, it.1) == (sequence, count)) {
            return Ok(Some(*offset));
        }
        let last_request = producer.requests.back_mut().unwrap();
        let (last, records, _) = last_request.last().unwrap();
        if last.advance(i32::try_from(*records).unwrap()) != sequence {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        if is_first {
            producer.requests.push_back(vec![first]);
        } else {
            last_request.push(first);
        }
        if producer.requests.len() > REMEMBERED {
            producer.requests.pop_front();
        }
        Ok(None)
    }

    /// Whole batches from the one that holds `offset`, up to `end` or about `max_bytes`; none if the offset is not in the log.
    pub(crate) fn read(&self, offset: Offset, end: Offset, max_bytes: usize) -> Option<Bytes> {
        if offset < self.log_start || offset > self.end {
            return None;
        }
        let mut bytes = BytesMut::new();
        for batch in &self.batches {
            let next = BatchView::parse(batch).unwrap().0.next_offset();
            if next > end {
                break;
            } else if next > offset && (bytes.is_empty() || bytes.len() + batch.len() <= max_bytes)
            {
                bytes.extend_from_slice(batch);
            } else if next > offset {
                break;
            }
        }
        Some(bytes.freeze())
    }

    /// Where this log diverges from a consumer at `offset` and `epoch`. Until the leader has
    /// written a record, its epoch counts as unknown to the log.
    pub(crate) fn parting(
        &self,
        epoch: Option<LeaderEpoch>,
        offset: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let (known, end) = self.earlier_epoch?;
        let parts = match epoch? > known {
            true => end == self.end,
            false => end < offset,
        };
        parts.then_some((known, end))
    }

    /// Loses everything from an offset on, as a crash does, and has a new leader after it.
    pub(crate) fn cut_end(&mut self, end: Offset) {
        self.batches
            .retain(|batch| BatchView::parse(batch).unwrap().0.next_offset() <= end);
        assert!(
            self.records()
                .last()
                .is_none_or(|last| last.0.get() + 1 == end.get())
        );
        self.end = end;
        self.earlier_epoch = Some((self.leader_epoch, end));
        self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get() + 1);
    }

    /// Drops everything below an offset, as retention does.
    pub(crate) fn cut_start(&mut self, log_start: Offset) {
        self.log_start = log_start;
        self.batches
            .retain(|batch| BatchView::parse(batch).unwrap().0.next_offset() > log_start);
    }

    pub(crate) fn first_at_or_after(&self, time: Timestamp) -> Option<(Offset, Timestamp)> {
        self.records()
            .into_iter()
            .find(|(_, timestamp, _)| *timestamp >= time)
            .map(|(offset, timestamp, _)| (offset, timestamp))
    }

    /// Every record's offset, time and value.
    pub(crate) fn records(&self) -> Vec<(Offset, Timestamp, String)> {
        let mut found = Vec::new();
        for batch in &self.batches {
            let (batch, _) = BatchView::parse(batch).unwrap();
            if batch.is_control() {
                continue;
            }
            let mut scratch = Vec::new();
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                let value = String::from_utf8(record.value.unwrap_or_default().to_vec()).unwrap();
                found.push((record.offset, record.timestamp, value));
            }
        }
        found
    }
}
