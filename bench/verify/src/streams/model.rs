//! Computes the results from the whole input, and compares them with those that were read.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::InsertAll;

use super::application::{COUNTS, LAST_NUMBER, LATE, NUMBERED, PAID, STRAGGLER_COUNTS, TICKS};
use super::input::{Event, Input, JOIN_WINDOW_MS, WINDOW_MS};
use crate::faults::{FaultKind, Faults};

/// A record's key, and the two numbers of its value.
pub(super) type Row = [u64; 3];
/// Entries by store: key, window start or 0, value.
pub(super) type Stored = BTreeSet<(&'static str, Row)>;

pub(super) struct Model<'a> {
    pub(super) input: &'a Input,
    events: u64,
    /// The results that do not depend on timing.
    exact: Results,
}

/// The records of each output topic.
#[derive(Clone, Default)]
pub(super) struct Results(BTreeMap<&'static str, Vec<Row>>);

impl<'a> Model<'a> {
    pub(super) fn new(input: &'a Input, events: u64) -> Self {
        let all = || (0..events).map(|id| input.event(id));
        let paid = all().map(|it| {
            let in_time = it.time.abs_diff(it.payment_time) <= JOIN_WINDOW_MS;
            [it.id, it.page, if in_time { it.amount } else { 0 }]
        });
        let exact = [
            (COUNTS, count(all().map(|it| (it.page, it.time)))),
            (PAID, paid.collect()),
            (NUMBERED, number(all().chain(input.closing(events)))),
        ];
        Self {
            input,
            events,
            exact: Results(exact.into_iter().insert_all()),
        }
    }

    /// Whether there are enough results, right or wrong.
    pub(super) fn is_complete(&self, read: &Results) -> bool {
        let counted = read.of(STRAGGLER_COUNTS).iter().map(|[.., count]| count);
        self.exact
            .0
            .iter()
            .all(|(topic, rows)| read.of(topic).len() >= rows.len())
            && counted.sum::<u64>() + read.of(LATE).len() as u64 >= self.events
    }

    pub(super) fn judge(&self, read: &Results, faults: &mut Faults) {
        for (topic, rows) in &self.exact.0 {
            compare(topic, rows.iter().copied(), read, faults);
        }

        // Which stragglers are late depends on timing, but each is either late or counted.
        let late_ids: BTreeSet<u64> = read.of(LATE).iter().map(|[_, id, _]| *id).insert_all();
        let all = (0..self.events).map(|id| self.input.event(id));
        let late = all.clone().filter(|it| late_ids.contains(&it.id));
        compare(LATE, late.map(|it| [it.page, it.id, 0]), read, faults);
        let counted = all.filter(|it| !late_ids.contains(&it.id));
        compare(
            STRAGGLER_COUNTS,
            count(counted.map(|it| (it.page, it.straggler_time))),
            read,
            faults,
        );
        if late_ids.is_empty() {
            faults.note(FaultKind::NotTested, || "no record was late".to_owned());
        }

        let ticks = (0..self.input.partitions).flat_map(|partition| {
            let own = read.of(TICKS).iter().filter(|[key, ..]| *key == partition);
            let last = own.map(|[_, number, _]| *number).max().unwrap_or(1);
            (1..=last).map(move |number| [partition, number, 0])
        });
        compare(TICKS, ticks, read, faults);
    }

    /// The start of the windows that stay open.
    pub(super) fn open_window(&self) -> u64 {
        self.input
            .closing(self.events)
            .next()
            .map_or(0, |it| window_start(it.time))
    }

    /// What the stores hold in the end, without the closed windows.
    pub(super) fn stored(&self) -> Stored {
        let (mut stored, mut last_numbers) = (Stored::new(), BTreeMap::new());
        for &[visitor, number, _] in self.exact.of(NUMBERED) {
            stored.insert((NUMBERED, [visitor, 0, number]));
            last_numbers.insert(visitor % self.input.partitions, number);
        }
        for (partition, number) in last_numbers {
            stored.insert((LAST_NUMBER, [partition, 0, number]));
        }
        let open = count(self.input.closing(self.events).map(|it| (it.page, it.time)));
        stored.extend(open.into_iter().map(|row| (COUNTS, row)));
        stored
    }
}

impl Results {
    pub(super) fn add(&mut self, topic: &'static str, row: Row) {
        self.0.entry(topic).or_default().push(row);
    }

    /// Without the ticks, which go on while the input is stuck.
    pub(super) fn len(&self) -> usize {
        self.0.values().map(Vec::len).sum::<usize>() - self.of(TICKS).len()
    }

    pub(super) fn counts(&self) -> BTreeMap<&'static str, usize> {
        self.0
            .iter()
            .map(|(topic, rows)| (*topic, rows.len()))
            .insert_all()
    }

    pub(super) fn has_ticks_of(&self, partitions: u64) -> bool {
        (0..partitions).all(|partition| self.of(TICKS).iter().any(|[key, ..]| *key == partition))
    }

    fn of(&self, topic: &str) -> &[Row] {
        self.0.get(topic).map_or(&[], Vec::as_slice)
    }
}

