//! Every way in which results differ from those of Kafka Streams 4.4. T is the stream time.

use super::model::joins::reach;
use super::model::max_time;
use super::scenario::{Input, Output, Scenario, Steps, materialize};
use Difference::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Difference {
    /// One record's results come in another order: here by time, then left before right.
    Order,
    /// Kafka also emits changes that change nothing: a tombstone for an absent key or for a session
    /// that the next update puts back, or the same update of a sliding window twice.
    RedundantChange,
    /// A foreign-key join's result has the latest time of the change and the rows in it. Kafka
    /// ignores the left row's when the right row changes, and gives a deletion the right row's.
    ForeignKeyTime,
    /// Kafka may leave a record before T − grace out of sliding windows that are created later, and
    /// lets a dropped record start one.
    SlidingBeyondGrace,
    /// A record is late if its session would end before T − grace, and never joins a closed one.
    /// Kafka takes it for one more gap, and may then emit the same records in two final results.
    SessionBeyondGrace,
    /// Both sides of a join expire by T, and a record that arrives expired is late. Kafka expires
    /// each side by its own records' times, and looks for the partners of any record.
    JoinExpiry,
    /// A record is held while t + before + after + grace ≥ T; in Kafka, a millisecond less.
    JoinLastMillisecond,
    /// A record that was emitted without a partner finds none later. In Kafka it can.
    UnmatchedIsFinal,
    /// Kafka emits an unmatched record on arrival if its window has ended, despite the grace period.
    UnmatchedAwaitsGrace,
    /// An unmatched record is emitted as soon as its window closes. Kafka may be some records later.
    UnmatchedIsPrompt,
}

/// The differences that a case may have, each with the number of scenarios that show it.
pub(super) fn of_case(name: &str) -> &'static [(Difference, usize)] {
    match name {
        "to_table" | "table_map_values" => &[(RedundantChange, 134)],
        "table_join" => &[(RedundantChange, 102)],
        "table_left_join" => &[(RedundantChange, 57)],
        "foreign_key_join" => &[(RedundantChange, 153), (ForeignKeyTime, 38)],
        "foreign_key_left_join" => &[(ForeignKeyTime, 34)],
        "sliding" => &[(Order, 191), (RedundantChange, 53), (SlidingBeyondGrace, 4)],
        "sliding_final" => &[(SlidingBeyondGrace, 4)],
        "session" => &[(RedundantChange, 125), (SessionBeyondGrace, 60)],
        "session_final" => &[(SessionBeyondGrace, 48)],
        "stream_join" => &[(JoinExpiry, 25), (JoinLastMillisecond, 4)],
        "stream_left_join" => &[
            (JoinExpiry, 51),
            (JoinLastMillisecond, 3),
            (UnmatchedIsFinal, 9),
            (UnmatchedAwaitsGrace, 31),
            (UnmatchedIsPrompt, 37),
        ],
        "stream_outer_join" => &[
            (Order, 20),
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
        let Mismatch {
            step,
            output,
            is_kafkas,
        } = mismatch;
        let gap = self.scenario.spans.size;
        match difference {
            Order => false,
            RedundantChange => {
                let is_put_back = |it: &Output| it.key == output.key && it.value.is_some();
                let is_undone = output.value.is_none() && self.kafka[step].iter().any(is_put_back);
                let is_repeated = self.ours[step].contains(output);
                is_kafkas
                    && (is_undone
                        || is_repeated
                        || !output.apply_to(&mut materialize(&self.kafka[..step])))
            }
            ForeignKeyTime => [&self.ours[step], &self.kafka[step]].iter().all(|outputs| {
                outputs
                    .iter()
                    .any(|it| (&it.key, &it.value) == (&output.key, &output.value))
            }),
            SlidingBeyondGrace => self.is_near_a_record_beyond_grace(mismatch, 1, 0),
            SessionBeyondGrace => self.is_near_a_record_beyond_grace(mismatch, gap, gap),
            _ => match self.records_in(output)[..] {
                [record] => self.explains_unmatched(difference, output, record),
                _ => self.explains_pair(difference, mismatch),
            },
        }
    }

    fn is_near_a_record_beyond_grace(
        &self,
        mismatch: Mismatch<'_>,
        before: i64,
        after: i64,
    ) -> bool {
        let (key, window) = mismatch.output.key.split_once(':').unwrap();
        let (start, end) = window.split_once('-').unwrap();
        let near = start.parse::<i64>().unwrap() - before..=end.parse::<i64>().unwrap() + after;
        (0..=mismatch.step).any(|step| {
            let input = self.input(step);
            input.key == key && near.contains(&input.time) && input.time < self.horizon(step)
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
