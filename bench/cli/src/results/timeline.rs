//! Throughput over time, which shows the stalls that a mean hides.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// One step of a [`Timeline`]. A run's JSON names it as `timeline_step_s`.
pub(crate) const STEP: Duration = Duration::from_millis(100);

const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// A figure for each whole step: megabytes (10^6 bytes) a second, unless it says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Timeline(pub(crate) Vec<f64>);

impl Timeline {
    /// Drops the steps before `start`.
    pub(crate) fn since(mut self, start: Duration) -> Self {
        let steps = (start.as_secs_f64() / STEP.as_secs_f64()).round() as usize;
        self.0.drain(..steps.min(self.0.len()));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Concatenates timelines.
    pub(crate) fn join<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let parts = parts.into_iter();
        Self(parts.flat_map(|part| part.0.iter().copied()).collect())
    }

    /// At most `most` steps, each the highest of those that it replaces: a mean would hide a spike.
    pub(crate) fn peaks(&self, most: usize) -> Self {
        let chunks = self.0.chunks(self.0.len().div_ceil(most).max(1));
        Self(
            chunks
                .map(|it| it.iter().copied().fold(0.0, f64::max))
                .collect(),
        )
    }

    /// At most `width` blocks, each the mean of its steps, scaled to the highest.
    pub(crate) fn sparkline(&self, width: usize) -> String {
        let each = self.0.len().div_ceil(width.max(1)).max(1);
        let means: Vec<f64> = self
            .0
            .chunks(each)
            .map(|chunk| chunk.iter().sum::<f64>() / chunk.len() as f64)
            .collect();
        let highest = means.iter().copied().fold(0.0, f64::max);
        let block = |mean: &f64| match highest > 0.0 {
            true => BLOCKS[((mean / highest * 8.0).ceil() as usize).clamp(1, 8) - 1],
            false => BLOCKS[0],
        };
        means.iter().map(block).collect()
    }

    /// How long nothing at all was moved.
    pub(crate) fn standstill(&self) -> Duration {
        let still = self.0.iter().filter(|rate| **rate == 0.0).count();
        STEP * u32::try_from(still).unwrap_or(u32::MAX)
    }

    /// The slowest and the fastest step.
    pub(crate) fn range(&self) -> Option<(f64, f64)> {
        let lowest = self.0.iter().copied().reduce(f64::min)?;
        let highest = self.0.iter().copied().reduce(f64::max)?;
        Some((lowest, highest))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn what_was_before_the_start_is_left_out() {
        let since = |steps: f64| Timeline(vec![1.0, 2.0, 3.0]).since(STEP.mul_f64(steps)).0;
        assert_eq!(since(0.1), [1.0, 2.0, 3.0]);
        assert_eq!(since(1.9), [3.0]);
        assert_eq!(since(9.0), [0.0; 0]);
    }

    #[test]
    fn a_sparkline_shows_the_means_of_neighbours() {
        let timeline = Timeline(vec![8.0, 8.0, 4.0, 4.0, 0.0, 2.0, 1.0, 1.0]);
        assert_eq!(timeline.sparkline(8), "██▄▄▁▂▁▁");
        assert_eq!(timeline.sparkline(4), "█▄▁▁");
        assert_eq!(timeline.peaks(3).0, [8.0, 4.0, 1.0]);
        assert_eq!(timeline.range().unwrap(), (0.0, 8.0));
        assert_eq!(timeline.standstill(), STEP);
        assert_eq!(Timeline(vec![0.0, 0.0]).sparkline(9), "▁▁");
        assert_eq!(Timeline::default().sparkline(9), "");
        assert_eq!(Timeline::default().range(), None);
    }
}
