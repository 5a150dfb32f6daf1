use super::*;

const LIMIT: (&str, &str) = ("max.request.size", "1024");

#[test]
fn input_of_any_size_is_stored_or_goes_to_the_handler() {
    let mut driver = driver_with(LIMIT, |builder| {
        builder.on_encode_error(|error| {
            assert!(error.position().is_some());
            ErrorResponse::Skip
        });
        let input = stream(builder, "in");
        let grouped = || input.clone().group_by_key();
        drop(grouped().count("counts"));
        drop(
            grouped()
                .windowed_by(TimeWindows::tumbling(ms(10)))
                .count("windows"),
        );
        drop(input.clone().to_table("latest"));
        input
            .join(
                stream(builder, "other"),
                JoinWindows::within(ms(10)),
                "join",
                |_, value, _| value.len(),
            )
            .to("out", Text);
    });
    let large = "x".repeat(1024);
    driver.send("other", "k", "", 0);
    driver.send("in", "k", &large[..800], 0);
    driver.send("in", "k", &large, 0);
    assert_eq!(driver.out(), "k=800@0");
    assert_eq!(driver.dropped(DropReason::Skipped), 2);
    driver.send("in", &large, "", 0);
    assert_eq!(driver.dropped(DropReason::Skipped), 2 + 4);
    for length in 800..900 {
        driver.send("in", "k", &large[..length], 0);
        driver.send("in", &large[..length], "", 0);
        driver.send("in", &"\0".repeat(length), "", 0);
    }
}

#[test]
fn a_row_of_a_source_may_exceed_max_request_size_up_to_a_limit_of_its_own() {
    let mut driver = driver_with(LIMIT, |builder| {
        builder.on_encode_error(|_| ErrorResponse::Skip);
        drop(table(builder, "in"));
    });
    driver.send("in", "k", &"x".repeat(2048), 0);
    assert_eq!(driver.dropped(DropReason::Skipped), 0);
    driver.send("in", "k", &"x".repeat(32 << 20), 0);
    assert_eq!(driver.dropped(DropReason::Skipped), 1);
}
