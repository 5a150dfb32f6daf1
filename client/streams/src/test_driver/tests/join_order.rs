//! A join with a table behind a repartition, when the records come as they would from a broker.

use proptest::prelude::*;

use super::*;
use crate::task::Clearance;
use crate::test_driver::record::{RawRecord, batch_of};

/// The indexes of the join's sources.
const ORDERS: usize = 0;
const ROWS: usize = 1;

/// A history expires in coarse steps, so times that shall expire are days apart.
const DAY: i64 = 24 * 3_600_000;

/// The output for a record of the day `joined` that meets the row of the day `row`.
fn met(row: i64, joined: i64) -> String {
    format!("k={}@{}", row * DAY, joined * DAY)
}

struct Join {
    driver: TestDriver,
    task: usize,
}

impl Join {
    fn new(sort_bytes: &str) -> Self {
        Self::with_table_topic(sort_bytes, "rows")
    }

    /// The sources are numbered in the order of their names.
    fn with_table_topic(sort_bytes: &str, rows: &'static str) -> Self {
        let mut driver = driver_with(("repartition.sort.max.bytes", sort_bytes), |b| {
            let through =
                |name| stream(b, name).repartition(Repartition::named(name).with_codec(Text));
            let rows = through(rows).to_table("table");
            through("orders")
                .left_join_table(&rows, |_, _, row| row.cloned().unwrap_or_default())
                .to("out", Text);
        });
        driver.set_auto_commit(false);
        let task = driver.topology.stores()[0].subtopology.unwrap();
        let mut join = Self { driver, task };
        join.restart();
        join
    }

    fn restart(&mut self) {
        self.driver.restart().unwrap();
        self.driver.tasks[self.task].await_writers([Offset::new(i64::MAX); 2].into_iter());
    }

    /// The values are the times.
    fn push(&mut self, source: usize, offset: i64, times: &[i64]) {
        let record =
            |&time| RawRecord::encode("", TestRecord::new("k".to_owned(), time, time), &Text);
        let records = Vec::from_iter(times.iter().map(|it| record(it).unwrap()));
        let offset = Offset::new(offset);
        self.driver.tasks[self.task].push(source, batch_of(&records, offset).unwrap(), offset);
    }

    fn clear(&mut self, source: usize, any_before: i64, listed: [i64; 2]) {
        let clearance = Clearance {
            any_before,
            listed_before: i64::MAX,
            listed: listed.map(Offset::new).into(),
        };
        self.driver.tasks[self.task].clear(source, clearance);
    }

    /// Processes and commits.
    fn process(&mut self, limit: usize) -> String {
        let driver = &mut self.driver;
        let task = &mut driver.tasks[self.task];
        task.process(&mut driver.transaction, driver.clock, limit)
            .unwrap();
        driver.commit_once().unwrap();
        driver.out()
    }
}

#[test]
fn each_record_meets_the_row_of_its_time_once_the_writers_have_passed_it() {
    let mut join = Join::new("1000000");
    join.push(ORDERS, 0, &[25, 45]);
    join.push(ROWS, 0, &[20, 40]);
    join.clear(ORDERS, 30, [0, 0]);
    assert_eq!(join.process(99), "");
    join.push(ORDERS, 2, &[15]);
    join.push(ROWS, 2, &[10]);
    join.clear(ROWS, 50, [0, 0]);
    assert_eq!(join.process(99), "k=10@15 k=20@25");
    join.push(ORDERS, 3, &[35, 46]);
    join.push(ORDERS, 5, &[47]);
    join.clear(ORDERS, 30, [5, 3]);
    assert_eq!(join.process(99), "k=20@35 k=40@45 k=40@46");
}

#[test]
fn a_full_queue_goes_on_but_no_record_misses_its_row() {
    let mut join = Join::new("1");
    join.push(ORDERS, 0, &[15]);
    join.driver.tasks[join.task].set_full(ORDERS, true);
    assert_eq!(join.process(99), "");
    join.push(ROWS, 0, &[20]);
    join.driver.tasks[join.task].set_full(ROWS, true);
    assert_eq!(join.process(99), "");
    join.push(ROWS, 1, &[10]);
    join.driver.tasks[join.task].set_full(ROWS, false);
    join.clear(ROWS, 50, [0, 0]);
    join.driver.tasks[join.task].set_full(ORDERS, true);
    assert_eq!(join.process(99), "k=10@15");
}

