//! The counts that decide whether a run is valid.

use serde::{Deserialize, Serialize};

/// Whether every record sent was acknowledged and read back as it was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    pub sent: u64,
    pub acknowledged: u64,
    /// Distinct records read back intact.
    pub read_back: u64,
    /// Records that came more than once: a producer without idempotence may
    /// write a batch again when an acknowledgement was lost.
    pub duplicated: u64,
    /// Records that followed a later record of the same producer.
    pub reordered: u64,
    /// Records with wrong bytes, or that this run never sent.
    pub damaged: u64,
}

impl Verdict {
    /// Duplicates are allowed, nothing else is.
    pub fn is_good(&self) -> bool {
        self.acknowledged == self.sent
            && self.read_back == self.sent
            && self.reordered == 0
            && self.damaged == 0
    }

    pub fn add(&mut self, other: Self) {
        self.sent += other.sent;
        self.acknowledged += other.acknowledged;
        self.read_back += other.read_back;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.damaged += other.damaged;
    }
}
