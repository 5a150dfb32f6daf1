//! Derives a node's roles and advertised addresses, and validates its cluster settings locally.

use super::{BrokerConfig, ListenAddress, ProcessRoles, host};

impl BrokerConfig {
    /// Whether this node holds partitions and serves clients.
    pub fn is_broker(&self) -> bool {
        self.process_roles != ProcessRoles::Controller
    }

    /// Whether this node may vote on the metadata.
    pub fn is_controller(&self) -> bool {
        self.process_roles != ProcessRoles::Broker
    }

    /// The address advertised to other nodes. `listening` is the bound port of `peer.listen` or,
    /// without that, of the controller listener or `listen`.
    pub fn peer_address(&self, listening: u16) -> ListenAddress {
        let listed = self.cluster_nodes.address(self.broker_id);
        match (&self.peer_advertised, &self.peer_listen, listed) {
            (Some(advertised), ..) | (None, None, Some(advertised)) => advertised.clone(),
            (None, Some(own), _) if !own.is_every_address() => {
                ListenAddress::new(own.host(), listening)
            }
            (None, Some(_), Some(listed)) => ListenAddress::new(listed.host(), listening),
            (None, Some(_), None) => ListenAddress::new(self.advertised_host(), listening),
            (None, None, None) => match self.controller_listener() {
                Some(listener) => listener.advertised(listening),
                None => ListenAddress::new(self.advertised_host(), self.advertised_port(listening)),
            },
        }
    }

    /// The default advertised host of a listener.
    pub(super) fn host_for<'a>(&'a self, listen: &'a ListenAddress) -> &'a str {
        match self.cluster_nodes.address(self.broker_id) {
            Some(listed) if listen.is_every_address() => listed.host(),
            _ => listen.host(),
        }
    }

    /// Whether another node is listed that may be on another machine.
    pub(super) fn has_remote_nodes(&self) -> bool {
        let mut nodes = self.cluster_nodes.iter();
        nodes.any(|(id, address)| id != self.broker_id && !address.is_loopback())
            || self
                .controllers_to_discover()
                .iter()
                .any(|it| !it.is_loopback())
    }

    /// Validates the cluster settings. The error includes the remedy.
    pub(super) fn check_cluster(&self) -> Result<(), String> {
        let heartbeat = self.broker_heartbeat_interval.as_millis();
        let session = self.broker_session_timeout.as_millis();
        if heartbeat * 2 > session {
            return Err(format!(
                "broker.heartbeat.interval.ms ({heartbeat}) must not be above half of \
                 broker.session.timeout.ms ({session}): one late heartbeat would fence the broker"
            ));
        }
        if let Some(advertised) = &self.peer_advertised
            && !advertised.is_destination()
        {
            return Err(format!(
                "`peer.advertised` cannot be `{advertised}`: name the host and the port at which other \
                 nodes reach this one"
            ));
        }
        if self.listed_controllers() > 0 {
            self.check_quorum()?;
            return self.check_loopback();
        }
        if self.cluster_nodes.is_empty() {
            return match self.process_roles {
                ProcessRoles::Both => Ok(()),
                ProcessRoles::Broker | ProcessRoles::Controller => Err(
                    "a node without `cluster.nodes` is a cluster of its own, and needs both of \
                     `process.roles`: list the nodes of its cluster, or leave `process.roles` out"
                        .to_owned(),
                ),
            };
        }
        if self.cluster_nodes.address(self.broker_id).is_none() {
            return Err(format!(
                "`cluster.nodes` lists {}, and `broker.id` is {}: add it to the list on every \
                 node, or start this one with the `--broker-id` that it has there",
                in_words(self.cluster_nodes.ids()),
                self.broker_id
            ));
        }
        self.check_loopback()
    }

    /// Rejects advertising loopback to nodes on other machines. An explicit host for clients is
    /// allowed, since containers on one machine need that.
    fn check_loopback(&self) -> Result<(), String> {
        if !self.has_remote_nodes() {
            return Ok(());
        }
        let advertised = |host: &str, remedy: &str| match host::is_loopback(host) {
            true => Err(format!(
                "this broker tells others to reach it at {host}, which is themselves: {remedy}"
            )),
            false => Ok(()),
        };
        let remedy = match (&self.peer_advertised, &self.peer_listen) {
            (Some(_), _) => "set `peer.advertised` to an address that they reach",
            (None, Some(own)) if own.is_loopback() => {
                "set `peer.listen` to an address that they reach"
            }
            (None, _) => "list it in `cluster.nodes` under an address that they reach",
        };
        advertised(self.peer_address(0).host(), remedy)?;
        if self.advertised_host.is_some() || !self.is_broker() {
            return Ok(());
        }
        advertised(
            self.advertised_host(),
            "set `listen` to an address that they reach, such as 0.0.0.0:9190, or set \
             `advertised.host`",
        )?;
        let all_have_names = self
            .listeners_for_kafka()
            .iter()
            .all(|it| it.name.is_some());
        if all_have_names || self.kafka_advertised_host.is_some() {
            return Ok(());
        }
        advertised(
            self.kafka_advertised_host(),
            "set `kafka.listen` to an address that Kafka's clients reach, such as 0.0.0.0:9092, \
             or to nothing, or set `kafka.advertised.host`",
        )
    }
}

