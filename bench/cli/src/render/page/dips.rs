//! Finds throughput dips in a timeline.

use std::ops::Range;

use crate::results::median;
use crate::results::timeline::Timeline;

/// A dip is below this share of the median.
const DEEP: f64 = 0.5;

/// A flush explains a dip if it takes at least this share of a step,
const LONG: f64 = 0.8;

/// and this many times what flushes usually take in a step.
const UNUSUAL: f64 = 2.0;

/// The steps of each dip.
pub(super) fn dips(timeline: &Timeline) -> Vec<Range<usize>> {
    // Exclude idle steps from the median, since they may be the majority.
    let moving = timeline.0.iter().copied().filter(|&rate| rate > 0.0);
    let usual = median(moving.collect());
    let mut dips: Vec<Range<usize>> = Vec::new();
    for (step, &rate) in timeline.0.iter().enumerate() {
        if rate >= usual * DEEP {
            continue;
        }
        match dips.last_mut() {
            Some(last) if last.end == step => last.end += 1,
            _ => dips.push(step..step + 1),
        }
    }
    dips
}

/// Describes the dips and, if known, their cause. `flushed_s` holds the seconds of disk flushes
/// completed in each step.
pub(super) fn describe(timeline: &Timeline, flushed_s: &Timeline, step_s: f64) -> String {
    let dips = dips(timeline);
    let seconds = |steps: usize| format!("{:.1} s", steps as f64 * step_s);
    let Some(longest) = dips.iter().map(ExactSizeIterator::len).max() else {
        return "Throughput never fell below half of its median.".to_owned();
    };
    let longest = seconds(longest);
    let mut told = match dips.len() {
        1 => format!("Throughput fell below half of its median once, for {longest}."),
        times => {
            format!(
                "Throughput fell below half of its median {times} times, for {longest} at most."
            )
        }
    };
    let still = timeline.0.iter().filter(|&&rate| rate == 0.0).count();
    if still > 0 {
        told += &format!(" It was zero for {}.", seconds(still));
    }
    let flushes = long_flushes(flushed_s, step_s);
    let meets = |dip: &&Range<usize>| {
        flushes
            .iter()
            .any(|it| it.start < dip.end && dip.start < it.end)
    };
    told += match (dips.iter().filter(meets).count(), dips.len()) {
        (0, _) => "",
        (1, 1) => " The disk was flushing its cache then.",
        (explained, all) if explained == all => " Each time the disk was flushing its cache.",
        (explained, _) => {
            return format!("{told} In {explained} of them the disk was flushing its cache.");
        }
    };
    told
}

/// The steps of flushes that took about a step or more. The kernel counts a flush when it ends, and
/// carries out one at a time.
fn long_flushes(flushed_s: &Timeline, step_s: f64) -> Vec<Range<usize>> {
    let usual = median(flushed_s.0.clone());
    let steps = flushed_s.0.iter().enumerate();
    let long = steps.filter(|&(_, &took)| took >= step_s * LONG && took >= usual * UNUSUAL);
    long.map(|(end, took)| {
        let steps = (took / step_s).ceil() as usize;
        (end + 1).saturating_sub(steps)..end + 1
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_below_half_of_the_usual_rate_are_one_dip() {
        let timeline = Timeline(vec![10.0, 1.0, 0.0, 9.0, 11.0, 4.0, 10.0, 10.0]);
        assert_eq!(dips(&timeline), [1..3, 5..6]);
        let told = describe(&timeline, &Timeline::default(), 0.1);
        assert!(told.contains("2 times, for 0.2 s at most"), "{told}");
        assert!(told.contains("It was zero for 0.1 s."), "{told}");
    }

    #[test]
    fn pauses_are_dips_even_if_they_are_most_of_it() {
        let timeline = Timeline(vec![0.0, 0.0, 0.0, 10.0, 0.0, 0.0]);
        assert_eq!(dips(&timeline), [0..3, 4..6]);
    }

    #[test]
    fn an_even_timeline_has_no_dips() {
        let even = Timeline(vec![10.0, 9.0, 11.0, 6.0]);
        assert!(
            describe(&even, &Timeline::default(), 0.1)
                .starts_with("Throughput never fell below half")
        );
    }

    #[test]
    fn a_long_flush_explains_the_dip_that_it_ends() {
        let timeline = Timeline(vec![10.0, 10.0, 0.0, 0.0, 0.0, 10.0, 10.0, 2.0, 10.0]);
        let mut flushed = Timeline(vec![0.01; 9]);
        flushed.0[5] = 0.31;
        let told = describe(&timeline, &flushed, 0.1);
        assert!(
            told.contains("In 1 of them the disk was flushing"),
            "{told}"
        );
    }

    #[test]
    fn flushes_that_never_end_explain_nothing() {
        let timeline = Timeline(vec![10.0, 10.0, 0.0, 10.0, 10.0]);
        let always = Timeline(vec![0.09; 5]);
        assert!(!describe(&timeline, &always, 0.1).contains("disk"));
    }
}
