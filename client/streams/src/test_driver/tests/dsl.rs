//! What the DSL's calls imply, beyond the results of one operator.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

#[test]
fn a_table_sends_every_update_to_windows_and_stream_joins() {
    let windows = driver(|builder| {
        let updates = table(builder, "in").updates().repartition("again");
        let counts = updates
            .group_by_key()
            .windowed_by(TimeWindows::tumbling(ms(10)))
            .count("counts");
        counts
            .on_window_close()
            .map_values(|it| it.value)
            .to("out", Text);
    });
    let join = driver(|builder| {
        let updates = table(builder, "in").updates();
        updates
            .left_join(
                stream(builder, "other"),
                JoinWindows::within(ms(1)),
                "join",
                |_, _, _| 0,
            )
            .to("out", Text);
    });
    for (mut driver, expected) in [(windows, "k=2@2"), (join, "k=0@1 k=0@2")] {
        driver.set_auto_commit(false);
        for time in [1, 2, 50] {
            driver.send("in", "k", "", time);
        }
        driver.commit().unwrap();
        assert_eq!(driver.out(), expected);
    }
}

#[test]
fn final_results_that_enter_a_window_leave_the_updates_at_one_per_commit() {
    let mut driver = driver(|builder| {
        let windows = TimeWindows::tumbling(ms(10));
        let counts = stream(builder, "in")
            .group_by_key()
            .windowed_by(windows)
            .count("a");
        counts
            .clone()
            .on_window_close()
            .group_by_key()
            .windowed_by(windows)
            .count("b");
        counts.updates().map_values(|it| it.value).to("out", Text);
    });
    driver.set_auto_commit(false);
    driver.send("in", "k", "", 1);
    driver.send("in", "k", "", 2);
    driver.commit().unwrap();
    assert_eq!(driver.out(), "k=2@2");
}

#[test]
fn a_record_is_decoded_once_for_its_time_and_its_value() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let mut driver = driver(|builder| {
        let timed = builder.stream_with_time::<String, i64>("in", Text, |_, &time| {
            CALLS.fetch_add(1, Ordering::Relaxed);
            Timestamp::new(time)
        });
        timed.to("out", Text);
    });
    driver.send("in", "k", "7", 0);
    driver.send("in", "k", "5", 0);
    assert_eq!(driver.out(), "k=7@7 k=5@5");
    assert_eq!(CALLS.load(Ordering::Relaxed), 2);
}

#[test]
fn a_minimum_starts_from_its_initializer() {
    let mut driver = driver(|builder| {
        let grouped = builder.stream::<String, u64>("in", Text).group_by_key();
        grouped
            .aggregate_with(
                "least",
                || u64::MAX,
                |_, &it, least| *least = it.min(*least),
            )
            .to("out", Text);
    });
    for value in ["7", "9", "3"] {
        driver.send("in", "k", value, 0);
    }
    assert_eq!(driver.out(), "k=7@0 k=7@0 k=3@0");
}

struct Forward;

impl FixedKeyProcessor<String, String> for Forward {
    type Value = String;

    fn process(
        &mut self,
        _: &String,
        value: String,
        context: &mut FixedKeyProcessorContext<'_, String, String>,
    ) -> Result<(), BoxError> {
        context.forward(value);
        Ok(())
    }
}

#[test]
fn a_fixed_key_processor_neither_needs_nor_replaces_a_repartition() {
    let count = |input: KStream<String, String>| {
        input
            .process_values("forward", &[], |_| Ok(Forward))
            .group_by_key()
            .count("counts");
    };
    build(|builder| count(stream(builder, "in"))).unwrap();
    let rekeyed = build(|builder| count(stream(builder, "in").map(|key, value| (value, key))));
    assert!(matches!(
        rekeyed,
        Err(TopologyError::MissingRepartition { .. })
    ));
}

#[test]
fn a_failure_behind_a_fixed_key_processor_ends_the_task() {
    let mut driver = driver(|builder| {
        let _ = stream(builder, "in")
            .process_values("forward", &[], |_| Ok(Forward))
            .try_filter(|_, _| Err("no"));
    });
    assert_eq!(failures::failure(&mut driver, "", 0).operator(), "filter-2");
}

#[test]
fn a_join_takes_a_codec_for_each_type() {
    let store = || Store::named("join").with_codecs(Number, Raw);
    let sum = |_: &String, number: &u64, bytes: &Vec<u8>| number + bytes.len() as u64;
    let streams = driver(|builder| {
        let (left, right) = (builder.stream("a", Text), builder.stream("b", Raw));
        left.join(right, JoinWindows::within(ms(1)), store(), sum)
            .to("out", Text);
    });
    let tables = driver(|builder| {
        let (left, right) = (builder.table("a", Text, "a"), builder.table("b", Raw, "b"));
        left.join_on(right, store(), |key: &String, _| Some(key.clone()), sum)
            .to("out", Text);
    });
    for mut driver in [streams, tables] {
        for (topic, value) in [("a", "10"), ("b", "xy"), ("a", "20")] {
            driver.send(topic, "k", value, 0);
            driver.restart().unwrap();
        }
        assert_eq!(driver.out(), "k=12@0 k=22@0");
    }
}

#[test]
fn only_sinks_that_lack_the_window_in_the_key_are_unfit_for_compaction() {
    let topology = build(|builder| {
        let counts = stream(builder, "in")
            .group_by_key()
            .windowed_by(TimeWindows::tumbling(ms(10)))
            .count("counts");
        let finals = counts.clone().on_window_close();
        finals.clone().map_values(|it| it.value).to("finals", Text);
        finals
            .map(|key, it| (WindowedKey::new(key, it.window), it.value))
            .to("keyed", Text);
        counts.clone().updates().to("updates", Json);
        counts.to("table", Text);
    })
    .unwrap();
    let unfit = topology.topics().iter().filter(|it| it.has_window_in_value);
    assert_eq!(
        Vec::from_iter(unfit.map(|it| &it.short_name)),
        ["finals", "updates"]
    );
}
