//! The past of the sampled figures, in bounded memory: the latest samples, and a day by the minute.
//!
//! Every series gets a value in every round, NaN if it is unknown. So the series share their
//! timestamps, aligned at the newest.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::iter::repeat_n;
use std::sync::Arc;

use corelog_client::{BrokerId, ShardId};
use corelog_collections::{DynSort, InsertAll};
use serde::{Deserialize, Serialize};

/// An hour, at the default interval.
const SAMPLES: usize = 720;
const MINUTES: usize = 1440;
const MINUTE_MS: i64 = 60_000;
const MAX_BYTES: usize = 64 << 20;
/// The samples in a table row's sparkline.
const SPARK_SAMPLES: usize = 30;
/// Per round. It keeps a topic with occasional bursts from counting as quiet.
const ACTIVITY_DECAY: f64 = 0.99;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    Cluster,
    Broker(BrokerId),
    Shard(BrokerId, ShardId),
    Topic(Arc<str>),
    Group(Arc<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    Rate,
    SizeBytes,
    Lag,
    LagRecords,
    DiskUsedBytes,
    Busy,
    InBytes,
    OutBytes,
    Requests,
    FlushP50Ms,
    FlushP99Ms,
    MemoryBytes,
    DiskWriteBytes,
}

/// One subject's figures in a sample, always the same ones. The first measures its activity.
pub type Point = (Subject, Vec<(Figure, Option<f64>)>);

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Span {
    #[default]
    Hour,
    Day,
}

#[derive(Serialize)]
pub struct Chart {
    times: Vec<i64>,
    series: BTreeMap<Figure, Vec<Option<f32>>>,
}

pub struct History {
    times: Rings<i64>,
    subjects: HashMap<Subject, Entry>,
    max_series: usize,
    /// The series of the latest sample that did not fit.
    pub left_out: usize,
}

struct Entry {
    series: Vec<Series>,
    activity: f64,
}

struct Series {
    figure: Figure,
    values: Rings<f32>,
    known_in_minute: u16,
}

struct Rings<T> {
    samples: VecDeque<T>,
    minutes: VecDeque<T>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            times: Rings::new(),
            subjects: HashMap::new(),
            max_series: MAX_BYTES / ((SAMPLES + MINUTES) * size_of::<f32>()),
            left_out: 0,
        }
    }
}

impl History {
    pub fn record(&mut self, at: i64, points: Vec<Point>) {
        // Charts need ascending times, even if the clock is set back.
        let at = self.times.samples.back().map_or(at, |it| at.max(it + 1));
        let minute = at - at % MINUTE_MS;
        let is_new_minute = self.times.minutes.back() != Some(&minute);
        self.times.push(at, is_new_minute.then_some(minute));
        for entry in self.subjects.values_mut() {
            entry.activity *= ACTIVITY_DECAY;
            entry
                .series
                .iter_mut()
                .for_each(|it| it.advance(is_new_minute));
        }
        let mut newcomers = Vec::new();
        for point in points {
            match self.subjects.get_mut(&point.0) {
                Some(entry) => entry.set(&point),
                None => newcomers.push(point),
            }
        }
        self.admit(newcomers);
    }

    /// At the bound, a newcomer replaces subjects with less than half of its activity. That is also
    /// how deleted topics and groups leave.
    fn admit(&mut self, mut newcomers: Vec<Point>) {
        self.left_out = 0;
        if newcomers.is_empty() {
            return;
        }
        newcomers.dyn_sort_by(|one, other| activity(other).total_cmp(&activity(one)));
        let mut used: usize = self.subjects.values().map(|it| it.series.len()).sum();
        let mut kept = Vec::from_iter(self.subjects.drain());
        kept.dyn_sort_by(|one, other| other.1.activity.total_cmp(&one.1.activity));
        for point in newcomers {
            let needed = point.1.len();
            while used + needed > self.max_series
                && let Some((_, evicted)) = kept.pop_if(|it| it.1.activity * 2.0 < activity(&point))
            {
                used -= evicted.series.len();
                self.left_out += evicted.series.len();
            }
            if used + needed > self.max_series {
                self.left_out += needed;
                continue;
            }
            used += needed;
            let series = point.1.iter().map(|it| Series::new(it.0)).collect();
            let mut entry = Entry {
                series,
                activity: 0.0,
            };
            entry.set(&point);
            self.subjects.insert(point.0, entry);
        }
        self.subjects.extend(kept);
    }

    pub fn chart(&self, subject: &Subject, span: Span) -> Chart {
        let times = Vec::from(self.times.of(span).clone());
        let series = self.series(subject).map(|series| {
            let values = series.values.of(span);
            let before = repeat_n(None, times.len() - values.len());
            (
                series.figure,
                before.chain(values.iter().map(known)).collect(),
            )
        });
        let series = series.insert_all();
        Chart { times, series }
    }

    /// The latest `count` samples of a figure with their times, oldest first.
    pub fn recent(
        &self,
        subject: &Subject,
        figure: Figure,
        count: usize,
    ) -> Vec<(i64, Option<f32>)> {
        let series = self.series(subject).filter(|it| it.figure == figure);
        let values = series.flat_map(|it| it.values.samples.iter().rev().map(known));
        let times = self.times.samples.iter().rev().copied();
        let mut recent = Vec::from_iter(times.zip(values).take(count));
        recent.reverse();
        recent
    }

