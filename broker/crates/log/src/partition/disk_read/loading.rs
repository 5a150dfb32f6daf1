//! Starts the disk reads for the bytes that a segment's cached ranges lack.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use corelog_log_scheduler::{IoClass, IoKind};
use corelog_runtime::{BLOCK, Charge, ReadBuffer};
use futures_util::FutureExt;

use super::span::SegmentSpan;
use crate::ReadError;
use crate::partition::{Bounds, read_ahead_step};
use crate::resources::{Need, Resources, wait_for_memory};
use crate::segments::{RangeRead, SegmentRange};

/// How a disk read is scheduled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    Awaited,
    Ahead,
    /// It is ahead of a reader that yields to commits.
    Throttled,
}

pub(crate) enum Part {
    /// Its read may be in flight.
    Cached(Rc<SegmentRange>),
    Missing(Range<u64>),
}

impl SegmentSpan {
    /// The range that holds the start of `wanted`, or else what one read of it would bring.
    pub(crate) fn part_at(&self, wanted: Range<u64>) -> Part {
        match self.ranges.at(wanted.start) {
            Ok(range) => Part::Cached(range),
            Err(next) => {
                // Reads end where blocks do, so that none is read twice.
                let end = wanted.end.next_multiple_of(BLOCK as u64);
                Part::Missing(wanted.start..end.min(next).min(self.end))
            }
        }
    }

    /// The parts that cover `wanted`, and the memory for the missing ones.
    fn parts(&self, Range { mut start, end }: Range<u64>) -> (Vec<Part>, usize) {
        let (mut parts, mut memory) = (Vec::new(), 0);
        while start < end {
            let step = read_ahead_step((end - start) as usize);
            let part = self.part_at(start..start + step as u64);
            start = match &part {
                Part::Cached(range) => range.bytes.end,
                Part::Missing(bytes) => {
                    memory += memory_for(bytes);
                    bytes.end
                }
            };
            parts.push(part);
        }
        (parts, memory)
    }

    /// The ranges that cover `wanted`, claimed and with their reads started.
    /// `None` if there is no memory.
    pub(crate) async fn load(
        &self,
        resources: &Rc<Resources>,
        wanted: Range<u64>,
        bounds: &Bounds,
        mut claim: impl FnMut(&Rc<SegmentRange>),
    ) -> Option<Vec<Rc<SegmentRange>>> {
        let memory = &resources.memory;
        let (mut parts, missing) = self.parts(wanted.clone());
        // So that the missing parts do not evict the others.
        for part in &parts {
            if let Part::Cached(range) = part {
                claim(range);
            }
        }
        // A response needs only its first batch to make progress.
        let need = match bounds.is_first {
            true => Need::Consumer,
            false => Need::ReadAhead,
        };
        let mut charge = memory.try_charge_range(missing, need, self.is_reread(wanted.start));
        if charge.is_none() && missing > 0 {
            // A reader that holds memory must not wait for more, or readers could deadlock.
            if !bounds.may_wait {
                return None;
            }
            parts.clear();
            let all = memory.charge_read(memory_for(&wanted));
            charge = wait_for_memory(bounds.memory_deadline, all).await?;
            (parts, _) = self.parts(wanted);
        }
        let ranges = parts.into_iter().map(|part| match part {
            Part::Cached(range) => range,
            Part::Missing(bytes) => {
                let own = charge.as_mut().map(|it| it.split_off(memory_for(&bytes)));
                self.start_read(resources, bytes, own, Urgency::Awaited)
            }
        });
        Some(ranges.inspect(claim).collect())
    }

    /// The start of `wanted` from one range. Only a consumer adds a missing one, if memory is free.
    pub(crate) async fn read_cached(
        &self,
        resources: &Rc<Resources>,
        wanted: Range<u64>,
    ) -> Result<Option<ReadBuffer>, ReadError> {
        let range = match self.part_at(wanted.clone()) {
            _ if wanted.is_empty() => None,
            Part::Cached(range) => Some(range),
            Part::Missing(_) if !self.keeps_ranges => None,
            Part::Missing(bytes) => self.try_load(resources, bytes, Urgency::Awaited),
        };
        let Some(range) = range else { return Ok(None) };
        let _claim = range.claim(self.keeps_ranges);
        self.seen.borrow_mut().push(Rc::downgrade(&range));
        range.admit();
        range.wait_for_read().await;
        range.take_error().map_or(Ok(range.slice(wanted)), Err)
    }

    /// Starts a read of missing bytes, unless it would evict what a reader is about to take.
    pub(crate) fn try_load(
        &self,
        resources: &Rc<Resources>,
        bytes: Range<u64>,
        urgency: Urgency,
    ) -> Option<Rc<SegmentRange>> {
        let (memory, size) = (&resources.memory, memory_for(&bytes));
        let charge =
            memory.try_charge_range(size, Need::NextReader, self.is_reread(bytes.start))?;
        Some(self.start_read(resources, bytes, Some(charge), urgency))
    }

    fn is_reread(&self, position: u64) -> bool {
        self.keeps_ranges && self.ranges.was_evicted(position)
    }

    fn start_read(
        &self,
        resources: &Rc<Resources>,
        bytes: Range<u64>,
        charge: Option<Charge>,
        urgency: Urgency,
    ) -> Rc<SegmentRange> {
        let (position, length) = (bytes.start, bytes.end - bytes.start);
        let admission = (urgency == Urgency::Throttled).then(|| {
            let disk = Rc::clone(&resources.disk);
            async move {
                let is_idle = || !disk.has_commits();
                disk.admit(IoClass::ReadAhead, length, 0.0, is_idle).await;
            }
            .boxed_local()
        });
        let span = SegmentSpan {
            segment: Rc::clone(&self.segment),
            ranges: Rc::clone(&self.ranges),
            seen: RefCell::default(),
            ..*self
        };
        let shared = Rc::clone(resources);
        let read = Box::pin(async move {
            let file = span.file(&shared).await?;
            let read = span.read_exact(&file, position, length as usize);
            match urgency {
                Urgency::Awaited => read.await,
                _ => shared.disk.run(IoKind::Read, length, read).await,
            }
        });
        let read = RangeRead {
            bytes,
            charge,
            admission,
            read,
        };
        self.ranges.start(resources, read)
    }
}

/// A direct read takes whole blocks.
fn memory_for(bytes: &Range<u64>) -> usize {
    (bytes.end.div_ceil(BLOCK as u64) - bytes.start / BLOCK as u64) as usize * BLOCK
}
