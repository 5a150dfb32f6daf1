//! Broker, topic and group configuration, each as a declarative table.
//!
//! A row holds a setting's name, default, allowed values and explanation. Parsing, validation,
//! `DescribeConfigs` and `broker/docs/configuration.md` all derive from it. An error names the
//! setting and its range.

// In this crate because the public `Assignor::assign` must be defined in its type's crate.
mod allowed;
pub mod assignor;
mod assignors;
mod broker_config;
mod byte_size;
mod changeable;
mod chosen;
mod cluster;
mod cluster_nodes;
mod connection_overrides;
mod contradiction;
mod cores;
mod description;
#[cfg(test)]
mod document;
mod endpoints;
#[doc(hidden)]
pub mod host;
mod import_security;
mod internal_topics;
mod io_engine;
mod kafka;
mod layers;
mod listen_address;
mod listener_overrides;
mod listeners;
mod memory_account;
mod printing;
mod process_roles;
mod quorum;
pub mod released;
mod remote_store;
mod secret;
mod security;
mod share_group;
mod suggestion;
mod table;
mod tiering;
mod topic_config;
mod validation;
mod value;

#[cfg(test)]
mod tests;

use corelog_protocol::properties;

pub use allowed::Allowed;
pub use assignors::{Assignor, Assignors};
pub use broker_config::{BrokerConfig, KAFKA_NODES_PER_BROKER};
pub use byte_size::ByteSize;
pub use changeable::{
    AUTO_BALANCE, CLEANER_BACKOFF, ClientMetricsConfig, FOLLOWER_THROTTLE, GroupConfig,
    LEADER_REBALANCE, LEADER_REBALANCE_INTERVAL, LEADER_THROTTLE, OUTLIER_DETECTION,
    OUTLIER_LATENCY_MIN, PAUSED_UNTIL, SettingError, Settings, is_automation_setting,
    is_balance_setting, is_throttle,
};
pub use chosen::Chosen;
pub use cluster_nodes::{ClusterNodes, ClusterNodesError};
pub use connection_overrides::ConnectionOverrides;
pub use contradiction::Contradiction;
pub use cores::{Cores, CoresError};
pub use description::{ConfigDescription, ValueSource, ValueType};
pub use endpoints::Endpoints;
pub use import_security::ImportSecurity;
pub use internal_topics::{METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
pub use io_engine::IoEngineChoice;
pub use layers::{ConfigError, ConfigLayers, Origin};
pub use listen_address::ListenAddress;
#[doc(hidden)]
pub use listener_overrides::ListenerOverrides;
#[doc(hidden)]
pub use listeners::{Listener, PLAINTEXT};
pub use memory_account::{JOURNAL_BUFFER_BYTES, MemoryAccount, MemoryShortage};
pub use process_roles::ProcessRoles;
pub use secret::Secret;
pub use security::{
    ClientAuth, NodeLogin, NodeLogins, PortSecurity, SaslMechanisms, SecurityProtocol,
    SecurityProtocols, TlsFile, TlsListener, TlsSettings, TlsSource,
};
#[doc(hidden)]
pub use security::{JaasFile, LoginModules};
pub use share_group::{ShareGroupConfig, ShareGroupRules, ShareOffsetReset};
pub use table::{InvalidValue, Key};
pub use tiering::{REMOTE_STORAGE, Threshold, Tiering};
pub use topic_config::{
    CleanupPolicy, CompressionType, MIN_IN_SYNC, THROTTLED_REPLICAS, TopicConfig, TopicConfigError,
};
pub use validation::is_cluster_id;
