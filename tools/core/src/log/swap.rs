//! Resolves the `<base>.log.swap` files of an interrupted compaction. A swap replaces the source
//! segments it was cleaned from; see `broker/docs/compaction.md`.
//!
//! An intact swap always takes precedence over its sources. A corrupt swap is used only if a source
//! is missing, since the sources hold a superset of its records. Sources are contiguous, so a
//! missing one is detectable.

use std::io;

use corelog_collections::DynSort;
use corelog_protocol::{LeaderEpoch, Offset};

use super::batch_stream::BatchStream;
use super::place::{PartitionDirectory, SegmentFile};
use super::survey::survey;

/// How a swap file is resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SwapOutcome {
    /// Intact: at the next startup it replaces its sources, which end at this offset.
    Completes { end: Offset },
    /// Corrupt, but all its sources still exist.
    IsNotNeeded { problem: String },
    /// Corrupt, and a source is missing, so the swap has to serve as the segment.
    IsTheSegment { problem: String },
}

#[derive(Debug)]
pub(crate) struct Swap {
    pub(crate) file: SegmentFile,
    pub(crate) fate: SwapOutcome,
}

/// A partition's log as the next startup will have it.
#[derive(Debug)]
pub(crate) struct SettledLog {
    /// By base offset; some of them are swaps.
    pub(crate) segments: Vec<SegmentFile>,
    pub(crate) swaps: Vec<Swap>,
}

impl SettledLog {
    /// Reads the swaps of a directory. The closed segments lie below `closed_end`, if that is
    /// known.
    pub(crate) fn of(
        dir: &PartitionDirectory,
        closed_end: Option<Offset>,
    ) -> io::Result<SettledLog> {
        let mut log = SettledLog {
            segments: dir.segments.clone(),
            swaps: Vec::new(),
        };
        for file in &dir.swaps {
            let fate = fate(dir, file, closed_end)?;
            let base = file.base_offset;
            match &fate {
                SwapOutcome::Completes { end } => {
                    let replaced = base..*end;
                    log.segments
                        .retain(|it| !replaced.contains(&it.base_offset));
                    log.segments.push(file.clone());
                }
                SwapOutcome::IsTheSegment { .. } => {
                    log.segments.retain(|it| it.base_offset != base);
                    log.segments.push(file.clone());
                }
                SwapOutcome::IsNotNeeded { .. } => {}
            }
            log.swaps.push(Swap {
                file: file.clone(),
                fate,
            });
        }
        log.segments.dyn_sort_by_key(|segment| segment.base_offset);
        Ok(log)
    }
}

fn fate(
    dir: &PartitionDirectory,
    swap: &SegmentFile,
    closed_end: Option<Offset>,
) -> io::Result<SwapOutcome> {
    let problem = match walk(swap)? {
        Ok(end) if closed_end.is_none_or(|closed_end| end <= closed_end) => {
            return Ok(SwapOutcome::Completes { end });
        }
        Ok(end) => format!("it ends at offset {end}, behind the closed segments"),
        Err(problem) => problem,
    };
    let found = survey(std::iter::once(swap));
    let found = &found.segments[0];
    let has_its_end = found
        .parts
        .last()
        .is_some_and(|last| last.end == swap.bytes);
    // The sources ended at this offset, or later if the swap's end is lost.
    let end = found.next_offset;
    let reached = reach_of_sources(dir, swap.base_offset, has_its_end.then_some(end))?;
    Ok(if reached.is_some_and(|reached| reached >= end) {
        SwapOutcome::IsNotNeeded { problem }
    } else {
        SwapOutcome::IsTheSegment { problem }
    })
}

/// Validates a swap as startup does: all batches intact and in order. Returns its end offset or the
/// problem.
fn walk(swap: &SegmentFile) -> io::Result<Result<Offset, String>> {
    let mut next = swap.base_offset;
    let mut epoch: Option<LeaderEpoch> = None;
    let mut batches = BatchStream::open(&swap.path, 0..swap.bytes)?;
    while let Some(batch) = batches.next()? {
        let fault = if !batch.is_intact() {
            "a batch with a wrong CRC"
        } else if batch.is_out_of_range() || batch.base_offset() < next {
            "a batch that does not follow the one before"
        } else if batch.epoch() < epoch {
            "a leader epoch that falls"
        } else {
            (next, epoch) = (batch.next_offset(), batch.epoch());
            continue;
        };
        return Ok(Err(format!("{fault} at byte {}", batch.position)));
    }
    Ok(match batches.broken {
        Some(broken) => Err(broken.to_string()),
        None if swap.bytes == 0 => Err("it is empty".to_owned()),
        None => Ok(next),
    })
}

/// The end offset of the contiguous segments from `base`, or `None` if the first is missing.
/// Without `end`, any later hole could be a removed source, and also yields `None`.
fn reach_of_sources(
    dir: &PartitionDirectory,
    base: Offset,
    end: Option<Offset>,
) -> io::Result<Option<Offset>> {
    let mut reached = None;
    let sources = dir.segments.iter();
    for source in sources.filter(|it| it.base_offset >= base) {
        let expected = reached.unwrap_or(base);
        if end.is_some_and(|end| expected >= end && reached.is_some()) {
            break;
        }
        if source.base_offset != expected {
            return Ok(reached.filter(|_| end.is_some()));
        }
        let found = survey(std::iter::once(source));
        if let Some(error) = found.segments.into_iter().find_map(|it| it.unreadable) {
            return Err(error);
        }
        reached = Some(found.next_offset);
    }
    Ok(reached)
}
