//! The golden fixtures of the calls between brokers.

use corelog_peer::Call;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Checks a call's field and variant names against `broker/tests/fixtures/calls`, where each line
/// is one value as JSON. Brokers of other versions depend on these names, so a rename in the code
/// needs `#[serde(rename)]`.
///
/// Add a line for a new variant. `CORELOG_TEST_REGENERATE=1` adds new fields that have a default.
pub(crate) fn assert_matches_fixtures<C: Call>() {
    assert_matches_fixture::<C>(C::KIND, "request");
    assert_matches_fixture::<C::Answer>(C::KIND, "response");
}

fn assert_matches_fixture<T: Serialize + DeserializeOwned>(kind: u16, direction: &str) {
    let root = env!("CARGO_MANIFEST_DIR");
    let path = format!("{root}/../../tests/fixtures/calls/{kind}-{direction}.jsonl");
    let expected = std::fs::read_to_string(&path).expect(&path);
    let mut actual = String::new();
    for line in expected.lines() {
        let sent: T = serde_json::from_str(line).expect(line);
        let bytes = rmp_serde::to_vec_named(&sent).expect(line);
        let received: T = corelog_peer::decode(&bytes).expect(line);
        actual.push_str(&serde_json::to_string(&received).expect(line));
        actual.push('\n');
    }
    if std::env::var_os("CORELOG_TEST_REGENERATE").is_some() {
        std::fs::write(&path, actual).expect(&path);
    } else {
        assert_eq!(actual, expected, "{path}");
    }
}
