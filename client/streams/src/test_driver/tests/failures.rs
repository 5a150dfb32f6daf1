use super::*;

pub(super) const DEAD_LETTERS: (&str, &str) = ("errors.dead.letter.queue.topic.name", "dead");

pub(super) fn failure(driver: &mut TestDriver, value: &str, time: i64) -> TaskError {
    match driver.pipe("in", Text, "k".to_owned(), value, time) {
        Err(TestDriverError::Task(error)) => error,
        other => panic!("expected a task's error, got {other:?}"),
    }
}

fn copy_numbers(builder: &StreamsBuilder) {
    builder.stream::<String, u8>("in", Text).to("out", Text);
}

fn traced(value: &str, time: i64) -> TestRecord<String, &str> {
    let mut record = TestRecord::new("k".to_owned(), value, time);
    record.headers.push(RecordHeader {
        key: "trace".into(),
        value: Some("7".into()),
    });
    record
}

#[test]
fn an_undecodable_record_is_named_and_met_again() {
    let mut driver = driver(copy_numbers);
    driver.send("in", "k", "1", 0);
    let message = failure(&mut driver, "x", 0).to_string();
    assert!(
        message.starts_with(
            "operator source-in cannot decode a record at topic in, partition 0, offset 1: "
        ),
        "{message}"
    );
    assert!(message.contains(DEAD_LETTERS.0));
    assert_eq!(driver.restart().unwrap_err().to_string(), message);
    assert_eq!(driver.out(), "k=1@0");
}

#[test]
fn a_dead_letter_keeps_the_input_and_tells_its_position() {
    let mut driver = driver_with(DEAD_LETTERS, copy_numbers);
    driver.send("in", "k", "1", 0);
    driver.pipe_record("in", Text, traced("x", 0)).unwrap();
    driver.send("in", "k", "2", 0);
    assert_eq!(driver.out(), "k=1@0 k=2@0");
    let [letter] = driver
        .read::<String, String>("dead", Text)
        .unwrap()
        .try_into()
        .unwrap();
    assert_eq!((&*letter.key, &*letter.value), ("k", "x"));
    for (key, value) in [
        ("trace", "7"),
        ("__streams.errors.topic", "in"),
        ("__streams.errors.partition", "0"),
        ("__streams.errors.offset", "1"),
    ] {
        assert!(
            letter.headers.contains(&RecordHeader {
                key: key.into(),
                value: Some(value.into())
            }),
            "{key}"
        );
    }
}

#[test]
fn an_invalid_time_closes_no_window() {
    let mut driver = driver_with(DEAD_LETTERS, final_counts);
    let limit = driver.clock() + 3_600_000;
    for time in [1, -1, limit + 1, i64::MAX, 2, limit] {
        driver.send("in", "k", "", time);
    }
    assert_eq!(driver.out(), "k=2@2");
    assert_eq!(driver.dropped(DropReason::DeadLetter), 3);
}

#[test]
fn the_longest_spans_overflow_nothing() {
    const MAX: Duration = Duration::MAX;
    let mut driver = driver(|builder| {
        let input = stream(builder, "in");
        let grouped = || input.clone().group_by_key();
        let results = [
            grouped()
                .windowed_by(TimeWindows::tumbling(MAX).grace(MAX))
                .count("a")
                .on_window_close(),
            grouped()
                .windowed_by(SlidingWindows::with_difference(MAX).grace(MAX))
                .count("b")
                .on_window_close(),
            grouped()
                .windowed_by(SessionWindows::with_gap(MAX).grace(MAX))
                .count("c")
                .at_most_every(MAX, "d")
                .on_window_close(),
        ];
        for result in results {
            result.to("out", Json);
        }
        input
            .clone()
            .outer_join(input, JoinWindows::within(MAX).grace(MAX), "e", |_, _, _| 0)
            .for_each(|_, _| ());
    });
    for time in [0, driver.clock(), 0] {
        driver.send("in", "k", "", time);
    }
    assert_eq!(driver.out(), "");
    assert_eq!(driver.dropped(DropReason::Late), 0);
}

#[test]
fn a_skip_affects_only_the_failing_operator() {
    let mut driver = driver(|builder| {
        builder.on_process_error(|error| {
            assert_eq!(error.operator(), "parse");
            assert!(error.cause().is::<std::num::ParseIntError>());
            ErrorResponse::Skip
        });
        let input = stream(builder, "in");
        input
            .clone()
            .try_map_values(|text| text.parse::<u8>())
            .named("parse")
            .to("out", Text);
        input.to("out", Text);
    });
    driver.send("in", "k", "x", 0);
    driver.send("in", "k", "01", 0);
    assert_eq!(driver.out(), "k=x@0 k=1@0 k=01@0");
    assert_eq!(driver.dropped(DropReason::Skipped), 1);
}

#[test]
fn an_unencodable_result_goes_to_its_own_handler() {
    let mut driver = driver_with(DEAD_LETTERS, |builder| {
        builder.on_encode_error(|_| ErrorResponse::Fail);
        // JSON has no pairs as keys.
        stream(builder, "in")
            .map_values(|_| std::collections::BTreeMap::from([((1, 2), 3)]))
            .to("out", Json);
    });
    assert_eq!(failure(&mut driver, "", 0).kind(), TaskErrorKind::Encode);
}

