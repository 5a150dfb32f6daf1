use std::fmt;
use std::str::FromStr;

use corelog_collections::DynSort;
use corelog_protocol::BrokerId;
use serde::{Deserialize, Serialize};

use super::value::ConfigValue;
use super::{Allowed, ListenAddress, host};

/// The bootstrap list `cluster.nodes`, sorted by id: `1@a:9190,2@b:9190`. Ids and addresses are
/// unique.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ClusterNodes(Vec<(BrokerId, ListenAddress)>);

/// Why a value is not a valid [`ClusterNodes`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterNodesError {
    #[error("`{0}` is not of the form ID@HOST:PORT")]
    Form(String),
    #[error("nobody can connect to {0}: name the host and the port at which the node is reached")]
    NoDestination(ListenAddress),
    #[error("id {0} is listed twice")]
    IdTwice(BrokerId),
    #[error("{0} is listed twice")]
    AddressTwice(ListenAddress),
}

impl ClusterNodes {
    pub fn new(
        nodes: impl IntoIterator<Item = (BrokerId, ListenAddress)>,
    ) -> Result<Self, ClusterNodesError> {
        let mut nodes: Vec<_> = nodes.into_iter().collect();
        nodes.dyn_sort();
        for (place, (id, address)) in nodes.iter().enumerate() {
            if !address.is_destination() {
                return Err(ClusterNodesError::NoDestination(address.clone()));
            }
            for (earlier_id, earlier_address) in &nodes[..place] {
                if earlier_id == id {
                    return Err(ClusterNodesError::IdTwice(*id));
                }
                if earlier_address == address {
                    return Err(ClusterNodesError::AddressTwice(address.clone()));
                }
            }
        }
        Ok(Self(nodes))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (BrokerId, &ListenAddress)> {
        self.0.iter().map(|(id, address)| (*id, address))
    }

    pub fn ids(&self) -> impl Iterator<Item = BrokerId> {
        self.iter().map(|(id, _)| id)
    }

    pub fn address(&self, broker: BrokerId) -> Option<&ListenAddress> {
        let listed = self.iter().find(|(id, _)| *id == broker);
        listed.map(|(_, address)| address)
    }

    /// The host at which to reach a node that advertises `advertised`. A broker that was started
    /// alone may advertise a wildcard; the nodes that join it have it in their lists.
    #[doc(hidden)]
    pub fn reachable_host<'a>(&'a self, broker: BrokerId, advertised: &'a str) -> &'a str {
        let listed = self
            .address(broker)
            .filter(|_| host::is_wildcard(advertised));
        listed.map_or(advertised, ListenAddress::host)
    }

    /// As `reachable_host`, with the port.
    #[doc(hidden)]
    pub fn reachable(&self, broker: BrokerId, advertised: &ListenAddress) -> ListenAddress {
        let listed = self
            .address(broker)
            .filter(|_| advertised.is_every_address());
        listed.unwrap_or(advertised).clone()
    }
}

impl FromStr for ClusterNodes {
    type Err = ClusterNodesError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let node = |item: &str| {
            let (id, address) = item.split_once('@')?;
            let id = BrokerId::from_sentinel(id.trim().parse().ok()?)?;
            Some((id, ListenAddress::from_text(address)?))
        };
        let items = text.split(',').map(str::trim);
        let nodes = items
            .filter(|item| !item.is_empty())
            .map(|item| node(item).ok_or_else(|| ClusterNodesError::Form(item.to_owned())));
        Self::new(nodes.collect::<Result<Vec<_>, _>>()?)
    }
}

impl fmt::Display for ClusterNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (id, address)) in self.iter().enumerate() {
            let separator = if place == 0 { "" } else { "," };
            write!(f, "{separator}{id}@{address}")?;
        }
        Ok(())
    }
}

impl From<ClusterNodes> for String {
    fn from(nodes: ClusterNodes) -> Self {
        nodes.to_string()
    }
}

impl TryFrom<String> for ClusterNodes {
    type Error = ClusterNodesError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl ConfigValue for ClusterNodes {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        text.parse().ok()
    }

    fn text(&self, _: &Allowed) -> String {
        self.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let nodes = text.parse::<ClusterNodes>();
        nodes.map(String::from).map_err(|error| error.to_string())
    }

    #[test]
    fn the_same_nodes_in_any_order_and_spacing_are_one_list() {
        let one_way = Ok("1@a:9190,2@[::1]:9290".to_owned());
        assert_eq!(read(" 2@[::1]:9290 , 1 @ a:9190,"), one_way);
        assert_eq!(read(""), Ok(String::new()));
    }

    #[test]
    fn a_list_that_cannot_work_is_rejected() {
        for (text, why) in [
            ("a:9190", "`a:9190` is not of the form ID@HOST:PORT"),
            ("1@a", "`1@a` is not of the form ID@HOST:PORT"),
            ("-1@a:1", "`-1@a:1` is not of the form ID@HOST:PORT"),
            ("1@a:1,1@b:1", "id 1 is listed twice"),
            ("1@a:1,2@a:1", "a:1 is listed twice"),
            ("1@a:0", "nobody can connect to a:0"),
            ("1@0.0.0.0:1", "nobody can connect to 0.0.0.0:1"),
        ] {
            let rejected = read(text).expect_err(text);
            assert!(rejected.starts_with(why), "{rejected}");
        }
    }
}
