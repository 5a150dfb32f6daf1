use corelog_collections::DynSort;

use super::Allowed;
use super::value::ConfigValue;

/// What a node does in its cluster: `process.roles`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum ProcessRoles {
    /// It holds partitions, and may vote on the metadata.
    #[default]
    Both,
    /// It holds partitions, and never votes.
    Broker,
    /// It votes, and holds no partitions.
    Controller,
}

impl ConfigValue for ProcessRoles {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        let mut roles: Vec<&str> = text.split(',').map(str::trim).collect();
        roles.dyn_sort();
        roles.dedup();
        match roles[..] {
            ["broker", "controller"] => Some(Self::Both),
            ["broker"] => Some(Self::Broker),
            ["controller"] => Some(Self::Controller),
            _ => None,
        }
    }

    fn text(&self, _: &Allowed) -> String {
        let text = match self {
            Self::Both => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        };
        text.to_owned()
    }
}
