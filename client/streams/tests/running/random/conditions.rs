//! How the input arrives, and what happens to the application meanwhile.

use rand::RngExt;
use rand::rngs::StdRng;

#[derive(Debug)]
pub(super) struct Conditions {
    /// Each burst is written once the one before is processed. Otherwise all are there at the start.
    pub(super) is_live: bool,
    /// The sources of tables lose their old rows. Only live, where those have been read by then.
    pub(super) compacts: bool,
    pub(super) threads: usize,
    /// Keys are placed as librdkafka does it.
    pub(super) is_crc32: bool,
    pub(super) standby_replicas: usize,
    /// A join has no room to sort its repartition topics.
    pub(super) overflows: bool,
    /// Each happens when the burst with its index is processed.
    pub(super) events: Vec<(usize, Event)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// The first instance ends without a commit, and starts again.
    Crash,
    /// It leaves, and starts again without its state directory.
    LoseDirectory,
    /// A second instance starts, or leaves if it runs.
    ToggleSecond,
}

impl Conditions {
    pub(super) fn random(rng: &mut StdRng, bursts: usize, may_overflow: bool) -> Self {
        let is_live = rng.random_bool(0.5);
        let kinds = [Event::Crash, Event::LoseDirectory, Event::ToggleSecond];
        let events = (0..rng.random_range(0..4))
            .map(|_| {
                (
                    rng.random_range(0..bursts),
                    kinds[rng.random_range(0..kinds.len())],
                )
            })
            .collect();
        Self {
            is_live,
            compacts: rng.random_bool(0.5) && is_live,
            threads: rng.random_range(1..=2),
            is_crc32: rng.random_bool(0.5),
            standby_replicas: rng.random_range(0..=1),
            overflows: rng.random_bool(0.4) && may_overflow,
            events,
        }
    }
}
