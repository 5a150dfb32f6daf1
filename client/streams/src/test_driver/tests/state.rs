//! Working sets: their bounds, and reads across the layers.

use super::*;

#[test]
fn eviction_spares_what_is_changed_or_recently_used() {
    let mut driver = driver(|builder| {
        stream(builder, "in")
            .group_by_key()
            .count("counts")
            .to("out", Text)
    });
    for key in (0..100).chain([0]) {
        driver.send("in", &key.to_string(), "", 0);
    }
    let half = driver.tasks[0].cached_bytes() / 2;
    driver.tasks[0].evict(half);
    assert!((half * 9 / 10..=half).contains(&driver.tasks[0].cached_bytes()));
    driver.out();
    driver.set_auto_commit(false);
    for (key, misses) in [("0", 0), ("99", 0), ("1", 1)] {
        driver.send("in", key, "", 0);
        assert_eq!(driver.tasks[0].cache_misses(0), misses);
    }
    driver.evict();
    assert_eq!(
        driver.tasks[0].cached_bytes(),
        driver.tasks[0].uncommitted_bytes()
    );
    driver.commit().unwrap();
    assert_eq!(driver.out(), "0=3@0 99=2@0 1=2@0");
}

#[test]
fn a_value_that_grows_in_place_counts_as_uncommitted() {
    let mut driver = driver(|builder| {
        stream(builder, "in")
            .group_by_key()
            .reduce("all", |all, value| all.push_str(value));
    });
    driver.set_auto_commit(false);
    for _ in 0..1000 {
        driver.send("in", "k", &"x".repeat(100), 0);
    }
    assert!((80_000..120_000).contains(&driver.tasks[0].uncommitted_bytes()));
}

#[test]
fn windowed_state_does_not_grow_with_time() {
    let mut driver = driver(|builder| {
        let input = stream(builder, "in");
        let grouped = || input.clone().group_by_key();
        grouped()
            .windowed_by(TimeWindows::hopping(ms(10), ms(5)))
            .count("a");
        grouped()
            .windowed_by(SlidingWindows::with_difference(ms(10)))
            .count("b");
        let _ = grouped()
            .windowed_by(SessionWindows::with_gap(ms(10)))
            .count("c")
            .at_most_every(ms(10), "d");
        let _ = input
            .clone()
            .left_join(input, JoinWindows::within(ms(10)), "e", |_, _, _| 0);
    });
    let mut size_after = |times: std::ops::Range<i64>| {
        times.for_each(|time| driver.send("in", &time.to_string(), "", time));
        let entries: usize = driver
            .stores
            .iter()
            .map(|store| store.entries.borrow().len())
            .sum();
        (entries, driver.tasks[0].cached_bytes())
    };
    assert_eq!(size_after(300..400), size_after(400..700));
}

#[test]
fn a_large_window_closes_from_both_layers_in_order() {
    let mut driver = driver(final_counts);
    driver.set_auto_commit(false);
    for step in [2, 3] {
        driver.commit().unwrap();
        driver.evict();
        (0..300)
            .step_by(step)
            .for_each(|key| driver.send("in", &format!("{key:03}"), "", 0));
    }
    driver.send("in", "later", "", 10);
    driver.commit().unwrap();
    let counts = (0..300).map(|key| (key, u8::from(key % 2 == 0) + u8::from(key % 3 == 0)));
    let expected = counts
        .filter(|&(_, count)| count > 0)
        .map(|(key, count)| format!("{key:03}={count}@0"));
    assert_eq!(driver.out(), expected.collect::<Vec<_>>().join(" "));
}

#[test]
fn a_processor_deletes_while_it_iterates() {
    let mut driver = driver(|builder| {
        let _ = scripted(builder, |store, key, _| {
            if key != "purge" {
                return Ok(store.put(key, String::new())?);
            }
            for entry in store.range("11".to_owned()..="58".to_owned()) {
                store.delete(&entry?.0)?;
            }
            Ok(())
        });
    });
    for key in 10..60 {
        driver.set_auto_commit(key < 40);
        driver.send("in", &key.to_string(), "", 0);
    }
    driver.send("in", "purge", "", 0);
    let left = driver.store::<String, String>("state").unwrap();
    assert_eq!(
        left.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        ["10", "59"]
    );
}

#[test]
fn closed_windows_stay_unchanged_for_their_retention() {
    let mut driver = driver(|builder| {
        let grouped = stream(builder, "in").group_by_key();
        let store = |name| Store::named(name).retention(ms(50));
        grouped
            .clone()
            .windowed_by(TimeWindows::tumbling(ms(10)))
            .count(store("a"));
        grouped
            .clone()
            .windowed_by(SlidingWindows::with_difference(ms(10)))
            .count(store("b"));
        grouped
            .windowed_by(SessionWindows::with_gap(ms(10)))
            .count(store("c"));
    });
    let mut counts_after = |key, time| {
        driver.send("in", key, "", time);
        ["a", "b", "c"].map(|store| {
            driver
                .windows::<_, u64>(store, &"k".to_owned())
                .unwrap()
                .iter()
                .map(|it| it.value)
                .sum::<u64>()
        })
    };
    assert_eq!(counts_after("k", 10), [1, 1, 1]);
    assert_eq!(counts_after("other", 50), [1, 1, 1]);
    assert_eq!(counts_after("k", 10), [1, 1, 1]);
    assert_eq!(counts_after("other", 59), [1, 0, 1]);
    assert_eq!(counts_after("other", 60), [0, 0, 1]);
    assert_eq!(counts_after("other", 61), [0, 0, 0]);
}

#[test]
fn sessions_outlast_offsets_that_were_set_without_metadata() {
    let mut driver = driver(|builder| {
        let counts = stream(builder, "in")
            .group_by_key()
            .windowed_by(SessionWindows::with_gap(ms(10)))
            .count("counts");
        counts
            .on_window_close()
            .map_values(|count| count.value)
            .to("out", Text);
    });
    driver.send("in", "k", "", 100);
    driver.metadata[0].clear();
    driver.restart().unwrap();
    driver.send("in", "k", "", 101);
    driver.send("in", "k", "", 200);
    assert_eq!(driver.out(), "k=2@101");
}

#[test]
fn a_join_retracts_a_row_that_came_and_went_within_a_commit() {
    let mut driver = driver(|builder| {
        let eager = table(builder, "b").emit_every_update();
        table(builder, "a")
            .join(eager, "joined", |_, a, b| format!("{a}{b}"))
            .to("out", Text);
    });
    driver.set_auto_commit(false);
    driver.send("a", "k", "1", 0);
    driver.send("b", "k", "2", 0);
    driver
        .pipe("a", Nullable(Text), "k".to_owned(), None::<u8>, 0)
        .unwrap();
    driver.commit().unwrap();
    assert_eq!(driver.out(), "");
}

#[test]
fn a_table_can_be_read_downstream_of_itself() {
    let mut driver = driver(|builder| {
        let counts = stream(builder, "in")
            .group_by_key()
            .count("counts")
            .emit_every_update();
        counts
            .clone()
            .updates()
            .join_table(&counts, |_, a, b| a + b)
            .to("out", Text);
    });
    driver.send("in", "k", "", 0);
    driver.send("in", "k", "", 0);
    assert_eq!(driver.out(), "k=2@0 k=4@0");
}
