//! Joins and verifies the copies of one read of released records. No I/O.
//!
//! The records may lie in several downloads, and a full cache drops one before the next arrives. So
//! a read never starts again: it ends with the spans that it has, or keeps the start of its first.

use std::mem;

use corelog_protocol::Offset;

use super::{RecordLocations, RecordRange};

/// What is now at the start of a range.
#[derive(Debug)]
pub struct RecordCopy {
    pub bytes: Vec<u8>,
    /// Where the rest begins, if that is being downloaded.
    pub awaited: Option<Offset>,
}

#[derive(Debug)]
pub struct RereadProgress<'a> {
    locations: &'a RecordLocations,
    range: RecordRange,
    /// The start of `range`, and less than one span.
    copied: Vec<u8>,
    rest: RecordRange,
}

#[derive(Debug, PartialEq, Eq)]
pub enum RereadStep {
    /// Verified bytes from the start of the range on.
    Done(Vec<u8>),
    /// The start of the rest has arrived.
    Advanced,
    Waiting,
    Changed,
}

impl<'a> RereadProgress<'a> {
    pub fn new(locations: &'a RecordLocations, range: &RecordRange) -> Self {
        Self {
            locations,
            range: range.clone(),
            copied: Vec::new(),
            rest: range.clone(),
        }
    }

    /// The most bytes that the read returns.
    pub fn bytes(&self) -> usize {
        self.range.positions.len()
    }

    /// What must be copied next.
    pub fn rest(&self) -> &RecordRange {
        &self.rest
    }

    /// Takes a copy of [`Self::rest`].
    pub fn add(&mut self, RecordCopy { mut bytes, awaited }: RecordCopy) -> RereadStep {
        if awaited == Some(self.rest.offsets.start) {
            return RereadStep::Waiting;
        }
        if !self.copied.is_empty() {
            bytes = [mem::take(&mut self.copied), bytes].concat();
        }
        if let Some(awaited) = awaited {
            let start = self.range.positions.start;
            self.range = self.locations.range_at(start, bytes.len());
            bytes.truncate(self.bytes());
            bytes.shrink_to_fit();
            if bytes.len() < self.bytes() && awaited < self.range.offsets.end {
                self.rest = RecordRange {
                    positions: start + bytes.len()..self.range.positions.end,
                    offsets: awaited..self.range.offsets.end,
                    follows: None,
                    ..self.range
                };
                self.copied = bytes;
                return RereadStep::Advanced;
            }
        }
        match self.locations.matches(&self.range, &bytes) {
            true => RereadStep::Done(bytes),
            false => RereadStep::Changed,
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::record::BatchBuilder;
    use corelog_protocol::{Compression, Timestamp};

    use super::*;

    /// Each has one record.
    fn batches(value_bytes: &[usize], filler: u8) -> Vec<Vec<u8>> {
        let batch = |(&bytes, offset): (&usize, i64)| {
            let mut batch = BatchBuilder::new(Compression::None, bytes);
            let value = vec![filler; bytes];
            batch
                .append(Timestamp::new(0), None, Some(&value), &[])
                .expect("the batch has room");
            [&offset.to_be_bytes(), &batch.finish(None)[8..]].concat()
        };
        value_bytes.iter().zip(0..).map(batch).collect()
    }

    /// Reads `sent` again from a cache that holds `piece` batches of `stored` at a time.
    fn reread(sent: &[u8], stored: &[Vec<u8>], piece: i64) -> Option<Vec<u8>> {
        let (locations, mut read) = (RecordLocations::new(|| [sent].into_iter()), Vec::new());
        while read.len() < sent.len() {
            let mut progress =
                RereadProgress::new(&locations, &locations.range_at(read.len(), sent.len()));
            loop {
                let offsets = progress.rest().offsets.clone();
                let (bytes, awaited) = (Vec::new(), Some(offsets.start));
                assert_eq!(
                    progress.add(RecordCopy { bytes, awaited }),
                    RereadStep::Waiting
                );
                let end = offsets
                    .end
                    .get()
                    .min((offsets.start.get() / piece + 1) * piece);
                let bytes = stored[offsets.start.get() as usize..end as usize].concat();
                let awaited = Some(Offset::new(end)).filter(|it| *it < offsets.end);
                match progress.add(RecordCopy { bytes, awaited }) {
                    RereadStep::Done(bytes) => break read.extend(bytes),
                    RereadStep::Changed => return None,
                    step => assert_eq!(step, RereadStep::Advanced),
                }
            }
        }
        Some(read)
    }

    #[test]
    fn a_read_advances_although_each_download_is_dropped_before_the_next_arrives() {
        let sizes = [100, 30_000, 30_000, 30_000, 200_000, 64_000, 10, 10];
        let (stored, shorter) = (batches(&sizes, 1), batches(&sizes.map(|it| it / 2), 1));
        let sent = stored.concat();
        for piece in 1..=4 {
            assert!(reread(&sent, &stored, piece).is_some_and(|it| it == sent));
            assert!(reread(&sent, &batches(&sizes, 2), piece).is_none());
            assert!(reread(&sent, &shorter, piece).is_none());
        }
    }
}
