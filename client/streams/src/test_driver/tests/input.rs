//! The order in which a task takes records, and what moves its time.

use super::*;
use crate::test_driver::record::{RawRecord, batch_of};

fn merged(builder: &StreamsBuilder) {
    stream(builder, "b")
        .merge(stream(builder, "a"))
        .to("out", Text);
}

/// Queues one batch from offset 0, whose values are the source's index.
fn push(driver: &mut TestDriver, source: usize, times: &[i64], position: i64) {
    let record = |&time| {
        RawRecord::encode("in", TestRecord::new(String::new(), source, time), &Text).unwrap()
    };
    let batch = batch_of(&times.iter().map(record).collect::<Vec<_>>(), Offset::ZERO).unwrap();
    driver.tasks[0].push(source, batch, Offset::new(position));
}

fn process(driver: &mut TestDriver, limit: usize) -> String {
    driver.tasks[0]
        .process(&mut driver.transaction, driver.clock, limit)
        .unwrap();
    driver.commit().unwrap();
    driver.out()
}

#[test]
fn the_earliest_head_goes_first_and_ties_go_by_topic() {
    let mut driver = driver(merged);
    push(&mut driver, 0, &[2, 5, 1, 7], 0);
    push(&mut driver, 1, &[1, 2, 5, 6], 0);
    assert_eq!(
        process(&mut driver, 100),
        "=1@1 =0@2 =1@2 =0@5 =0@1 =1@5 =1@6 =0@7"
    );
}

#[test]
fn a_record_in_the_far_future_does_not_hold_up_its_queue() {
    let mut driver = driver_with(("errors.dead.letter.queue.topic.name", "dead"), merged);
    push(&mut driver, 0, &[1 << 50, 1], 0);
    push(&mut driver, 1, &[2], 0);
    assert_eq!(process(&mut driver, 100), "=0@1 =1@2");
}

#[test]
fn extracted_times_order_the_sources() {
    let mut driver = driver(|builder| {
        let extracted = builder.stream_with_time("a", Text, |_, _| Timestamp::new(9));
        stream(builder, "b").merge(extracted).to("out", Text);
    });
    push(&mut driver, 0, &[1], 0);
    push(&mut driver, 1, &[2], 0);
    assert_eq!(process(&mut driver, 100), "=1@2 =0@9");
}

#[test]
fn the_next_record_waits_while_the_output_is_full() {
    struct FullAtTwo(usize);

    impl task::Output for FullAtTwo {
        fn send(&mut self, _: &corelog_client::ProducerRecord<'_>) {
            self.0 += 1;
        }

        fn is_full(&self) -> bool {
            self.0 >= 2
        }

        fn change(&mut self, _: usize, _: &[u8], _: Option<&[u8]>) {}
    }

    let mut driver = driver(merged);
    push(&mut driver, 0, &[0, 1, 2], 0);
    let taken = driver.tasks[0].process(&mut FullAtTwo(0), driver.clock, 100);
    assert_eq!(taken.unwrap(), 2);
    assert_eq!(process(&mut driver, 100), "=0@2");
}

#[test]
fn a_batch_is_entered_and_left_in_the_middle() {
    let mut driver = driver(merged);
    push(&mut driver, 0, &[0, 1, 2, 3], 1);
    assert_eq!(process(&mut driver, 2), "=0@1 =0@2");
    assert_eq!(driver.tasks[0].next_offset(0), Some(Offset::new(3)));
    assert_eq!(process(&mut driver, 1), "=0@3");
    assert_eq!(
        (
            driver.tasks[0].next_offset(0),
            driver.tasks[0].buffered_bytes(0)
        ),
        (None, 0)
    );
}

#[test]
fn a_task_waits_for_a_source_of_which_the_broker_has_more() {
    let mut driver = driver(merged);
    driver.tasks[0].set_caught_up(1, false);
    push(&mut driver, 0, &[1, 3], 0);
    assert_eq!(process(&mut driver, 100), "");
    push(&mut driver, 1, &[2], 0);
    assert_eq!(process(&mut driver, 100), "=0@1 =1@2");
}

#[test]
fn a_task_waits_for_an_exhausted_source_only_so_long() {
    let mut driver = driver_with(("max.task.idle.ms", "50"), merged);
    driver.send("a", "k", "v", 1);
    driver.restart().unwrap();
    driver.advance_clock(ms(49)).unwrap();
    assert_eq!(driver.out(), "");
    driver.advance_clock(ms(1)).unwrap();
    assert_eq!(driver.out(), "k=v@1");
}

#[test]
fn a_hold_keeps_windows_open_and_never_reopens_one() {
    let mut driver = driver(final_counts);
    driver.tasks[0].hold_time_at(Some(Timestamp::new(9)));
    for time in [1, 25, 2] {
        driver.send("in", "k", "", time);
    }
    assert_eq!(driver.out(), "");
    driver.restart().unwrap();
    driver.tasks[0].hold_time_at(Some(Timestamp::new(100)));
    driver.advance_clock(ms(0)).unwrap();
    assert_eq!(driver.out(), "k=2@2");
    driver.tasks[0].hold_time_at(Some(Timestamp::NONE));
    driver.send("in", "k", "", 3);
    assert_eq!(driver.dropped(DropReason::Late), 1);
}

#[test]
fn the_clock_closes_the_last_window_of_an_idle_task() {
    let mut driver = driver_with(("stream.time.idle.ms", "100"), final_counts);
    let now = driver.clock();
    driver.send("in", "old", "", 1);
    driver.advance_clock(ms(99)).unwrap();
    assert_eq!(driver.out(), "");
    driver.advance_clock(ms(1)).unwrap();
    assert_eq!(driver.out(), "old=1@1");
    driver.send("in", "new", "", now + 100);
    driver.advance_clock(ms(109)).unwrap();
    assert_eq!(driver.out(), "");
    driver.advance_clock(ms(1)).unwrap();
    assert_eq!(driver.out(), format!("new=1@{}", now + 100));
}

#[test]
fn another_grace_period_neither_repeats_nor_skips_a_final_result() {
    let mut driver = driver(final_counts);
    for time in [1, 11] {
        driver.send("in", "k", "", time);
    }
    driver.upgrade(|builder| final_counts_with_grace(builder, 50));
    for time in [2, 35] {
        driver.send("in", "k", "", time);
    }
    driver.upgrade(final_counts);
    driver.send("in", "k", "", 36);
    assert_eq!(driver.out(), "k=1@1 k=1@11");
}

#[test]
fn a_wall_clock_punctuation_does_not_make_up_for_missed_intervals() {
    struct Ticks;
    impl Processor<String, String> for Ticks {
        type Key = String;
        type Value = u8;

        fn process(
            &mut self,
            _: String,
            _: String,
            _: &mut ProcessorContext<'_, String, u8>,
        ) -> Result<(), BoxError> {
            Ok(())
        }

        fn punctuate(
            &mut self,
            _: Schedule,
            context: &mut ProcessorContext<'_, String, u8>,
        ) -> Result<(), BoxError> {
            context.forward_at(
                "tick".into(),
                1,
                Timestamp::new(context.timestamp().get() % 100),
            );
            Ok(())
        }
    }
    let mut driver = driver(|builder| {
        let ticks = stream(builder, "in").process("ticks", &[], |init| {
            init.schedule(ms(10), PunctuationType::WallClockTime);
            Ok(Ticks)
        });
        ticks.to("out", Text);
    });
    for step in [9, 1, 35, 4, 1] {
        driver.advance_clock(ms(step)).unwrap();
    }
    assert_eq!(driver.out(), "tick=1@10 tick=1@45 tick=1@50");
}
