//! Validates each batch's base offset and leader epoch against its neighbours.
//!
//! The batch CRC covers neither field, so one flipped bit can move an intact batch anywhere in the
//! log. A scan that trusted it would treat all later batches as corrupt. Instead, this module finds
//! the heaviest chain with ascending offsets and non-decreasing epochs in a window of batches. A
//! batch's weight grows with the neighbours and segment names that agree with it. Gaps, which
//! compaction leaves, do not break a chain.
//!
//! A batch outside the chain is corrected if flipping one bit makes it fit exactly between its
//! neighbours. Otherwise it may belong elsewhere, and only that batch is dropped.
//!
//! The module does no I/O, and its memory use is independent of the log's size.

use std::cmp::Reverse;
use std::collections::VecDeque;

use corelog_protocol::{LeaderEpoch, Offset};

/// Batches per window. Half are decided at a time, so each is checked against at least half a
/// window of successors, or the rest of the log.
const WINDOW: usize = 1 << 14;

/// A batch with a valid CRC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ScannedBatch {
    /// Which of the log's segments holds it, counted from 0.
    pub(super) segment: usize,
    pub(super) segment_base: Offset,
    pub(super) position: u64,
    pub(super) size: usize,
    pub(super) base_offset: i64,
    pub(super) last_offset_delta: i32,
    pub(super) epoch: i32,
    /// Whether it directly follows the previous batch, with no bytes lost between them.
    pub(super) follows: bool,
}

impl ScannedBatch {
    /// The batch's end offset if it began at `base`.
    fn end_from(&self, base: i64) -> Option<i64> {
        base.checked_add(i64::from(self.last_offset_delta) + 1)
    }

    /// The end offset according to the header.
    fn end(&self) -> i64 {
        self.end_from(self.base_offset).unwrap_or(i64::MAX)
    }

    fn begins_segment(&self) -> bool {
        self.position == 0
    }

    /// Whether the batch's offsets fit the segment's relative index offsets.
    fn fits_its_segment(&self, base: i64) -> bool {
        let last = base.checked_add(i64::from(self.last_offset_delta));
        let relative = last.and_then(|last| last.checked_sub(self.segment_base.get()));
        base >= self.segment_base.get()
            && relative.is_some_and(|relative| relative <= i64::from(i32::MAX))
    }

    fn leader_epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::from_sentinel(self.epoch)
    }
}

/// What becomes of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchDecision {
    /// Keep the batch with this base offset and epoch, which may differ from its header.
    Stays {
        base_offset: Offset,
        epoch: Option<LeaderEpoch>,
    },
    /// Drop the batch. The text completes "a batch with …".
    Goes(&'static str),
}

/// Decides about the batches of one log, in their order.
#[derive(Debug)]
pub(super) struct OrderChecker {
    window: usize,
    undecided: VecDeque<ScannedBatch>,
    /// The batch decided last, if it stays.
    before: Option<(ScannedBatch, bool)>,
    /// Where the log ends so far.
    next_offset: i64,
    epoch: i32,
    decided: VecDeque<(ScannedBatch, BatchDecision)>,
}

impl OrderChecker {
    pub(super) fn new() -> OrderChecker {
        OrderChecker {
            window: WINDOW,
            undecided: VecDeque::new(),
            before: None,
            next_offset: 0,
            epoch: -1,
            decided: VecDeque::new(),
        }
    }

    /// The next batch of the log.
    pub(super) fn hear(&mut self, seen: ScannedBatch) {
        self.undecided.push_back(seen);
        if self.undecided.len() == self.window {
            self.decide(self.window / 2);
        }
    }

    /// Decides the remaining batches at the end of the log.
    pub(super) fn end(&mut self) {
        self.decide(self.undecided.len());
    }

    /// The next batch that was decided about.
    pub(super) fn next(&mut self) -> Option<(ScannedBatch, BatchDecision)> {
        self.decided.pop_front()
    }

    /// Decides about the first `count` batches of the window.
    fn decide(&mut self, count: usize) {
        let seen: Vec<ScannedBatch> = self.undecided.iter().copied().collect();
        let offsets = self.offsets(&seen);
        let placed: Vec<usize> = (0..seen.len()).filter(|&n| offsets[n].is_some()).collect();
        let epochs = self.epochs(&seen, &placed);
        let mut next_placed = 0;
        for (n, &batch) in seen.iter().enumerate().take(count) {
            let verdict = match offsets[n] {
                None => BatchDecision::Goes(self.misplacement(&batch)),
                Some(base) => {
                    let epoch = epochs[next_placed];
                    next_placed += 1;
                    match epoch {
                        None => {
                            BatchDecision::Goes("a leader epoch that does not fit those around it")
                        }
                        Some(epoch) => {
                            self.next_offset = batch.end_from(base).unwrap_or(i64::MAX);
                            self.epoch = self.epoch.max(epoch);
                            BatchDecision::Stays {
                                base_offset: Offset::new(base),
                                epoch: LeaderEpoch::from_sentinel(epoch),
                            }
                        }
                    }
                }
            };
            let is_right = offsets[n] == Some(batch.base_offset);
            self.before = Some((batch, is_right));
            self.decided.push_back((batch, verdict));
        }
        self.undecided.drain(..count);
    }

