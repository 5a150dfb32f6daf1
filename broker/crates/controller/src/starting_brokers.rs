//! Holds back new topics while brokers that they need are in their first startup.
//!
//! The default replication factor is capped at the number of registered brokers, and a topic keeps
//! it. An internal topic grows later, but until then it would commit on too few replicas.

use std::pin::pin;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::NewTopic;
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_runtime::timeout;
use futures_util::future::select;

use super::decide::ControllerConfig;
use super::handle::Controller;

/// How long a request waits before it fails with a retriable error.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that has not registered within this time is no longer awaited. Its session cannot tell:
/// a broker sends no heartbeats while it allocates its journals.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(300);

impl Controller {
    /// Waits until enough brokers are registered for `topics`, or no more are about to register.
    pub(super) async fn wait_for_starting_brokers(
        &self,
        topics: &[NewTopic],
    ) -> Result<(), ControllerError> {
        let wanted = self.brokers_wanted(topics);
        let awaited = || {
            let image = self.image();
            let is_short = image.supports_replication() && image.brokers.len() < wanted;
            self.starting_broker().filter(|_| is_short)
        };
        let registered = async {
            let mut watch = self.quorum.watch();
            while self.check_active().is_ok() && awaited().is_some() {
                select(self.sessions_changed.notified(), pin!(watch.changed())).await;
            }
        };
        let _ = timeout(REGISTRATION_TIMEOUT, registered).await;
        let Some(broker) = awaited() else {
            self.warn_if_short(wanted);
            return Ok(());
        };
        self.check_active()?;
        let message = format!(
            "node {broker} is still starting, and a new topic needs it for its {wanted} replicas: try again when \
             it is ready, or ask for replication factor {}",
            self.image().brokers.len()
        );
        // Kafka's admin client retries a CreateTopics that fails with this code.
        Err(ControllerError::refused(ErrorCode::NotController, message))
    }

    fn warn_if_short(&self, wanted: usize) {
        let brokers = self.image().brokers.len();
        if brokers < wanted.min(self.quorum.members().nodes.len()) {
            tracing::warn!(
                "a new topic asks for {wanted} replicas, and only {brokers} of the cluster's nodes are registered as \
                 brokers: if it is made with fewer, add the rest with `corelog topic reassign --replication-factor`"
            );
        }
    }

    /// The highest replication factor among the topics that the controller has to place.
    fn brokers_wanted(&self, topics: &[NewTopic]) -> usize {
        let (image, config) = (
            self.image(),
            ControllerConfig::from(&*self.local_node.config),
        );
        let is_placed = |it: &&NewTopic| it.assignment.is_none() && image.topic(&it.name).is_none();
        let factor = |topic: &NewTopic| match topic.replication_factor {
            Some(factor) => usize::try_from(factor).unwrap_or(0),
            None => config.replication_factor(&topic.name),
        };
        topics
            .iter()
            .filter(is_placed)
            .map(factor)
            .max()
            .unwrap_or(0)
    }

    /// A quorum member that is about to register. Only its heartbeats tell it from a dedicated
    /// controller or a removed broker, so in a new cluster one that has sent none counts too.
    fn starting_broker(&self) -> Option<BrokerId> {
        let (image, members) = (self.image(), self.quorum.members());
        let is_starting = |broker: &BrokerId| {
            let seen_at = match self.sessions.borrow().last(*broker) {
                Some(it) => it.new_since,
                None => self.bootstrapped_at.get(),
            };
            !image.brokers.contains_key(broker)
                && seen_at.is_some_and(|at| at.elapsed() < STARTUP_TIMEOUT)
        };
        members.nodes.values().map(|it| it.broker).find(is_starting)
    }
}
