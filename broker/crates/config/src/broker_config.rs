//! The table of a broker's settings: each one's name, type, default, range and explanation.
//!
//! One `config_table!` makes the public struct, its parser and the rows of `docs/configuration.md`.
//! A struct's fields cannot be declared in several places, so each submodule has a macro that passes
//! its rows on. The names in the rows are resolved here.

mod connections;
mod controller;
mod coordinators;
mod node;
mod retention;
mod security;
mod share_groups;
mod storage;

use std::path::PathBuf;
use std::time::Duration;

use corelog_protocol::BrokerId;

use super::listener_overrides::ListenerOverrides;
use super::released::TopicConfig;
use super::table::config_table;
use super::topic_config::Added;
use super::{
    Allowed, Assignors, ByteSize, Chosen, ClientAuth, ClusterNodes, ConnectionOverrides, Cores,
    Endpoints, ImportSecurity, IoEngineChoice, JaasFile, ListenAddress, ProcessRoles,
    SaslMechanisms, Secret, SecurityProtocol, SecurityProtocols,
};

/// Kafka's group timeouts are 32-bit.
const LONGEST_GROUP_MILLIS: u64 = i32::MAX as u64;

/// With `kafka.shard.listeners`, a node id is the broker id times this, plus the node's index.
pub const KAFKA_NODES_PER_BROKER: i32 = 1024;

/// Lets each of the listed modules append its rows, and then declares the table.
macro_rules! broker_table {
    ([$next:ident $($later:ident)*] $($rows:tt)*) => {
        $next::append_rows! { [$($later)*] $($rows)* }
    };
    ([] $($rows:tt)*) => {
        config_table! {
            /// A broker's static configuration, with Kafka's names where Kafka has the setting.
            ///
            /// `topic_defaults` holds the broker-level defaults of topic settings, such as
            /// `log.segment.bytes` for `segment.bytes`.
            #[derive(PartialEq, Debug)]
            pub struct BrokerConfig {
                $($rows)*

                /// The metadata log is replaced by a snapshot when it has grown by this much.
                "metadata.log.max.record.bytes.between.snapshots" =>
                    metadata_snapshot_interval_bytes: ByteSize = ByteSize::mib(20),
                    Allowed::bytes(ByteSize::kib(16), ByteSize::gib(1));

                /// How long a shutdown waits for requests in flight before closing connections.
                "shutdown.drain.ms" =>
                    shutdown_drain: Duration = Duration::from_secs(5),
                    Allowed::millis(0, 600_000);
            }
            also {
                /// What a topic gets for every setting that it does not set itself.
                topic_defaults: TopicConfig = TopicConfig::default();
                /// The rest of [`BrokerConfig::all_topic_defaults`].
                #[doc(hidden)]
                added_topic_defaults: Added = Added::default();
                /// What a listener with an empty host advertises. Startup looks it up.
                #[doc(hidden)]
                machine_name: String = String::new();
                /// The settings that begin with `listener.name.`, by their names in lower case.
                #[doc(hidden)]
                listener_overrides: ListenerOverrides = ListenerOverrides::default();
                /// What `sasl.jaas.file` held at startup.
                #[doc(hidden)]
                jaas_file: Option<JaasFile> = None;
                /// Names and passwords from an image's variables, created like those of `users.initial.file`.
                #[doc(hidden)]
                initial_users: Vec<(String, Secret)> = Vec::new();
                /// If set, `http.listen` shows the names of topics and groups only on loopback and
                /// on the hosts of these listeners.
                #[doc(hidden)]
                http_names_only_beside: Option<Vec<ListenAddress>> = None;
                /// Which settings were set explicitly.
                chosen: Chosen = Chosen::default();
            }
        }
    };
}

broker_table! { [node security controller storage connections retention coordinators share_groups] }

impl BrokerConfig {
    /// The port advertised to native clients, given the bound port.
    pub fn advertised_port(&self, listening: u16) -> u16 {
        match self.advertised_port {
            0 => listening,
            port => port,
        }
    }

    /// The host advertised to Kafka clients.
    pub fn kafka_advertised_host(&self) -> &str {
        let listening = self.kafka_listen.as_ref().map(|it| self.host_for(it));
        self.kafka_advertised_host
            .as_deref()
            .or(self.advertised_host.as_deref())
            .or(listening)
            .unwrap_or_default()
    }

    /// The host advertised to native clients.
    pub fn advertised_host(&self) -> &str {
        self.advertised_host
            .as_deref()
            .unwrap_or_else(|| self.default_advertised_host())
    }
}
