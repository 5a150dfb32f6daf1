//! Directory ids, broker incarnations, and how an incarnation ended.

use std::fmt;

use corelog_protocol::Durability;
use corelog_runtime::random_u64;
use corelog_types::impl_field;
use serde::{Deserialize, Serialize};

/// Identifies a data directory for its lifetime. A replacement disk gets a new id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DirectoryId([u8; 16]);

impl_field!(DirectoryId(_));

impl DirectoryId {
    /// Used for version 1 registrations, which have none. Never generated.
    pub const UNKNOWN: Self = Self([0; 16]);

    /// A random UUID (version 4).
    pub fn draw() -> Self {
        let random = (u128::from(random_u64()) << 64) | u128::from(random_u64());
        let uuid = uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid();
        Self(uuid.into_bytes())
    }

    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

/// As Kafka's tools show it: in URL-safe Base64, like a topic's id.
impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&corelog_protocol::TopicId::from_bytes(self.0), f)
    }
}

impl fmt::Debug for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DirectoryId({self})")
    }
}

/// Identifies one run of a broker process. Unlike the broker epoch, it is known before
/// registration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Incarnation(u64);

impl_field!(Incarnation(_));

impl Incarnation {
    /// Used for version 1 registrations, which have none. Never generated.
    pub const UNKNOWN: Self = Self(0);

    pub fn draw() -> Self {
        Self(random_u64().max(1))
    }

    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A starting broker's record of its last registered incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PreviousShutdown {
    pub incarnation: Incarnation,
    /// Whether its shutdown was clean, and otherwise what failed.
    pub end: ShutdownKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ShutdownKind {
    /// A clean shutdown: everything was fsynced.
    Stopped,
    /// The process died, but the kernel kept running.
    Killed,
    /// A power failure, or an unknown cause.
    PowerLost,
}

impl ShutdownKind {
    /// Whether records written at `durability` survive this kind of shutdown.
    pub fn preserves(self, durability: Durability) -> bool {
        match durability {
            Durability::Sync => true,
            Durability::Written => self != Self::PowerLost,
            Durability::Memory => self == Self::Stopped,
        }
    }
}
