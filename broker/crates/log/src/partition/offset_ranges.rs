//! A set of offsets, and its text in the file `lost-offsets`.

use std::ops::Range;

use corelog_protocol::Offset;

/// Ranges in order, of which none is empty or touches another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OffsetRanges(Vec<Range<Offset>>);

impl OffsetRanges {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<Offset>> + ExactSizeIterator {
        self.0.iter().cloned()
    }

    /// The first offsets of the set that lie in `bounds`.
    pub fn first_within(&self, bounds: Range<Offset>) -> Option<Range<Offset>> {
        let at = self.0.partition_point(|it| it.end <= bounds.start);
        let range = self.0.get(at)?;
        Some(range.start.max(bounds.start)..range.end.min(bounds.end)).filter(|it| !it.is_empty())
    }

    pub fn insert(&mut self, mut range: Range<Offset>) {
        if range.is_empty() {
            return;
        }
        let at = self.0.partition_point(|it| it.end < range.start);
        while self.0.get(at).is_some_and(|it| it.start <= range.end) {
            let joined = self.0.remove(at);
            range = range.start.min(joined.start)..range.end.max(joined.end);
        }
        self.0.insert(at, range);
    }

    pub fn remove(&mut self, range: Range<Offset>) {
        while let Some(part) = self.first_within(range.clone()) {
            let at = self.0.partition_point(|it| it.end <= part.start);
            let whole = self.0.remove(at);
            self.insert(whole.start..part.start);
            self.insert(part.end..whole.end);
        }
    }

    /// Removes the offsets outside `bounds`.
    pub fn clamp(&mut self, bounds: Range<Offset>) {
        self.remove(Offset::ZERO..bounds.start);
        self.remove(bounds.end..Offset::MAX);
    }

    /// See `broker/docs/on_disk_format.md`.
    pub fn encode(&self) -> String {
        let lines = self.iter().map(|it| format!("{} {}\n", it.start, it.end));
        format!("0\n{}\n{}", self.0.len(), lines.collect::<String>())
    }

    /// Accepts only what [`OffsetRanges::encode`] writes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let offset = |word: &str| Offset::from_sentinel(word.parse().ok()?);
        let mut ranges = Self::default();
        for line in text.lines().skip(2) {
            let (start, end) = line.split_once(' ')?;
            ranges.insert(offset(start)?..offset(end)?);
        }
        (ranges.encode() == text).then_some(ranges)
    }
}

impl Extend<Range<Offset>> for OffsetRanges {
    fn extend<I: IntoIterator<Item = Range<Offset>>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|range| self.insert(range));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: i64, end: i64) -> Range<Offset> {
        Offset::new(start)..Offset::new(end)
    }

    #[test]
    fn ranges_join_and_split() {
        let mut set = OffsetRanges::default();
        set.extend([
            range(30, 40),
            range(0, 10),
            range(50, 60),
            range(45, 45),
            range(10, 35),
        ]);
        assert_eq!(set.0, [range(0, 40), range(50, 60)]);
        set.remove(range(5, 8));
        set.remove(range(38, 52));
        set.clamp(range(1, 59));
        assert_eq!(set.0, [range(1, 5), range(8, 38), range(52, 59)]);
        assert_eq!(set.first_within(range(5, 20)), Some(range(8, 20)));
        assert_eq!(set.first_within(range(38, 52)), None);
    }

    #[test]
    fn the_file_keeps_its_format_and_a_shortened_one_is_rejected() {
        let (text, set) = (b"0\n2\n0 400\n520 560\n", [range(0, 400), range(520, 560)]);
        assert_eq!(OffsetRanges::decode(text), Some(OffsetRanges(set.into())));
        for length in 0..text.len() {
            assert_eq!(OffsetRanges::decode(&text[..length]), None, "{length}");
        }
    }
}