#[test]
fn a_record_that_a_full_queue_has_passed_meets_the_row_of_its_time() {
    let mut join = Join::new("1");
    join.push(ROWS, 0, &[10, 20]);
    join.clear(ROWS, 50, [0, 0]);
    join.push(ORDERS, 0, &[25]);
    join.driver.tasks[join.task].set_full(ORDERS, true);
    assert_eq!(join.process(99), "k=20@25");
    join.restart();
    join.push(ORDERS, 1, &[5, 15]);
    [ORDERS, ROWS]
        .into_iter()
        .for_each(|it| join.clear(it, 50, [0, 0]));
    assert_eq!(join.process(99), "k=@5 k=10@15");
}

/// The last row counts as possibly late, so it goes before the waiting record.
#[test]
fn a_row_that_follows_an_early_row_of_its_time_keeps_the_history() {
    let mut join = Join::new("1");
    join.push(ORDERS, 0, &[15]);
    join.clear(ORDERS, i64::MAX, [0, 0]);
    join.push(ROWS, 0, &[10, 20, 30 * DAY, 30 * DAY]);
    join.driver.tasks[join.task].set_full(ROWS, true);
    assert_eq!(join.process(3), "");
    join.clear(ROWS, i64::MAX, [0, 0]);
    assert_eq!(join.process(1), "");
    assert_eq!(join.process(99), "k=10@15");
}

#[test]
fn a_late_record_keeps_the_history_for_an_earlier_one_behind_it() {
    let mut join = Join::new("1");
    join.push(ROWS, 0, &[10 * DAY, 20 * DAY, 22 * DAY]);
    join.clear(ROWS, i64::MAX, [0, 0]);
    join.push(ORDERS, 0, &[25 * DAY]);
    join.driver.tasks[join.task].set_full(ORDERS, true);
    assert_eq!(join.process(99), met(22, 25));
    join.push(ORDERS, 1, &[24 * DAY, 15 * DAY]);
    join.clear(ORDERS, i64::MAX, [0, 0]);
    assert_eq!(join.process(1), met(22, 24));
    assert_eq!(join.process(1), met(10, 15));
}

#[test]
fn an_early_row_keeps_the_history_for_a_stream_whose_writers_lag() {
    let (mut join, rows, orders) = (Join::with_table_topic("1", "items"), 0, 1);
    join.push(rows, 0, &[DAY, 5 * DAY, 10 * DAY, 20 * DAY]);
    join.clear(rows, 12 * DAY, [0, 0]);
    join.push(orders, 0, &[15 * DAY]);
    join.clear(orders, 2 * DAY, [0, 0]);
    for source in [rows, orders] {
        join.driver.tasks[join.task].set_full(source, true);
    }
    assert_eq!(join.process(99), "");
    join.push(orders, 1, &[3 * DAY]);
    for source in [rows, orders] {
        join.clear(source, i64::MAX, [0, 0]);
    }
    assert_eq!(join.process(99), [met(1, 3), met(10, 15)].join(" "));
}

#[test]
fn a_late_record_does_not_hold_stream_time_once_it_is_processed() {
    let mut join = Join::new("1000000");
    for source in [ORDERS, ROWS] {
        join.clear(source, 50, [0, 0]);
    }
    join.push(ORDERS, 0, &[10]);
    assert_eq!(join.process(1), "k=@10");
    join.push(ORDERS, 1, &[5, 20]);
    assert_eq!(join.process(2), "k=@5 k=@20");
    let time = join.driver.tasks[join.task].stream_time();
    assert_eq!(time.map(|it| it.get()), Some(20));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each step fetches some batches, processes some records, commits, and may crash.
    #[test]
    fn a_restart_neither_skips_nor_repeats_a_sorted_record(
        batches in prop::collection::vec(prop::collection::vec(0..12_i64, 1..4), 1..10),
        steps in prop::collection::vec((0..4_usize, 0..4_usize, any::<bool>()), 0..30),
    ) {
        let (mut join, mut out) = (Join::new("1000000"), String::new());
        // Each batch has ten offsets.
        let mut fetched = 0;
        for (fetches, limit, crashes) in steps.into_iter().chain([(99, 99, false)]) {
            for batch in batches[fetched..].iter().take(fetches) {
                join.push(ORDERS, fetched as i64 * 10, batch);
                fetched += 1;
            }
            [ORDERS, ROWS].into_iter().for_each(|it| join.clear(it, 99, [0, 0]));
            out = out + " " + &join.process(limit);
            if crashes {
                let next = join.driver.tasks[join.task].next_offset(ORDERS);
                fetched = next.map_or(fetched, |it| it.get() as usize / 10);
                join.restart();
            }
        }
        let mut found = Vec::from_iter(out.split_whitespace().map(str::to_owned));
        let mut expected = Vec::from_iter(batches.concat().iter().map(|it| format!("k=@{it}")));
        found.sort();
        expected.sort();
        prop_assert_eq!(found, expected);
    }
}
