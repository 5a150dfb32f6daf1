//! Applications keep these bytes in stores, internal topics and offsets. They must never change.

use std::collections::BTreeMap;

use super::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn every_format(builder: &StreamsBuilder) {
    let (input, rows) = (stream(builder, "events"), table(builder, "rows"));
    let grouped = || input.clone().group_by_key();
    let tumbling = grouped()
        .windowed_by(TimeWindows::tumbling(ms(16)).grace(ms(1)))
        .count("tumbling");
    let _ = tumbling.clone().at_most_every(ms(16), "suppressed");
    let _ = tumbling.updates().repartition("windowed");
    grouped()
        .windowed_by(SlidingWindows::with_difference(ms(4)))
        .count("sliding");
    grouped()
        .windowed_by(SessionWindows::with_gap(ms(4)))
        .count("sessions");
    let _ = input.clone().left_join(
        stream(builder, "partners"),
        JoinWindows::within(ms(4)),
        "join",
        |_, _, _| 0,
    );
    rows.clone()
        .group_by("regrouped", |key, row| (row.clone(), key.clone()))
        .count("groups");
    input.to_table("latest").join_on(
        rows,
        "foreign",
        |_, row| Some(row.clone()),
        |_, _, row| row.clone(),
    );
    let _ = scripted(builder, |store, key, _| Ok(store.put(key, "s".into())?));
}

#[test]
fn stored_bytes_equal_the_fixture() {
    let mut driver = driver_with(("application.id", "app"), every_format);
    for (topic, key, value, time) in [
        ("rows", "v", "w", 1),
        ("events", "k", "v", 18),
        ("events", "k", "v", 17),
        ("partners", "p", "q", 19),
        ("in", "k", "", 2),
    ] {
        driver.send(topic, key, value, time);
    }
    let mut lines = driver.metadata.clone();
    for (spec, store) in driver.topology.stores().iter().zip(&driver.stores) {
        lines.extend(
            store
                .entries
                .borrow()
                .iter()
                .map(|(key, value)| format!("{} {} {}", spec.name, hex(key), hex(value))),
        );
    }
    for (name, topic) in BTreeMap::from_iter(&driver.topics) {
        for record in topic.unread.iter().flatten() {
            let [key, value] =
                [&record.key, &record.value].map(|bytes| hex(bytes.as_ref().unwrap()));
            lines.push(format!("{name} {key} {value}"));
        }
    }
    let found = lines.join("\n") + "\n";
    assert!(found == include_str!("formats.txt"), "found:\n{found}");
}
