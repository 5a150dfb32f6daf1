//! A share-partition with one entry for each offset from 0 on, which knows nothing of runs.

use corelog_runtime::Instant;

use super::stored;
use crate::share::*;

pub(super) struct Model {
    pub(super) entries: Vec<Entry>,
    pub(super) limits: DeliveryLimits,
}

/// The numbers are deliveries, including that of a current lock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Entry {
    Available(u8),
    Locked(u8, Holder, Instant),
    DeadLetter(u8),
    Done,
    Skipped,
}

impl Entry {
    pub(super) fn is_done(self) -> bool {
        matches!(self, Self::Done | Self::Skipped)
    }
}

impl Model {
    pub(super) fn start(&self) -> usize {
        self.entries.iter().take_while(|it| it.is_done()).count()
    }

    fn free_locks(&self) -> usize {
        let window = self.entries[self.start()..].iter();
        let used = window.filter(|it| **it != Entry::Skipped).count();
        (self.limits.locks as usize).saturating_sub(used)
    }

    pub(super) fn next_offset(&self) -> Option<usize> {
        let available = (self.entries.iter()).position(|it| matches!(it, Entry::Available(_)));
        available.or((self.free_locks() > 0).then_some(self.entries.len()))
    }

    /// Returns the offsets locked, with their delivery counts.
    pub(super) fn acquire(
        &mut self,
        holder: Holder,
        read: &LogRead<'_>,
        max_records: usize,
        mode: AcquireMode,
        now: Instant,
    ) -> Vec<(i64, i16)> {
        let (mut locked, mut isolated_end) = (Vec::new(), None);
        let (mut last_batch, mut last_new_batch) = (None, None);
        let mut free_locks = self.free_locks();
        let (known, read_end) = (self.entries.len(), read.offsets.end.get() as usize);
        for offset in read.offsets.start.get() as usize..read_end {
            let batch = (read.batches.iter())
                .position(|it| (it.start.get()..it.end.get()).contains(&(offset as i64)));
            let completes =
                |last| mode == AcquireMode::BatchOptimized && batch.is_some() && batch == last;
            let is_new = offset >= known;
            if offset > self.entries.len()
                || isolated_end == Some(offset)
                || (is_new && free_locks == 0 && !completes(last_new_batch))
            {
                break;
            }
            let entry = *self.entries.get(offset).unwrap_or(&Entry::Available(0));
            let Entry::Available(count) = entry else {
                continue;
            };
            if batch.is_none() {
                self.set(offset, Entry::Skipped);
                continue;
            }
            if locked.len() >= max_records && !completes(last_batch) {
                break;
            }
            if 2 * count >= self.limits.deliveries && isolated_end.is_none() {
                if !locked.is_empty() {
                    break;
                }
                let rest = self.entries[offset..known.min(read_end)].iter();
                let half = rest.take_while(|it| **it == entry).count() / 2;
                let is_last = count + 1 >= self.limits.deliveries;
                isolated_end = Some(offset + if is_last { 1 } else { half.max(1) });
            }
            let until = now + self.limits.lock_duration;
            self.set(offset, Entry::Locked(count + 1, holder, until));
            free_locks = free_locks.saturating_sub(is_new.into());
            locked.push((offset as i64, i16::from(count) + 1));
            (last_batch, last_new_batch) = (batch, batch.filter(|_| is_new));
        }
        locked
    }

    fn set(&mut self, offset: usize, entry: Entry) {
        match self.entries.get_mut(offset) {
            Some(known) => *known = entry,
            None => self.entries.push(entry),
        }
    }

    /// Returns whether the acknowledgements were applied.
    pub(super) fn acknowledge(
        &mut self,
        by: Holder,
        all: &[Acknowledgement],
        now: Instant,
    ) -> bool {
        let mut entries = self.entries.clone();
        for it in all {
            for (offset, kind) in (it.first_offset..=it.last_offset).zip(it.types.iter().cycle()) {
                let count = match entries.get(offset as usize) {
                    Some(&Entry::Locked(count, holder, _)) if holder == by => count,
                    _ => return false,
                };
                entries[offset as usize] = match *kind {
                    Acknowledgement::GAP => Entry::Skipped,
                    Acknowledgement::ACCEPT => Entry::Done,
                    Acknowledgement::RELEASE => self.failed(count, false),
                    Acknowledgement::REJECT => self.failed(count, true),
                    _ if !self.limits.allows_renewals => return false,
                    _ => Entry::Locked(count, by, now + self.limits.lock_duration),
                };
            }
        }
        self.entries = entries;
        true
    }

    fn failed(&self, count: u8, is_rejected: bool) -> Entry {
        if !is_rejected && count < self.limits.deliveries {
            Entry::Available(count)
        } else if self.limits.has_dead_letter_topic {
            Entry::DeadLetter(count)
        } else {
            Entry::Done
        }
    }

    pub(super) fn unlock(&mut self, has_ended: impl Fn(Holder, Instant) -> bool) {
        for offset in 0..self.entries.len() {
            if let Entry::Locked(count, holder, until) = self.entries[offset]
                && has_ended(holder, until)
            {
                self.entries[offset] = self.failed(count, false);
            }
        }
    }

    pub(super) fn skip_below(&mut self, log_start: usize) {
        for offset in 0..log_start {
            if let None | Some(Entry::Available(_)) = self.entries.get(offset) {
                self.set(offset, Entry::Skipped);
            }
        }
    }

    pub(super) fn finish_dead_letters_below(&mut self, end: usize) {
        for entry in self.entries.iter_mut().take(end) {
            if let Entry::DeadLetter(_) = entry {
                *entry = Entry::Done;
            }
        }
    }

    pub(super) fn reload(&mut self) {
        for entry in &mut self.entries {
            *entry = match *entry {
                Entry::Locked(count, ..) => Entry::Available(count - 1),
                Entry::Done => Entry::Skipped,
                kept => kept,
            };
        }
    }

    pub(super) fn stored(&self) -> StoredState {
        let letters = self.entries[self.start()..].iter().map(|it| match it {
            Entry::Available(count) => char::from(b'a' + count),
            Entry::Locked(count, ..) => char::from(b'a' + count - 1),
            Entry::DeadLetter(count) => char::from(b'A' + count),
            Entry::Done | Entry::Skipped => '.',
        });
        let letters = Vec::from_iter(letters);
        let runs = letters.chunk_by(char::eq).map(|run| match run.len() {
            1 => run[0].to_string(),
            length => format!("{}{length}", run[0]),
        });
        stored(self.start() as i64, &String::from_iter(runs))
    }
}
