//! Where a dead letter would do harm.

use super::failures::{DEAD_LETTERS, failure};
use super::*;

/// Writes any text but "unwritable", and reads none.
struct Faulty;

impl Encode<String> for Faulty {
    fn encode(&self, value: &String, out: &mut Vec<u8>) -> Result<(), BoxError> {
        if value == "unwritable" {
            return Err("refused".into());
        }
        Text.encode(value, out)
    }
}

impl Decode<String> for Faulty {
    fn decode(&self, _: &[u8]) -> Result<String, BoxError> {
        Err("refused".into())
    }
}

fn faulty_topic() -> Repartition<Faulty> {
    Repartition::named("internal").with_codec(Faulty)
}

fn repartition(builder: &StreamsBuilder) {
    stream(builder, "in")
        .repartition(faulty_topic())
        .to("out", Text);
}

#[test]
fn an_undecodable_internal_record_fails_unless_a_handler_gives_it_up() {
    let error = failure(&mut driver_with(DEAD_LETTERS, repartition), "v", 0);
    assert_eq!(error.kind(), TaskErrorKind::Decode);
    assert!(error.to_string().contains("no dead letter could"));

    let mut driver = driver(|builder| {
        builder.on_decode_error(|_| ErrorResponse::Skip);
        repartition(builder);
    });
    driver.send("in", "k", "v", 0);
    assert_eq!(driver.dropped(DropReason::Skipped), 1);
}

#[test]
fn an_unencodable_record_is_a_dead_letter_but_a_tables_change_fails() {
    let mut driver = driver_with(DEAD_LETTERS, repartition);
    driver.send("in", "k", "unwritable", 0);
    assert_eq!(driver.dropped(DropReason::DeadLetter), 1);

    let regrouping = driver_with(DEAD_LETTERS, |builder| {
        table(builder, "in")
            .emit_every_update()
            .group_by(faulty_topic(), |key, row| (key.clone(), row.clone()))
            .count("counts");
    });
    let mut joining = driver_with(DEAD_LETTERS, |builder| {
        table(builder, "left").join_on(
            table(builder, "in").emit_every_update(),
            Store::named("joined").with_codec(Faulty),
            |key, _| Some(key.clone()),
            |_, _, row| row.clone(),
        );
    });
    joining.send("left", "k", "", 0);
    for mut driver in [regrouping, joining] {
        let error = failure(&mut driver, "unwritable", 0);
        assert_eq!(error.kind(), TaskErrorKind::Encode);
        assert!(error.position().is_some());
    }
}

#[test]
fn a_result_without_an_input_record_fails() {
    let mut driver = driver_with(DEAD_LETTERS, |builder| {
        table(builder, "in").to("out", Faulty)
    });
    assert_eq!(failure(&mut driver, "unwritable", 0).position(), None);
}

#[test]
fn an_input_becomes_one_dead_letter_however_often_it_fails() {
    let mut driver = driver_with(DEAD_LETTERS, |builder| {
        stream(builder, "in")
            .flat_map_values(|_| 0..100)
            .try_filter(|_, _| Err("no"))
            .to("out", Text);
    });
    driver.send("in", "k", "a", 0);
    driver.send("in", "k", "b", 0);
    let letters = driver.read::<String, String>("dead", Text).unwrap();
    assert_eq!(
        Vec::from_iter(letters.iter().map(|it| &it.value)),
        ["a", "b"]
    );
}

#[test]
fn the_dead_letter_topic_cannot_be_a_source() {
    for topic in ["in", "app-internal-repartition"] {
        let config = ClientConfig::new()
            .set("application.id", "app")
            .set(DEAD_LETTERS.0, topic);
        let error = TestDriver::with_config(build(repartition).unwrap(), &config).unwrap_err();
        assert!(error.to_string().contains("does not read"), "{error}");
    }
}
