//! The bounds of closing, operators without input, and wrong clocks.

use corelog_client::ProducerRecord;

use super::*;
use crate::task::{CommittedTask, CommittedTimes, Output, TaskSettings};

/// Makes the results of 200 keys due at once, and returns before any has left.
fn about_to_close(define: impl FnOnce(&StreamsBuilder)) -> TestDriver {
    let mut driver = driver(define);
    driver.set_auto_commit(false);
    driver.tasks[0].hold_time_at(Some(Timestamp::NONE));
    for key in 100..300 {
        driver.send("in", &key.to_string(), "old", 1);
    }
    driver.send("in", "later", "", 50);
    driver.commit().unwrap();
    driver.evict();
    driver.tasks[0].hold_time_at(None);
    driver
}

fn suppressed(builder: &StreamsBuilder) {
    table(builder, "in")
        .at_most_every(ms(10), "held")
        .to("out", Text);
}

/// Counts records, and is full at `capacity`.
struct Limited {
    sent: usize,
    capacity: usize,
}

impl Output for Limited {
    fn send(&mut self, _: &ProducerRecord<'_>) {
        self.sent += 1;
    }

    fn is_full(&self) -> bool {
        self.sent >= self.capacity
    }

    fn change(&mut self, _: usize, _: &[u8], _: Option<&[u8]>) {}
}

#[test]
fn closing_pauses_at_a_full_output_and_after_a_step() {
    for define in [final_counts, suppressed] {
        let mut driver = about_to_close(define);
        let task = &mut driver.tasks[0];
        for (capacity, expected) in [(3, 3), (usize::MAX, TaskSettings::CLOSING_STEP)] {
            let mut output = Limited { sent: 0, capacity };
            task.process(&mut output, driver.clock, usize::MAX).unwrap();
            assert_eq!(output.sent, expected);
            assert!(task.is_closing());
        }
        assert!(task.cache_misses(driver.stores.len() - 1) < 100);
    }
}

#[test]
fn a_change_does_not_overtake_a_suppressed_one_that_is_due() {
    let mut driver = about_to_close(suppressed);
    driver.tasks[0].hold_time_at(Some(Timestamp::NONE));
    for key in ["100", "299"] {
        driver.send("in", key, "new", 2);
    }
    driver.tasks[0].hold_time_at(None);
    driver.tasks[0]
        .punctuate(&mut driver.transaction, driver.clock)
        .unwrap();
    driver.commit_once().unwrap();
    driver.commit().unwrap();
    let out = driver.out();
    let of_both = out
        .split(' ')
        .filter(|it| it.starts_with("100") || it.starts_with("299"));
    assert_eq!(
        Vec::from_iter(of_both),
        ["100=old@1", "100=new@2", "299=new@2"]
    );
}

#[test]
fn a_join_waits_for_an_open_window_until_that_is_idle_and_far_behind() {
    for is_repartitioned in [false, true] {
        let mut driver = driver(|b| {
            let windowed = stream(b, "in")
                .group_by_key()
                .windowed_by(TimeWindows::tumbling(ms(10)));
            let mut visits = windowed.count("visits").on_window_close();
            if is_repartitioned {
                visits = visits.repartition("moved");
            }
            let windows = JoinWindows::within(ms(50));
            visits
                .join(stream(b, "orders"), windows, "join", |_, visit, _| {
                    visit.value
                })
                .to("out", Text);
        });
        driver.send("in", "k", "", 1);
        driver.send("orders", "k", "", 2);
        driver.send("orders", "other", "", 109);
        driver.advance_clock(ms(10_000)).unwrap();
        driver.send("in", "k", "", 3);
        driver.send("orders", "other", "", 5000);
        driver.advance_clock(ms(9_999)).unwrap();
        assert_eq!(driver.out(), "");
        assert_eq!(driver.tasks.last().unwrap().held_back(), ms(5000));
        driver.advance_clock(ms(1)).unwrap();
        assert_eq!(driver.out(), "k=2@3");
        assert_eq!(driver.tasks.last().unwrap().held_back(), ms(100));
    }
}

#[test]
fn the_clock_closes_nothing_until_the_sources_are_known_to_be_drained() {
    let mut driver = driver_with(("stream.time.idle.ms", "100"), final_counts);
    driver.send("in", "k", "", 1);
    let later = driver.clock.saturating_add(1000);
    driver.tasks[0]
        .punctuate(&mut driver.transaction, later)
        .unwrap();
    driver.commit().unwrap();
    assert_eq!(driver.out(), "");
}

#[test]
fn a_time_far_ahead_goes_to_the_handler_and_moves_no_stream_time() {
    let mut driver = driver_with(("errors.dead.letter.queue.topic.name", "dead"), |b| {
        table(b, "rows")
            .updates()
            .repartition("plain")
            .to("out", Text);
        let grouped = stream(b, "in").repartition("windowed").group_by_key();
        grouped
            .windowed_by(TimeWindows::tumbling(ms(10)))
            .count("counts");
    });
    let time = 1 << 50;
    driver.send("rows", "k", "v", time);
    driver.send("in", "k", "v", time);
    assert_eq!(driver.out(), "");
    assert_eq!(driver.dropped(DropReason::DeadLetter), 2);
    assert!(driver.tasks.iter().all(|it| it.stream_time().is_none()));
}