#[test]
fn an_oversized_result_leaves_a_dead_letter_that_fits() {
    let mut driver = driver_with(DEAD_LETTERS, |builder| {
        stream(builder, "in").to("out", Text)
    });
    driver.send("in", "k", &"x".repeat(1 << 20), 0);
    assert_eq!(driver.out(), "");
    let letters = driver.read::<(), _>("dead", Nullable(Raw)).unwrap();
    assert_eq!((&letters[0].value, letters[0].headers.len()), (&None, 5));
}

#[test]
fn a_panic_is_blamed_on_its_operator_and_commits_nothing() {
    let mut driver = driver_with(DEAD_LETTERS, |builder| {
        let values = stream(builder, "in")
            .flat_map_values(|_| (0..2).inspect(|&n| assert!(n == 0, "at {n}")));
        values.to("out", Text);
    });
    assert_eq!(
        failure(&mut driver, "", 0).to_string(),
        "operator flat_map_values-1 panicked at topic in, partition 0, offset 0: at 1"
    );
    assert_eq!(driver.out(), "");
}

#[test]
fn a_processor_cannot_swallow_a_failure_of_its_store_or_downstream() {
    let define = |builder: &StreamsBuilder| {
        let forwarded = scripted(builder, |store, key, context| {
            if store.get(&key).is_ok() {
                context.forward(key, String::new());
            }
            Ok(())
        });
        forwarded.try_filter(|_, _| Err("no")).to("out", Text);
    };
    assert_eq!(failure(&mut driver(define), "", 0).operator(), "filter-2");

    let mut driver = driver_with(DEAD_LETTERS, define);
    driver.stores[0].put(b"k".to_vec(), Some(b"short".to_vec()));
    driver.restart().unwrap();
    let error = failure(&mut driver, "", 0);
    assert_eq!(
        (error.kind(), error.operator()),
        (TaskErrorKind::Store, "script")
    );
}

#[test]
fn a_store_of_other_types_stops_the_start() {
    let topology = build(|builder| {
        builder.add_store::<String, u64>("state");
        let create =
            |init: &mut InitContext<'_>| Ok(Scripted(init.store("state")?, |_, _, _| Ok(())));
        stream(builder, "in")
            .process("script", &["state"], create)
            .to("out", Text);
    });
    let message = TestDriver::new(topology.unwrap()).unwrap_err().to_string();
    assert!(
        message.contains("script cannot start: store state has the types"),
        "{message}"
    );
}

#[test]
fn a_null_key_is_not_the_empty_key() {
    let mut driver = driver(|builder| {
        let input = builder.stream::<Option<String>, String>("in", Text);
        let counts = input.clone().group_by_key().count("counts");
        input
            .left_join_table(&counts, |_, _, count| count.copied())
            .select_key(|_, _| "k".to_owned())
            .to("out", Nullable(Text));
    });
    driver.send("in", "", "", 0);
    driver.pipe("in", Text, (), "", 1).unwrap();
    assert_eq!(driver.out(), "k=1@0 k=null@1");
    assert_eq!(driver.dropped(DropReason::NullKey), 1);
}

#[test]
fn deep_nesting_is_an_error_and_no_stack_overflow() {
    let nested = vec![0x91; 100_000];
    assert!(Decode::<serde_json::Value>::decode(&MessagePack, &nested).is_err());
}

#[test]
fn headers_follow_their_record_but_not_the_window_that_it_closes() {
    let header_counts = |mut driver: TestDriver| {
        for time in [0, 10] {
            driver.pipe_record("in", Text, traced("1", time)).unwrap();
        }
        let records = driver.read::<String, String>("out", Text).unwrap();
        records
            .iter()
            .map(|record| record.headers.len())
            .collect::<Vec<_>>()
    };
    assert_eq!(header_counts(driver(final_counts)), [0]);
    let replacing = driver(|builder| {
        let forwarded = scripted(builder, |_, key, context| {
            context.forward(key.clone(), String::new());
            context.set_headers([]);
            context.forward(key, String::new());
            Ok(())
        });
        forwarded.repartition("again").to("out", Text);
    });
    assert_eq!(header_counts(replacing), [1, 0, 1, 0]);
}

#[test]
fn using_a_store_within_its_update_is_an_error_that_explains() {
    let mut driver = driver(|builder| {
        let forwarded = scripted(builder, |store, key, context| {
            Ok(store.update(&key, |value| context.forward(key.clone(), value.clone()))?)
        });
        let _ = forwarded
            .mark_as_partitioned()
            .process("second", &["state"], |init| {
                Ok(Scripted(init.store("state")?, |store, key, _| {
                    Ok(store.delete(&key)?)
                }))
            });
    });
    let error = failure(&mut driver, "", 0);
    assert_eq!(
        (error.kind(), error.operator()),
        (TaskErrorKind::Store, "second")
    );
    assert!(error.to_string().contains("after `update` has returned"));
}
