//! Every way in which results differ from those of Kafka Streams 4.4. T is the stream time.
//!
//! Each follows from a rule of decision record 31, which its first words name.

use super::model::joins::reach;
use super::model::max_time;
use super::model::windows::touches_a_closed_session;
use super::scenario::{Input, Output, Scenario, Steps};
use Difference::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Difference {
    /// *Result time.* When the right row changes, Kafka ignores the time of the left one.
    ForeignKeyTime,
    /// *Sliding windows.* Kafka may leave a record before T − grace out of open windows that hold
    /// its time.
    SlidingHoldsEveryRecord,
    /// *Closed sessions.* Kafka lets a record reopen one, and emits its records a second time.
    SessionStaysClosed,
    /// *Join retention.* Kafka expires each side by its own records' times, and looks for the
    /// partners of a record that arrives expired.
    JoinExpiry,
    /// *Join retention.* Kafka's is a millisecond shorter.
    JoinLastMillisecond,
    /// *Unmatched records.* In Kafka, one that was emitted can still find a partner.
    UnmatchedIsFinal,
    /// *Unmatched records.* Kafka emits one on arrival if its window has ended, despite the grace.
    UnmatchedAwaitsGrace,
    /// *Unmatched records.* Kafka may emit one some records after its window has closed.
    UnmatchedIsPrompt,
}

/// The differences that a case may have, each with the number of scenarios that show it.
pub(super) fn of_case(name: &str) -> &'static [(Difference, usize)] {
    match name {
        "foreign_key_join" => &[(ForeignKeyTime, 21)],
        "foreign_key_left_join" => &[(ForeignKeyTime, 30)],
        "sliding" | "sliding_count" | "sliding_final" => &[(SlidingHoldsEveryRecord, 3)],
        "session" | "session_count" => &[(SessionStaysClosed, 24)],
        "session_final" => &[(SessionStaysClosed, 14)],
        "stream_join" => &[(JoinExpiry, 25), (JoinLastMillisecond, 4)],
        "stream_left_join" => &[
            (JoinExpiry, 51),
            (JoinLastMillisecond, 3),
            (UnmatchedIsFinal, 9),
            (UnmatchedAwaitsGrace, 31),
            (UnmatchedIsPrompt, 37),
        ],
        "stream_outer_join" => &[
            (JoinExpiry, 66),
            (JoinLastMillisecond, 2),
            (UnmatchedIsFinal, 11),
            (UnmatchedAwaitsGrace, 48),
            (UnmatchedIsPrompt, 57),
        ],
        _ => &[],
    }
}

pub(super) struct Comparison {
    pub(super) scenario: Scenario,
    pub(super) ours: Steps,
    pub(super) kafka: Steps,
}

/// An output that only one of the two emits after an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mismatch<'a> {
    step: usize,
    output: &'a Output,
    is_kafkas: bool,
}