    pub fn spark(&self, subject: &Subject, figure: Figure) -> Vec<Option<f32>> {
        let recent = self.recent(subject, figure, SPARK_SAMPLES);
        recent.into_iter().map(|(_, value)| value).collect()
    }

    fn series(&self, subject: &Subject) -> impl Iterator<Item = &Series> {
        let entry = self.subjects.get(subject);
        entry.into_iter().flat_map(|it| &it.series)
    }
}

/// Above zero, so that an idle subject outranks a deleted one. A group without lag outranks idle
/// topics.
fn activity((subject, figures): &Point) -> f64 {
    let first = figures.first().and_then(|it| it.1).unwrap_or(0.0);
    match subject {
        Subject::Topic(_) => first + 0.01,
        Subject::Group(_) => first + 1.0,
        Subject::Cluster | Subject::Broker(_) | Subject::Shard(..) => f64::MAX,
    }
}

fn known(value: &f32) -> Option<f32> {
    value.is_finite().then_some(*value)
}

impl Entry {
    fn set(&mut self, point: &Point) {
        self.activity = self.activity.max(activity(point));
        for (series, (_, value)) in self.series.iter_mut().zip(&point.1) {
            if let Some(value) = value {
                series.set(*value as f32);
            }
        }
    }
}

impl Series {
    fn new(figure: Figure) -> Self {
        let mut series = Self {
            figure,
            values: Rings::new(),
            known_in_minute: 0,
        };
        series.advance(true);
        series
    }

    fn advance(&mut self, is_new_minute: bool) {
        self.values
            .push(f32::NAN, is_new_minute.then_some(f32::NAN));
        if is_new_minute {
            self.known_in_minute = 0;
        }
    }

    /// Sets this round's value. A minute keeps the mean, or the maximum where peaks matter.
    fn set(&mut self, value: f32) {
        let Rings { samples, minutes } = &mut self.values;
        let newest = samples.back_mut().zip(minutes.back_mut());
        let (sample, minute) = newest.expect("a series starts with one round");
        self.known_in_minute += 1;
        *sample = value;
        *minute = match self.figure {
            _ if self.known_in_minute == 1 => value,
            Figure::Lag | Figure::LagRecords | Figure::FlushP99Ms => minute.max(value),
            _ => *minute + (value - *minute) / f32::from(self.known_in_minute),
        };
    }
}

impl<T> Rings<T> {
    fn new() -> Self {
        Self {
            samples: VecDeque::with_capacity(SAMPLES),
            minutes: VecDeque::with_capacity(MINUTES),
        }
    }

    fn push(&mut self, sample: T, minute: Option<T>) {
        push_bounded(&mut self.samples, SAMPLES, sample);
        if let Some(minute) = minute {
            push_bounded(&mut self.minutes, MINUTES, minute);
        }
    }

    fn of(&self, span: Span) -> &VecDeque<T> {
        match span {
            Span::Hour => &self.samples,
            Span::Day => &self.minutes,
        }
    }
}

pub(super) fn push_bounded<T>(ring: &mut VecDeque<T>, capacity: usize, value: T) {
    if ring.len() == capacity {
        ring.pop_front();
    }
    ring.push_back(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, rate: f64) -> Point {
        (
            Subject::Topic(name.into()),
            vec![(Figure::Rate, Some(rate))],
        )
    }

    fn rates(history: &History, name: &str, span: Span) -> Vec<Option<f32>> {
        let mut chart = history.chart(&Subject::Topic(name.into()), span);
        chart.series.remove(&Figure::Rate).unwrap_or_default()
    }

    #[test]
    fn a_minute_keeps_the_mean_rate_and_the_highest_lag() {
        let mut history = History::default();
        for (at, value) in [(0, Some(6.0)), (1, None), (2, Some(2.0)), (MINUTE_MS, None)] {
            let figures = vec![(Figure::Rate, value), (Figure::Lag, value)];
            history.record(at, vec![(Subject::Cluster, figures)]);
        }
        let day = history.chart(&Subject::Cluster, Span::Day);
        assert_eq!(day.times, [0, MINUTE_MS]);
        assert_eq!(day.series[&Figure::Rate], [Some(4.0), None]);
        assert_eq!(day.series[&Figure::Lag], [Some(6.0), None]);
    }

    #[test]
    fn missed_rounds_are_gaps_and_old_rounds_leave() {
        let mut history = History::default();
        for points in [vec![], vec![topic("a", 1.0)], vec![]] {
            history.record(0, points);
        }
        assert_eq!(rates(&history, "a", Span::Hour), [None, Some(1.0), None]);
        for minute in 1..2000 {
            history.record(minute * MINUTE_MS, vec![topic("a", 2.0)]);
        }
        assert_eq!(rates(&history, "a", Span::Hour), [Some(2.0); SAMPLES]);
        assert_eq!(rates(&history, "a", Span::Day), [Some(2.0); MINUTES]);
    }

    #[test]
    fn at_the_bound_the_quietest_topic_has_no_past() {
        let mut history = History {
            max_series: 2,
            ..History::default()
        };
        for (rate, lengths) in [(0.0, [1, 1, 0]), (1.5, [2, 2, 0]), (5.0, [3, 0, 3])] {
            history.record(0, vec![topic("c", rate), topic("a", 9.0), topic("b", 1.0)]);
            let length = |name| rates(&history, name, Span::Hour).len();
            assert_eq!(["a", "b", "c"].map(length), lengths);
            assert_eq!(history.left_out, 1);
        }
    }
}
