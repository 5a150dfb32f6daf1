//! The resources that have dynamic configs.

use std::fmt;

use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

/// A config resource other than a topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SettingsOwner {
    /// The cluster-wide default, which a per-broker config overrides.
    AllBrokers,
    Broker(BrokerId),
    /// By the group's name; the group need not exist.
    Group(String),
    /// By the name of a client metrics subscription.
    ClientMetrics(String),
}

impl fmt::Display for SettingsOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllBrokers => f.write_str("all brokers"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Group(name) => write!(f, "group `{name}`"),
            Self::ClientMetrics(name) => write!(f, "client metrics `{name}`"),
        }
    }
}
