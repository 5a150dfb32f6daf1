//! Asks the nodes at `controller.quorum.bootstrap.servers` for their ids. Together they then stand
//! in for `cluster.nodes`.

use std::rc::Rc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ClusterNodes, ListenAddress};
use corelog_peer::Peers;
use corelog_runtime::sleep;
use futures_util::future::join_all;

use super::{Node, identify};
use crate::bootstrap::BootstrapStep;

/// The delay between attempts to reach the controllers that were down during startup.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(500);

impl Node {
    /// Adds the controllers that respond to the listed nodes. Returns why one is still missing.
    pub(super) async fn discover(&self, probe_client: &Peers) -> Option<String> {
        let failures = self.undiscovered().into_iter().map(async |server| {
            let why = self.add_to_listed(probe_client, server).await.err()?;
            Some(format!(
                "waiting for the controller at {server} ({why}): a new cluster forms when all of \
                 `controller.quorum.bootstrap.servers` are there"
            ))
        });
        join_all(failures).await.into_iter().flatten().next()
    }

    pub(super) fn undiscovered(&self) -> Vec<&ListenAddress> {
        let known = self.listed.borrow();
        let servers = self.local_node.config.controllers_to_discover().iter();
        servers
            .filter(|server| known.iter().all(|(_, it)| it != *server))
            .collect()
    }

    /// Dedicated controllers do not register, so nothing else tells their addresses.
    pub(super) async fn discover_the_rest(self: Rc<Self>, probe_client: Rc<Peers>) {
        while self.discover(&probe_client).await.is_some() {
            sleep(DISCOVERY_INTERVAL).await;
        }
    }

    async fn add_to_listed(
        &self,
        probe_client: &Peers,
        server: &ListenAddress,
    ) -> Result<(), String> {
        let there = identify(probe_client, server).await;
        let id = there.map_err(|error| error.to_string())?.broker;
        let mut listed = self.listed.borrow_mut();
        let known = listed.iter().map(|(id, address)| (id, address.clone()));
        let longer = ClusterNodes::new(known.chain([(id, server.clone())]));
        *listed = longer.map_err(|error| error.to_string())?;
        if self.peers.address(id).is_none() {
            self.peers.learn(id, server.clone());
        }
        Ok(())
    }
}

/// Replaces `step`, which was decided from the `listed` nodes alone, if those are not enough for
/// it. `missing` is the result of [`Node::discover`].
pub(super) fn unless_incomplete(
    step: BootstrapStep,
    config: &BrokerConfig,
    listed: &ClusterNodes,
    missing: Option<String>,
) -> BootstrapStep {
    if config.controllers_to_discover().is_empty() {
        return step;
    }
    let is_listed = listed.address(config.broker_id).is_some();
    // Unlisted voters could keep a cluster alive while the listed ones, wiped, form a second.
    let may_join = is_listed || !config.is_controller();
    let message = match (&step, missing) {
        (BootstrapStep::Join { .. }, _) if may_join => return step,
        (_, Some(missing)) => return BootstrapStep::Wait(missing),
        _ if !may_join => {
            "the other nodes would not find this controller: add it to \
             `controller.quorum.bootstrap.servers` on every node"
        }
        // Several controllers behind one name would each form a cluster.
        (BootstrapStep::Bootstrap, None)
            if listed.len() == 1 && !config.is_sole_bootstrap_server() =>
        {
            "`controller.quorum.bootstrap.servers` leads to this node, by an address that it does \
             not advertise: list each controller as its `advertised.listeners` does"
        }
        _ => return step,
    };
    BootstrapStep::Wait(message.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_config::ProcessRoles;
    use corelog_protocol::BrokerId;

    use super::*;

    /// Whether node 1 takes the step.
    fn proceeds(
        step: BootstrapStep,
        roles: ProcessRoles,
        listed: &str,
        missing: Option<&str>,
    ) -> bool {
        let config = BrokerConfig {
            process_roles: roles,
            controller_quorum_bootstrap_servers: vec![ListenAddress::new("a", 1)],
            ..BrokerConfig::default()
        };
        let (listed, missing) = (listed.parse().unwrap(), missing.map(str::to_owned));
        let step = unless_incomplete(step, &config, &listed, missing);
        !matches!(step, BootstrapStep::Wait(_))
    }

    #[test]
    fn only_a_listed_node_that_has_found_all_others_forms_a_cluster() {
        let forms = |listed, missing| {
            proceeds(
                BootstrapStep::Bootstrap,
                ProcessRoles::Both,
                listed,
                missing,
            )
        };
        assert!(forms("1@a:1,2@b:1", None));
        assert!(!forms("1@a:1,2@b:1", Some("c:1")));
        assert!(!forms("2@a:1,3@b:1", None));
        assert!(!forms("1@a:1", None));
    }

    #[test]
    fn one_controller_is_enough_to_join_except_for_an_unlisted_controller() {
        let join = || BootstrapStep::Join {
            cluster_id: "x".to_owned(),
            controller: (BrokerId::new(2), ListenAddress::new("a", 1)),
        };
        assert!(proceeds(join(), ProcessRoles::Broker, "2@a:1", Some("c:1")));
        assert!(proceeds(
            join(),
            ProcessRoles::Controller,
            "2@a:1,1@b:1",
            Some("c:1")
        ));
        assert!(!proceeds(join(), ProcessRoles::Both, "2@a:1", None));
    }
}
