//! Starts and stops a broker in this process.

use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_runtime::Progress;
use corelog_server::broker as server;
pub use corelog_server::broker::{Addresses, ResourceError, ShardError, StartError, StopError};
#[doc(hidden)]
pub use corelog_server::broker::{metadata_thread, node, resources, shard_thread, sockets};

use crate::BUILT_VERSION;

/// A running broker. Dropping it shuts it down cleanly.
///
/// `start` and `stop` block the calling thread; in async code, call them where blocking is allowed.
#[must_use = "a dropped broker stops"]
pub struct Broker(Option<server::Broker>);

// Each commit recompiles this crate. `#[inline]` leaves the code to the programs that embed a broker.
impl Broker {
    /// Starts a broker and returns once it serves clients. In a cluster this waits indefinitely for
    /// the other nodes, so start each on its own thread.
    #[inline]
    pub fn start(config: BrokerConfig) -> Result<Self, StartError> {
        Ok(Self(Some(server::Broker::start(config, BUILT_VERSION)?)))
    }

    /// Like [`Broker::start`], but polls `should_cancel` while waiting for other nodes. If that
    /// returns true, shuts down what has started and returns `None`.
    pub fn start_unless(
        config: BrokerConfig,
        should_cancel: impl Fn() -> bool,
    ) -> Result<Option<Self>, StartError> {
        Self::start_reporting(config, should_cancel, |_, _| {})
    }

    #[doc(hidden)]
    pub fn start_reporting(
        config: BrokerConfig,
        should_cancel: impl Fn() -> bool,
        report: impl Fn(&Progress, Duration),
    ) -> Result<Option<Self>, StartError> {
        let started =
            server::Broker::start_reporting(config, BUILT_VERSION, &should_cancel, &report)?;
        Ok(started.map(|broker| Self(Some(broker))))
    }

    /// Returns the effective settings on this machine: defaults may be lowered to fit its memory.
    /// Returns `config` unchanged if the machine's resources do not suffice.
    #[inline]
    pub fn settings_in_force(config: BrokerConfig) -> BrokerConfig {
        server::Broker::settings_in_force(config)
    }

    #[inline]
    pub fn addresses(&self) -> Addresses {
        let broker = self.0.as_ref().expect("it runs until it is dropped");
        broker.addresses()
    }

    /// Resolves, with the reason, when this cluster node cannot write because files have
    /// disappeared from its data directory. Restart it to copy the missing data from the other
    /// nodes.
    ///
    /// Never resolves if `meta.properties` is gone too: the disk may be unmounted, and a restart
    /// would fill the file system under the mount point. Only the first call's future resolves.
    #[inline]
    pub fn restart_needed(&mut self) -> impl Future<Output = String> + Send + use<> {
        let broker = self.0.as_mut().expect("it runs until it is dropped");
        broker.restart_needed()
    }

    /// Shuts down cleanly. The broker has stopped even if this returns an error.
    #[inline]
    pub fn stop(mut self) -> Result<(), StopError> {
        self.0.take().map_or(Ok(()), server::Broker::stop)
    }
}

/// Shuts the broker down, and logs any error.
impl Drop for Broker {
    #[inline]
    fn drop(&mut self) {
        self.0 = None;
    }
}
