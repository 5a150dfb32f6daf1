//! A model of a partition's expected contents.

use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::record::split_batches;
use corelog_protocol::{Durability, Offset};

use super::rig::EPOCH;
use crate::PartitionLog;

/// A violation of the log's guarantees. Canary tests require `Lost`, so that an unrelated failure
/// does not count.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// Acknowledged records are missing, unreadable or altered, and the log has not detected it.
    #[error("acknowledged records are lost: {0}")]
    Lost(String),
    /// Recovery reported the partition as suspect.
    #[error("a partition is suspect: {0}")]
    Suspect(String),
    /// The log start offset is below the acknowledged one, or above the requested one.
    #[error("the log start is wrong: {0}")]
    LogStart(String),
    /// The log has records that were never sent, or is unreadable past the acknowledged ones.
    #[error("the log is wrong: {0}")]
    Wrong(String),
}

/// The records sent to a partition, by offset, and how many of them must survive a crash.
#[derive(Clone, Default)]
pub struct Model {
    pub sent: Vec<Rc<Vec<u8>>>,
    /// Each record's key, if the partition is compacted. A superseded record may be missing.
    pub(crate) keys: Option<Vec<u8>>,
    pub(crate) acknowledged: usize,
    /// The acknowledged log start offset, and the highest requested one.
    pub(crate) log_start: usize,
    pub(crate) requested_log_start: usize,
    /// The target of the truncation in progress.
    pub(crate) truncating_to: Option<usize>,
    /// How often the log was truncated.
    pub(crate) truncations: usize,
}

impl Model {
    pub(crate) fn send(&mut self, values: impl IntoIterator<Item = Vec<u8>>) {
        self.sent.extend(values.into_iter().map(Rc::new));
    }

    /// Checks that the log has every acknowledged record, in order and unchanged, and only records
    /// that were sent. The model then adopts the unacknowledged records that survived.
    pub(crate) async fn check(&mut self, log: &PartitionLog, context: &str) -> Result<(), Fault> {
        let end = usize::try_from(log.log_end_offset().get()).unwrap();
        if self.truncating_to.take() == Some(end) {
            self.cut(end);
        }
        let acknowledged = self.acknowledged;
        let start = usize::try_from(log.log_start_offset().get()).unwrap();
        if start < self.log_start || start > self.requested_log_start {
            return Err(Fault::LogStart(format!(
                "{context}: the log starts at {start}; {} was acknowledged and {} asked for",
                self.log_start, self.requested_log_start
            )));
        }
        (self.log_start, self.requested_log_start) = (start, start);
        if end < acknowledged {
            return Err(Fault::Lost(format!(
                "{context}: {acknowledged} records were acknowledged and {end} are left"
            )));
        }
        if end > self.sent.len() {
            let sent = self.sent.len();
            return Err(Fault::Wrong(format!(
                "{context}: {end} records where {sent} were sent"
            )));
        }
        self.truncate(end);
        let mut at = start;
        while at < end {
            at = self.check_from(at, log).await.map_err(|(at, problem)| {
                let found = format!("{context}: offset {at}: {problem}");
                if at < acknowledged {
                    Fault::Lost(found)
                } else {
                    Fault::Wrong(found)
                }
            })?;
        }
        if at != end || log.end_offset_at(Durability::Sync) != log.log_end_offset() {
            return Err(Fault::Wrong(format!(
                "{context}: what a start found ends at {end} and is durable"
            )));
        }
        self.acknowledged = end;
        Ok(())
    }

    /// Records a truncation to `end`.
    pub(crate) fn cut(&mut self, end: usize) {
        self.truncate(end);
        self.acknowledged = self.acknowledged.min(end);
        self.truncating_to = None;
        self.truncations += 1;
    }

    pub(crate) fn truncate(&mut self, end: usize) {
        self.sent.truncate(end);
        if let Some(keys) = &mut self.keys {
            keys.truncate(end);
        }
    }

    /// Checks one read from offset `at` against the model. Returns the next offset.
    async fn check_from(&self, at: usize, log: &PartitionLog) -> Result<usize, (usize, String)> {
        let from = Offset::new(i64::try_from(at).unwrap());
        let read = log.read(from, log.log_end_offset(), 64 << 10).await;
        let read = read.map_err(|error| (at, error.to_string()))?;
        if read.is_empty() {
            return Err((at, "there is nothing to read".to_owned()));
        }
        self.compare(at, &read.to_bytes())
    }

    /// Checks the bytes read from offset `at` against the model. Returns the next offset. The first
    /// batch may start before `at`.
    pub(crate) fn compare(&self, at: usize, bytes: &[u8]) -> Result<usize, (usize, String)> {
        let mut next = at;
        for (number, batch) in split_batches(bytes).enumerate() {
            let batch = batch.map_err(|error| (next, error.to_string()))?;
            batch
                .verify_crc()
                .map_err(|error| (next, error.to_string()))?;
            let base = usize::try_from(batch.base_offset().get()).unwrap();
            if batch.partition_leader_epoch() != Some(EPOCH) || (base < next && number > 0) {
                return Err((next, format!("{batch:?}")));
            }
            if base < next {
                next = base;
            }
            let mut scratch = Vec::new();
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                let offset = usize::try_from(record.offset.get()).unwrap();
                self.check_gone(next.max(at)..offset)?;
                let key = self.keys.as_ref().map(|keys| &keys[offset..=offset]);
                if record.value != Some(&self.sent[offset][..]) || record.key != key {
                    return Err((offset, "other bytes than were sent".to_owned()));
                }
                next = offset + 1;
            }
            let end = usize::try_from(batch.next_offset().get()).unwrap();
            self.check_gone(next.max(at)..end)?;
            next = end;
        }
        Ok(next)
    }

    /// Checks that a later record with the same key supersedes each missing one.
    fn check_gone(&self, gone: Range<usize>) -> Result<(), (usize, String)> {
        for offset in gone {
            let later = self
                .keys
                .as_ref()
                .map(|keys| (keys[offset], &keys[offset + 1..]));
            if !later.is_some_and(|(key, later)| later.contains(&key)) {
                return Err((offset, "it is not there".to_owned()));
            }
        }
        Ok(())
    }
}
