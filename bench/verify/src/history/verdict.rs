//! Checks the history against the final log.

use std::time::Duration;

use corelog_protocol::Acks;

use super::{History, Moment, Outcome, RecordId, Send};
use crate::faults::{FaultKind, Faults};

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) sent: u64,
    pub(crate) acknowledged: u64,
    pub(crate) in_the_log: u64,
    /// Duplicates at acks=1, where the broker cannot recognize a retry.
    pub(crate) written_again: u64,
    /// Leader epoch changes in the log, over all partitions.
    pub(crate) new_epochs: u64,
    /// From a send to its acknowledgement.
    pub(crate) longest_wait: Duration,
    pub(crate) faults: Faults,
}

/// By stream and number: each record's first offset in the log.
type RecordOffsets = Vec<Vec<Option<u32>>>;

impl History {
    pub(crate) fn evaluate(&self) -> Verdict {
        let mut verdict = Verdict {
            faults: self.faults.clone(),
            ..Verdict::default()
        };
        let mut places: RecordOffsets = self.sends.iter().map(|it| vec![None; it.len()]).collect();
        for partition in 0..self.partitions.len() {
            self.check_log(partition, &mut places, &mut verdict);
        }
        self.check_sends(&places, &mut verdict);
        for partition in 0..self.partitions.len() {
            self.check_reads(partition, &mut verdict.faults);
            self.check_real_time_order(partition, &mut verdict.faults);
        }
        verdict
    }

    /// Checks for duplicates and per-stream order. That implies per-key order, since a key has
    /// one producer and one partition.
    fn check_log(&self, partition: usize, places: &mut RecordOffsets, verdict: &mut Verdict) {
        verdict.new_epochs += self.partitions[partition].new_epochs;
        let mut newest = vec![0; self.sends.len()];
        for (offset, record) in (0..).zip(&self.partitions[partition].last) {
            let Some(record) = *record else { continue };
            let describe = |what: String| format!("partition {partition}, offset {offset}: {what}");
            let stream = record.stream.index();
            verdict.in_the_log += 1;
            let first = *places[stream][record.number as usize].get_or_insert(offset);
            if first != offset && self.acks == Acks::All {
                let what = || describe(format!("{record} stands at {first} too"));
                verdict.faults.note(FaultKind::Duplicate, what);
            } else if first != offset {
                verdict.written_again += 1;
            } else if record.number < newest[stream] {
                let what = || describe(format!("{record} stands behind {}", newest[stream]));
                verdict.faults.note(FaultKind::OutOfOrder, what);
            }
            newest[stream] = newest[stream].max(record.number);
            if self.send_of(record).outcome == Outcome::Rejected {
                let what = || describe(format!("{record} was refused"));
                verdict.faults.note(FaultKind::AbortedRead, what);
            }
        }
    }

    /// Checks that every acknowledged record is at its acknowledged offset, and that no key has a
    /// gap.
    fn check_sends(&self, places: &RecordOffsets, verdict: &mut Verdict) {
        for (index, (sends, places)) in (0..).zip(self.sends.iter().zip(places)) {
            let stream = self.stream(index);
            let last_found = places.iter().rposition(Option::is_some).unwrap_or(0);
            for (number, (send, place)) in (0..).zip(sends.iter().zip(places)) {
                verdict.sent += 1;
                let (record, partition) = (RecordId { stream, number }, send.partition);
                let Outcome::Acknowledged { offset, at } = send.outcome else {
                    if self.is_keyed && place.is_none() && last_found > record.number as usize {
                        let what = || format!("{record}: later ones are there");
                        verdict.faults.note(FaultKind::Lost, what);
                    }
                    continue;
                };
                verdict.acknowledged += 1;
                verdict.longest_wait = verdict.longest_wait.max(at.since(send.at));
                if self.last_at(partition, offset as usize) == Some(record) {
                    continue;
                }
                let describe =
                    || format!("partition {partition}: {record} got offset {offset} at {at}");
                match place {
                    None => verdict.faults.note(FaultKind::Lost, describe),
                    Some(place) => verdict.faults.note(FaultKind::InconsistentOffsets, || {
                        format!("{}, and stands at {place}", describe())
                    }),
                }
            }
        }
    }

    /// Checks that every record read is in the final log, and the reverse.
    fn check_reads(&self, partition: usize, faults: &mut Faults) {
        let state = &self.partitions[partition];
        for (offset, read) in state.reads.iter().enumerate() {
            let Some(read) = read else { continue };
            let describe = || {
                let (record, at) = (read.record, read.at);
                format!("partition {partition}, offset {offset}: {record} was read at {at}")
            };
            match self.last_at(partition, offset) {
                Some(record) if record == read.record => {}
                Some(record) => faults.note(FaultKind::InconsistentOffsets, || {
                    format!("{}, and {record} stands there", describe())
                }),
                None => faults.note(FaultKind::Lost, describe),
            }
        }
        let (end, shown, read) = (state.last.len(), state.end, self.read_by_all(partition));
        if end < shown {
            let what = || format!("partition {partition} ends at {end}, after it was {shown}");
            faults.note(FaultKind::EndWentBack, what);
        }
        if read < end {
            let what = || format!("partition {partition}: a reader has stopped at {read} of {end}");
            faults.note(FaultKind::Unseen, what);
        }
    }

    /// Checks real-time order: a record sent after another was acknowledged or read must follow it
    /// in the log. Every operation touches one partition, so checking each partition suffices
    /// (Herlihy and Wing, 1990: linearizability is local).
    fn check_real_time_order(&self, partition: usize, faults: &mut Faults) {
        let state = &self.partitions[partition];
        // The earliest observation of any higher offset.
        let mut first_shown: Option<(Moment, usize)> = None;
        for (offset, record) in state.last.iter().enumerate().rev() {
            let Some(record) = *record else { continue };
            let send = self.send_of(record);
            if let Some((at, later)) = first_shown.filter(|(at, _)| *at < send.at) {
                faults.note(FaultKind::Cycle, || {
                    format!(
                        "partition {partition}: {record} was sent at {} and stands at {offset}, though \
                         offset {later} was there at {at}",
                        send.at
                    )
                });
            }
            let acknowledged = match send.outcome {
                Outcome::Acknowledged { offset: told, at } if told as usize == offset => Some(at),
                _ => None,
            };
            let read = state.reads.get(offset).copied().flatten();
            let read = read.filter(|it| it.record == record).map(|it| it.at);
            let shown = acknowledged.into_iter().chain(read).map(|at| (at, offset));
            first_shown = shown.chain(first_shown).min();
        }
    }

    fn send_of(&self, record: RecordId) -> &Send {
        &self.sends[record.stream.index()][record.number as usize]
    }

    fn last_at(&self, partition: usize, offset: usize) -> Option<RecordId> {
        *self.partitions[partition].last.get(offset)?
    }
}