/// `1, 2 and 3`
fn in_words(items: impl Iterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.map(|item| item.to_string()).collect();
    match items.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::ConfigLayers;
    use super::*;

    const FAR: &str = "cluster.nodes=1@a.example:9190, 2@b.example:9190, 3@c.example:9190";
    const OPEN: [&str; 3] = [FAR, "listen=0.0.0.0:9190", "kafka.listen=0.0.0.0:9092"];

    fn configured(settings: &[&str]) -> Result<BrokerConfig, String> {
        let mut layers = ConfigLayers::new();
        for setting in settings {
            let (key, value) = setting.split_once('=').unwrap();
            layers.flag(key, value).map_err(|it| it.to_string())?;
        }
        layers.build().map_err(|it| it.to_string())
    }

    #[test]
    fn one_file_tells_every_node_what_to_advertise() {
        let config = configured(&[&OPEN[..], &["broker.id=2"]].concat()).unwrap();
        assert_eq!(config.advertised_host(), "b.example");
        assert_eq!(config.kafka_advertised_host(), "b.example");
        assert_eq!(config.peer_address(9190).to_string(), "b.example:9190");
        assert!(config.is_broker() && config.is_controller());
    }

    #[test]
    fn other_nodes_are_told_the_most_particular_address() {
        let advertised =
            |settings: &[&str]| configured(settings).unwrap().peer_address(7).to_string();
        assert_eq!(advertised(&[]), "127.0.0.1:7");
        assert_eq!(
            advertised(&["advertised.host=a", "advertised.port=8"]),
            "a:8"
        );
        assert_eq!(advertised(&["advertised.host=a", "peer.listen=b:0"]), "b:7");
        assert_eq!(
            advertised(&["advertised.host=a", "peer.listen=[::]:0"]),
            "a:7"
        );
        assert_eq!(
            advertised(&["cluster.nodes=1@c:9", "peer.listen=b:0"]),
            "b:7"
        );
        assert_eq!(
            advertised(&["cluster.nodes=1@c:9", "peer.listen=[::]:0"]),
            "c:7"
        );
        assert_eq!(advertised(&["cluster.nodes=1@c:9"]), "c:9");
        assert_eq!(
            advertised(&["cluster.nodes=1@c:9", "peer.advertised=d:5"]),
            "d:5"
        );
    }

    #[test]
    fn an_error_names_its_remedy() {
        let cases: [(&[&str], &str); 9] = [
            (
                &[FAR, "broker.id=4"],
                "`cluster.nodes` lists 1, 2 and 3, and `broker.id` is 4: add it to the list on every node",
            ),
            (&[FAR], "at 127.0.0.1, which is themselves: set `listen`"),
            (&OPEN[..2], "which is themselves: set `kafka.listen`"),
            (
                &["cluster.nodes=1@localhost:1,2@b:1"],
                "at localhost, which is themselves: list it in `cluster.nodes`",
            ),
            (&[FAR, "peer.advertised=[::1]:1"], "set `peer.advertised`"),
            (&["peer.advertised=0.0.0.0:1"], "name the host and the port"),
            (&["process.roles=controller"], "list the nodes"),
            (&["process.roles=voter"], "`broker`, `controller`"),
            (&["broker.session.timeout.ms=499"], "one late heartbeat"),
        ];
        for (settings, words) in cases {
            let rejected = configured(settings).unwrap_err();
            assert!(rejected.contains(words), "{rejected}");
        }
    }

    #[test]
    fn loopback_is_fine_on_one_machine_and_where_somebody_means_it() {
        configured(&["cluster.nodes=1@127.0.0.1:9190,2@localhost:9290"]).unwrap();
        configured(&[&OPEN[..], &["advertised.host=localhost"]].concat()).unwrap();
    }

    #[test]
    fn the_secret_is_shown_nowhere() {
        let config = configured(&["cluster.secret=swordfish"]).unwrap();
        let secret = config.cluster_secret.as_ref().unwrap();
        assert_eq!(secret.as_bytes(), b"swordfish");
        let shown = format!("{config:?} {:?} {}", config.describe(), config.to_toml());
        assert!(!shown.contains("swordfish"));
        let mut layers = ConfigLayers::new();
        layers.file("printed", &config.to_toml()).unwrap();
        let read_back = layers.build().unwrap().cluster_secret;
        assert_eq!(read_back, None, "what stands in its place is no secret");
        let unquoted = ConfigLayers::new().file("typed", "cluster.secret = swordfish");
        assert!(!unquoted.unwrap_err().to_string().contains("swordfish"));
    }
}
