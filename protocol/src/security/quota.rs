//! The parts of a client quota (KIP-546).

use std::fmt;
use std::str::FromStr;

use crate::modes::{UnknownName, named_enum};

/// Whom a quota limits: a user, a client id, a pair of both, or an IP address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct QuotaEntity {
    /// The principal's name, without `User:`.
    pub user: Option<QuotaName>,
    /// The client's `client.id`.
    pub client_id: Option<QuotaName>,
    /// The client's address. Excludes the other two.
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// Sets the user.
    #[must_use]
    pub fn with_user(mut self, user: QuotaName) -> Self {
        self.user = Some(user);
        self
    }

    /// Sets the client id.
    #[must_use]
    pub fn with_client_id(mut self, client_id: QuotaName) -> Self {
        self.client_id = Some(client_id);
        self
    }

    /// The parts that are set, each after its entity type in Kafka.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &QuotaName)> {
        [
            ("user", &self.user),
            ("client-id", &self.client_id),
            ("ip", &self.ip),
        ]
        .into_iter()
        .filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?)))
    }

    /// The part that has this entity type in Kafka.
    pub fn part_mut(&mut self, entity_type: &str) -> Option<&mut Option<QuotaName>> {
        match entity_type {
            "user" => Some(&mut self.user),
            "client-id" => Some(&mut self.client_id),
            "ip" => Some(&mut self.ip),
            _ => None,
        }
    }
}

/// For example `user alice, default client-id`.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (entity_type, name) in self.parts() {
            match name {
                QuotaName::Default => write!(f, "{separator}default {entity_type}")?,
                QuotaName::Named(name) => write!(f, "{separator}{entity_type} {name}")?,
            }
            separator = ", ";
        }
        Ok(())
    }
}

/// One part of a [`QuotaEntity`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum QuotaName {
    /// Each name without a quota of its own, separately.
    Default,
    /// This name.
    Named(String),
}

impl QuotaName {
    /// `None` is the default.
    pub fn new(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Named(name.to_owned()))
    }

    /// `None` for the default.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

named_enum! {
    /// What a quota limits, on each broker.
    #[non_exhaustive]
    QuotaKey(
        i8,
        "quota",
        "producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate or connection_creation_rate"
    ) {
        /// Bytes produced per second.
        ProducerByteRate = 1, "producer_byte_rate";
        /// Bytes fetched per second.
        ConsumerByteRate = 2, "consumer_byte_rate";
        /// In Kafka, the share of a thread's time.
        RequestPercentage = 3, "request_percentage";
        /// In Kafka, partitions created or deleted per second.
        ControllerMutationRate = 4, "controller_mutation_rate";
        /// In Kafka, connections per second from an address.
        ConnectionCreationRate = 5, "connection_creation_rate";
    }
}

impl QuotaKey {
    /// Brokers enforce the byte rates, and only store the others.
    pub const fn is_enforced(self) -> bool {
        matches!(self, Self::ProducerByteRate | Self::ConsumerByteRate)
    }
}

/// A quota's limit, in the unit of its [`QuotaKey`]. Compared by its bits.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct QuotaValue(f64);

impl QuotaValue {
    /// Brokers accept only finite values above zero.
    pub const fn new(value: f64) -> Self {
        Self(value)
    }

    /// The limit.
    pub const fn get(self) -> f64 {
        self.0
    }
}

impl PartialEq for QuotaValue {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for QuotaValue {}
