use std::fmt;

use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

/// Who has settings in the metadata, beside topics.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SettingsOwner {
    /// Every broker, where it does not set something else itself.
    AllBrokers,
    Broker(BrokerId),
    /// By the group's name; the group need not exist.
    Group(String),
    /// By the name of a subscription to metrics of clients.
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