    fn misplacement(&self, batch: &ScannedBatch) -> &'static str {
        if !batch.fits_its_segment(batch.base_offset) {
            "offsets that its segment cannot hold"
        } else if batch.base_offset < self.next_offset {
            "offsets that were there before"
        } else {
            "offsets ahead of those that follow it"
        }
    }

    /// The base offset of each batch, or `None` if it fits nowhere.
    fn offsets(&self, seen: &[ScannedBatch]) -> Vec<Option<i64>> {
        // Contiguous batches share an origin: the base offset minus the offsets counted before it.
        let mut counted = 0;
        let mut origins = Vec::with_capacity(seen.len());
        for batch in seen {
            let named = batch
                .begins_segment()
                .then(|| batch.segment_base.get().wrapping_sub(counted));
            origins.push((batch.base_offset.wrapping_sub(counted), named));
            counted = counted.wrapping_add(i64::from(batch.last_offset_delta) + 1);
        }
        let links: Vec<Link> = seen
            .iter()
            .enumerate()
            .map(|(n, batch)| {
                let fits = batch.base_offset >= self.next_offset
                    && batch.fits_its_segment(batch.base_offset);
                let origin = origins[n].0;
                let by_batches = witnesses(seen, n, |other| origins[other].0 == origin);
                let by_names = witnesses(seen, n, |other| origins[other].1 == Some(origin))
                    + u64::from(origins[n].1 == Some(origin));
                Link {
                    from: batch.base_offset,
                    to: batch.end(),
                    weight: u64::from(fits) * (1 + by_batches + by_names),
                }
            })
            .collect();
        let is_right = heaviest_chain(&links);
        let mut ended = self.next_offset;
        (0..seen.len())
            .map(|n| {
                if is_right[n] {
                    ended = seen[n].end();
                    return Some(seen[n].base_offset);
                }
                let place = self.restored_offset(seen, n, &is_right);
                place.filter(|place| *place >= ended)
            })
            .collect()
    }

    /// The batch before the one at `n`, and whether its offsets are right.
    fn before<'a>(
        &'a self,
        seen: &'a [ScannedBatch],
        n: usize,
        is_right: &[bool],
    ) -> Option<(&'a ScannedBatch, bool)> {
        match n.checked_sub(1) {
            Some(before) => Some((&seen[before], is_right[before])),
            None => self.before.as_ref().map(|(seen, right)| (seen, *right)),
        }
    }

    /// The base offset implied by the segment's name or the previous batch.
    fn offset_before(&self, seen: &[ScannedBatch], n: usize) -> Option<i64> {
        let batch = &seen[n];
        if batch.begins_segment() {
            return Some(batch.segment_base.get());
        }
        let before = match n.checked_sub(1) {
            Some(before) => Some(&seen[before]),
            None => self.before.as_ref().map(|(seen, _)| seen),
        };
        before.filter(|_| batch.follows).map(ScannedBatch::end)
    }

    /// The base offset that the neighbours imply, if it differs from the header's by one bit.
    fn restored_offset(&self, seen: &[ScannedBatch], n: usize, is_right: &[bool]) -> Option<i64> {
        let batch = &seen[n];
        let after = seen.get(n + 1).filter(|after| after.follows);
        let after_is_right = after.is_some() && is_right[n + 1];
        let before = self.before(seen, n, is_right);
        let before_is_right = batch.follows && before.is_some_and(|(_, is_right)| is_right);
        let place = self.offset_before(seen, n)?;
        let neighbour_in_segment = |other: &ScannedBatch| other.segment == batch.segment;
        // A segment with only this batch may be a misnamed file.
        let is_at_home = after
            .filter(|_| after_is_right)
            .is_some_and(neighbour_in_segment)
            || before.is_some_and(|(other, _)| before_is_right && neighbour_in_segment(other));
        let is_begun = batch.begins_segment() || before_is_right;
        let follows_on = offset_after(seen, n) == batch.end_from(place)
            && (after_is_right || after.is_some_and(|after| !neighbour_in_segment(after)));
        let is_one_bit = (place ^ batch.base_offset).count_ones() == 1;
        let is_restored = is_begun && follows_on && is_at_home && is_one_bit;
        (is_restored && batch.fits_its_segment(place)).then_some(place)
    }

    /// The epoch of each placed batch, or `None` if it cannot be determined.
    fn epochs(&self, seen: &[ScannedBatch], placed: &[usize]) -> Vec<Option<i32>> {
        let epoch = |n: usize| seen[n].leader_epoch().map_or(-1, LeaderEpoch::get);
        let follows = |p: usize| placed[p] == placed[p - 1] + 1 && seen[placed[p]].follows;
        let links: Vec<Link> = placed
            .iter()
            .map(|&n| {
                let found = epoch(n);
                let agreeing = witnesses(seen, n, |other| epoch(other) == found);
                Link {
                    from: i64::from(found),
                    to: i64::from(found),
                    weight: u64::from(found >= self.epoch) * (1 + agreeing),
                }
            })
            .collect();
        let is_right = heaviest_chain(&links);
        (0..placed.len())
            .map(|p| {
                let found = epoch(placed[p]);
                if is_right[p] {
                    return Some(found);
                }
                // The predecessor of a window's first batch is the last decided one.
                let before = match p {
                    0 => (placed[0] == 0 && seen[0].follows && self.before.is_some())
                        .then_some(self.epoch),
                    _ => (follows(p) && is_right[p - 1]).then(|| epoch(placed[p - 1])),
                }?;
                let has_after = p + 1 < placed.len() && follows(p + 1) && is_right[p + 1];
                let agreed = has_after && epoch(placed[p + 1]) == before;
                let is_one_bit = (seen[placed[p]].epoch ^ before).count_ones() == 1;
                (agreed && is_one_bit).then_some(before)
            })
            .collect()
    }
}

