//! Windows that are not aligned to 1970.

use super::*;

/// The final windows of the records at `times`, each with the times in it.
fn finals(windows: TimeWindows, times: &[i64]) -> Vec<String> {
    let mut driver = driver(|builder| {
        stream(builder, "in")
            .map_values_with_time(|_, _, time| time.get())
            .group_by_key()
            .windowed_by(windows)
            .aggregate("times", |_, time, all: &mut Vec<i64>| all.push(*time))
            .on_window_close()
            .map_values(|it| {
                let Window { start, end } = it.window;
                format!("{}..{} {:?}", start.get(), end.get(), it.value)
            })
            .to("out", Text);
    });
    for &time in times {
        driver.send("in", "k", "", time);
        driver.restart().unwrap();
    }
    let records = driver.read::<String, String>("out", Text).unwrap();
    records.into_iter().map(|it| it.value).collect()
}

#[test]
fn an_offset_moves_the_bounds_and_the_closing_of_windows() {
    for offset in [3, 23] {
        let windows = TimeWindows::tumbling(ms(10)).offset(ms(offset));
        assert_eq!(
            finals(windows, &[0, 2, 3, 1, 12, 13, 12, 22, 23]),
            ["0..3 [0, 2]", "3..13 [3, 12]", "13..23 [13, 22]"]
        );
    }
    let windows = TimeWindows::hopping(ms(10), ms(5)).offset(ms(2));
    assert_eq!(
        finals(windows, &[1, 6, 7, 17]),
        ["0..7 [1, 6]", "2..12 [6, 7]", "7..17 [7]"]
    );
}

#[test]
fn state_of_windows_with_another_offset_does_not_fit() {
    let fingerprint = |offset| {
        let windows = TimeWindows::tumbling(ms(10)).offset(ms(offset));
        let topology = build(|builder| {
            let grouped = stream(builder, "in").group_by_key();
            grouped.windowed_by(windows).count("counts");
        });
        topology.unwrap().stores()[0].fingerprint
    };
    assert_eq!(fingerprint(0), fingerprint(10));
    assert_ne!(fingerprint(0), fingerprint(3));
}