impl Comparison {
    pub(super) fn mismatches(&self) -> Vec<Mismatch<'_>> {
        let mut mismatches = Vec::new();
        for (step, (ours, kafka)) in self.ours.iter().zip(&self.kafka).enumerate() {
            for (one, other, is_kafkas) in [(ours, kafka, false), (kafka, ours, true)] {
                let count =
                    |all: &[Output], output: &Output| all.iter().filter(|it| *it == output).count();
                let surplus = one.iter().filter(|it| count(one, it) > count(other, it));
                mismatches.extend(surplus.map(|output| Mismatch {
                    step,
                    output,
                    is_kafkas,
                }));
            }
        }
        mismatches
    }

    pub(super) fn differs_in_order(&self) -> bool {
        self.ours.iter().zip(&self.kafka).any(|(ours, kafka)| {
            let common = ours.iter().filter(|it| kafka.contains(it));
            common.ne(kafka.iter().filter(|it| ours.contains(it)))
        })
    }

    pub(super) fn explains(&self, difference: Difference, mismatch: Mismatch<'_>) -> bool {
        let Mismatch { step, output, .. } = mismatch;
        let Scenario { spans, inputs } = &self.scenario;
        match difference {
            ForeignKeyTime => {
                let at = |time| Output {
                    time,
                    ..output.clone()
                };
                let latest = || max_time(self.records_in(output).into_iter().map(|it| &inputs[it]));
                output.value.is_some()
                    && self.ours[step].contains(&at(latest()))
                    && self.kafka[step].contains(&at(inputs[step].time))
            }
            SlidingHoldsEveryRecord => {
                self.is_near(mismatch, 0, |step| inputs[step].time < self.horizon(step))
            }
            SessionStaysClosed => self.is_near(mismatch, spans.size, |step| {
                touches_a_closed_session(&inputs[..=step], *spans)
            }),
            _ => match self.records_in(output)[..] {
                [record] => self.explains_unmatched(difference, output, record),
                _ => self.explains_pair(difference, mismatch),
            },
        }
    }

    /// Whether the output's window is within `gap` of a record of its key that `is_cause`.
    fn is_near(&self, mismatch: Mismatch<'_>, gap: i64, is_cause: impl Fn(usize) -> bool) -> bool {
        let (key, window) = mismatch.output.key.split_once(':').unwrap();
        let (start, end) = window.split_once('-').unwrap();
        let near = start.parse::<i64>().unwrap() - gap..=end.parse::<i64>().unwrap() + gap;
        (0..=mismatch.step).any(|step| {
            let input = self.input(step);
            input.key == key && near.contains(&input.time) && is_cause(step)
        })
    }

    fn explains_pair(&self, difference: Difference, mismatch: Mismatch<'_>) -> bool {
        let Mismatch {
            step,
            output,
            is_kafkas,
        } = mismatch;
        self.records_in(output)
            .into_iter()
            .any(|record| match difference {
                JoinExpiry => is_kafkas && self.held_until(record) < self.horizon(step),
                JoinLastMillisecond => !is_kafkas && self.held_until(record) == self.horizon(step),
                UnmatchedIsFinal => {
                    let mut earlier = self.ours[..step].iter().flatten();
                    is_kafkas && earlier.any(|it| self.records_in(it) == [record])
                }
                _ => false,
            })
    }

    fn explains_unmatched(&self, difference: Difference, output: &Output, record: usize) -> bool {
        let [ours, kafka] =
            [&self.ours, &self.kafka].map(|steps| steps.iter().position(|it| it.contains(output)));
        let spans = self.scenario.spans;
        let (reach, horizon) = (reach(self.input(record), spans), self.horizon(record));
        match difference {
            JoinExpiry if self.held_until(record) < horizon => ours.is_none(),
            UnmatchedAwaitsGrace => {
                kafka == Some(record) && (horizon..horizon + spans.grace).contains(&reach)
            }
            UnmatchedIsPrompt => ours
                .is_some_and(|ours| reach < self.horizon(ours) && kafka.is_none_or(|it| it > ours)),
            // It lacks the partner that only the other one finds.
            _ => self.mismatches().into_iter().any(|pair| {
                let records = self.records_in(pair.output);
                records.len() == 2
                    && records.contains(&record)
                    && self.explains_pair(difference, pair)
            }),
        }
    }

    /// The steps at which the records of a join's result arrived.
    fn records_in(&self, output: &Output) -> Vec<usize> {
        let value = output.value.as_ref().unwrap();
        (0..self.ours.len())
            .filter(|step| value.contains(&self.input(*step).value))
            .collect()
    }

    fn held_until(&self, record: usize) -> i64 {
        self.input(record).time + self.scenario.spans.size + self.scenario.spans.advance
    }

    /// T − grace.
    fn horizon(&self, step: usize) -> i64 {
        max_time(&self.scenario.inputs[..=step]) - self.scenario.spans.grace
    }

    fn input(&self, step: usize) -> &Input {
        &self.scenario.inputs[step]
    }
}