fn window_start(time: u64) -> u64 {
    time - time % WINDOW_MS
}

fn count(views: impl Iterator<Item = (u64, u64)>) -> Vec<Row> {
    let mut counts = BTreeMap::new();
    for (page, time) in views {
        *counts.entry((page, window_start(time))).or_default() += 1;
    }
    counts
        .into_iter()
        .map(|((page, start), count)| [page, start, count])
        .collect()
}

fn number(events: impl Iterator<Item = Event>) -> Vec<Row> {
    let mut visitors = BTreeMap::<u64, BTreeSet<u64>>::new();
    let numbered = events.filter_map(|it| {
        let known = visitors.entry(it.partition).or_default();
        known
            .insert(it.visitor)
            .then_some([it.visitor, known.len() as u64, it.id])
    });
    numbered.collect()
}

fn compare(
    topic: &str,
    expected: impl IntoIterator<Item = Row>,
    read: &Results,
    faults: &mut Faults,
) {
    let mut seen: BTreeMap<Row, bool> = expected.into_iter().map(|row| (row, false)).insert_all();
    for row in read.of(topic) {
        match seen.get_mut(row) {
            Some(seen @ false) => *seen = true,
            Some(true) => faults.note(FaultKind::Duplicate, || {
                format!("{topic} has {row:?} again")
            }),
            None => faults.note(FaultKind::NotExactlyOnce, || {
                format!("{topic} has {row:?}, and the model does not")
            }),
        }
    }
    for (row, _) in seen.iter().filter(|(_, seen)| !**seen) {
        faults.note(FaultKind::Lost, || format!("{topic} lacks {row:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::application::OUTPUTS;
    use super::*;

    const INPUT: Input = Input {
        seed: 1,
        start: 1_000_000,
        rate: 10,
        keys: 3,
        partitions: 2,
    };

    /// The faults of right results after a change to one topic.
    fn faults_after(topic: &'static str, change: fn(&mut Vec<Row>)) -> Vec<FaultKind> {
        let model = Model::new(&INPUT, 100);
        let mut read = model.exact.clone();
        for id in 0..2 {
            read.add(LATE, [INPUT.event(id).page, id, 0]);
            read.add(TICKS, [id, 1, 0]);
            read.add(TICKS, [id, 2, 0]);
        }
        assert!(!model.is_complete(&read));
        let counted = (2..100).map(|id| INPUT.event(id));
        read.0.insert(
            STRAGGLER_COUNTS,
            count(counted.map(|it| (it.page, it.straggler_time))),
        );
        assert!(model.is_complete(&read));

        change(read.0.entry(topic).or_default());
        let mut faults = Faults::default();
        model.judge(&read, &mut faults);
        faults.counts.into_keys().collect()
    }

    #[test]
    fn a_missing_a_repeated_and_a_wrong_result_are_found_in_every_topic() {
        use FaultKind::{Duplicate, Lost, NotExactlyOnce};
        for topic in OUTPUTS {
            assert_eq!(faults_after(topic, |rows| rows.reverse()), []);
            assert!(faults_after(topic, |rows| _ = rows.remove(0)).contains(&Lost));
            assert_eq!(faults_after(topic, |rows| rows.push(rows[0])), [Duplicate]);
            assert_eq!(
                faults_after(topic, |rows| rows[0][2] += 1),
                [Lost, NotExactlyOnce]
            );
        }
    }
}
