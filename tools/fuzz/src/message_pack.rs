//! An input is the body of a call between brokers. rmp-serde must read the same as our decoder.

#[path = "../../../broker/crates/peer/src"]
mod peer {
    pub mod decoder;
}
#[path = "../../../broker/crates/peer/src/decoder/samples.rs"]
mod samples;

use std::fmt::Debug;

use serde::de::DeserializeOwned;

use crate::fixture::{Fixture, ending_with};

pub fn check(input: &[u8]) {
    compare::<samples::Value>(input);
    compare::<samples::Known>(input);
    compare::<serde_json::Value>(input);
}

fn compare<T: DeserializeOwned + Debug>(input: &[u8]) {
    if let ours @ Ok(_) = peer::decoder::decode::<T>(input) {
        let theirs = rmp_serde::from_slice::<T>(input);
        // As text, because NaN differs from itself.
        assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
    }
}

pub fn seeds(fixtures: &[Fixture]) -> Vec<Vec<u8>> {
    let calls = ending_with(fixtures, &[".jsonl"])
        .flat_map(|it| serde_json::Deserializer::from_slice(it).into_iter::<serde_json::Value>())
        .map(|it| rmp_serde::to_vec(&it.expect("the fixture is JSON")));
    let samples = samples::small_values()
        .flat_map(|it| [rmp_serde::to_vec_named(&it), rmp_serde::to_vec(&it)]);
    calls.chain(samples).flatten().collect()
}