#[test]
fn an_idle_store_follows_the_slowest_of_its_partitions_that_has_input() {
    let topology = build(|b| {
        let windows = TimeWindows::tumbling(ms(10));
        let counts = stream(b, "in")
            .group_by_key()
            .windowed_by(windows)
            .count("counts");
        let all = counts.on_window_close().repartition("all").group_by_key();
        all.windowed_by(windows).count("totals");
    })
    .unwrap();
    let task = |(time, is_idle)| {
        let mut driver = TestDriver::new(topology.clone()).unwrap();
        driver.send("in", "k", "", time);
        CommittedTask {
            metadata: driver.tasks[0].metadata(),
            is_idle,
        }
    };
    for (are_idle, expected) in [(false, 50), (true, 90)] {
        let writers = [(15, true), (50, are_idle), (90, are_idle)].map(task);
        let times = CommittedTimes::new(&topology, vec![writers.into(), Vec::new()]);
        assert_eq!(times.slowest_before(1).unwrap().time, 10);
        assert_eq!(times.idle_times()[0], expected);
    }
}

#[test]
fn idleness_counts_from_the_end_of_an_outage() {
    let mut driver = driver_with(("stream.time.idle.ms", "100"), final_counts);
    driver.send("in", "k", "", 1);
    driver.tasks[0].restart_idle_clocks(driver.clock.get() + 1000);
    driver.advance_clock(ms(1099)).unwrap();
    assert_eq!(driver.out(), "");
    driver.advance_clock(ms(1)).unwrap();
    assert_ne!(driver.out(), "");
}

#[test]
fn a_quiet_store_follows_a_task_that_is_never_drained() {
    for is_repartitioned in [false, true] {
        let mut driver = driver(|b| {
            let input = stream(b, "in");
            let events = input
                .clone()
                .filter(|_, value| value == "event")
                .group_by_key();
            let mut visits = events
                .windowed_by(TimeWindows::tumbling(ms(10)))
                .count("visits")
                .on_window_close();
            let mut orders = input.filter(|_, value| value == "order");
            if is_repartitioned {
                (visits, orders) = (visits.repartition("moved"), orders.repartition("orders"));
            }
            visits
                .join(
                    orders,
                    JoinWindows::within(ms(50)),
                    "join",
                    |_, visit, _| visit.value,
                )
                .to("out", Text);
        });
        driver.send("in", "k", "event", 1);
        driver.send("in", "k", "order", 2);
        for (elapsed, out, held_back) in [(10_000, "", 5000), (1, "k=1@2", 100)] {
            driver.clock = driver.clock.saturating_add(elapsed);
            driver.send("in", "other", "order", 5000);
            let idle_times = driver.committed_times().idle_times();
            driver.tasks[0].advance_quiet_stores(&idle_times);
            driver.send("in", "other", "order", 5000);
            assert_eq!(driver.out(), out);
            assert_eq!(driver.tasks.last().unwrap().held_back(), ms(held_back));
        }
    }
}

#[test]
fn the_clock_closes_a_window_behind_a_filter_but_does_not_pass_the_task() {
    let mut driver = driver_with(("stream.time.idle.ms", "100"), |b| {
        let errors = stream(b, "in").filter(|_, line| line == "error");
        let windows = TimeWindows::tumbling(ms(10));
        let counts = errors.group_by_key().windowed_by(windows).count("counts");
        counts
            .on_window_close()
            .map_values(|it| it.value)
            .to("out", Text);
    });
    driver.send("in", "k", "error", 1);
    for (time, out) in [(5, ""), (9, ""), (9, ""), (10, "k=1@1")] {
        driver.send("in", "k", "info", time);
        driver.advance_clock(ms(60)).unwrap();
        assert_eq!(driver.out(), out);
    }
}

#[test]
fn a_window_waits_for_final_results_that_come_through_a_cycle() {
    let mut driver = driver(|b| {
        let count = |input: KStream<String, String>, size, store| {
            let windowed = input
                .group_by_key()
                .windowed_by(TimeWindows::tumbling(ms(size)));
            windowed
                .count(store)
                .on_window_close()
                .map_values(|it| it.value.to_string())
        };
        let input = stream(b, "in");
        let finals = count(input.clone(), 100, "first").repartition("back");
        count(finals.merge(input), 10, "second").to("out", Text);
    });
    for time in [1, 50, 200] {
        driver.send("in", "k", "", time);
    }
    assert_eq!(driver.out(), "k=1@1 k=2@50");
    assert_eq!(driver.dropped(DropReason::Late), 0);
}