/// The end offset implied by the next batch or the next segment's name.
fn offset_after(seen: &[ScannedBatch], n: usize) -> Option<i64> {
    let after = seen.get(n + 1).filter(|after| after.follows)?;
    Some(match after.segment == seen[n].segment {
        true => after.base_offset,
        false => after.segment_base.get(),
    })
}

/// Counts the neighbours that agree with batch `n`, up to two on each side: the second breaks a tie
/// between adjacent batches. Counting stops at lost bytes.
fn witnesses(seen: &[ScannedBatch], n: usize, agrees: impl Fn(usize) -> bool) -> u64 {
    const REACH: usize = 2;
    let before = (n.saturating_sub(REACH)..n)
        .rev()
        .take_while(|other| seen[other + 1].follows);
    let behind = (n + 1..seen.len())
        .take(REACH)
        .take_while(|other| seen[*other].follows);
    let agreeing = before.chain(behind).filter(|other| agrees(*other)).count();
    agreeing as u64
}

/// One element of a chain.
struct Link {
    from: i64,
    to: i64,
    /// 0 for a batch that fits no chain.
    weight: u64,
}

/// Selects the heaviest chain of ascending, non-overlapping links. Ties go to the chain that ends
/// lower.
fn heaviest_chain(links: &[Link]) -> Vec<bool> {
    let mut ends: Vec<i64> = links.iter().map(|link| link.to).collect();
    ends.sort_unstable();
    ends.dedup();
    let mut best = PrefixMaxima::new(ends.len());
    let mut before = vec![None; links.len()];
    for (n, link) in links.iter().enumerate().filter(|(_, link)| link.weight > 0) {
        let reachable = ends.partition_point(|end| *end <= link.from);
        let (weight, chain) = best.up_to(reachable);
        before[n] = chain;
        let rank = ends.partition_point(|end| *end < link.to);
        best.offer(rank, weight + link.weight, n);
    }
    let mut is_in = vec![false; links.len()];
    let mut chain = best.up_to(ends.len()).1;
    while let Some(n) = chain {
        is_in[n] = true;
        chain = before[n];
    }
    is_in
}

/// A Fenwick tree of maximum weights by rank. Ties go to the lowest rank.
struct PrefixMaxima(Vec<Best>);

/// Weight, rank, and the chain's last link.
type Best = (u64, Reverse<usize>, Option<usize>);

const NOTHING: Best = (0, Reverse(usize::MAX), None);

impl PrefixMaxima {
    fn new(ranks: usize) -> PrefixMaxima {
        PrefixMaxima(vec![NOTHING; ranks + 1])
    }

    fn offer(&mut self, rank: usize, weight: u64, link: usize) {
        let offered = (weight, Reverse(rank), Some(link));
        let mut at = rank + 1;
        while at < self.0.len() {
            if (offered.0, offered.1) > (self.0[at].0, self.0[at].1) {
                self.0[at] = offered;
            }
            at += at.isolate_lowest_one();
        }
    }

    /// Over the ranks below `end`.
    fn up_to(&self, end: usize) -> (u64, Option<usize>) {
        let mut best = NOTHING;
        let mut at = end;
        while at > 0 {
            if (self.0[at].0, self.0[at].1) > (best.0, best.1) {
                best = self.0[at];
            }
            at -= at.isolate_lowest_one();
        }
        (best.0, best.2)
    }
}

#[cfg(test)]
mod tests;
