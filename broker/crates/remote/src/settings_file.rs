//! `cluster/current.settings`: a cluster's ACLs, quotas and dynamic settings, and on request its users.
//!
//! They may take megabytes and seldom change, so they are no part of the snapshots. The file has no
//! history, so that credentials leave the store with their user.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelog_protocol::sasl::{ScramCredential, ScramMechanism};
use corelog_protocol::security::{Acl, AclMode, QuotaEntity, QuotaKey, QuotaValue};
use serde::{Deserialize, Serialize};

use crate::{ClusterPrefix, FileError, checked_json};

type Settings = BTreeMap<String, String>;
type Credentials = BTreeMap<ScramMechanism, ScramCredential>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingsFile {
    pub cluster_id: String,
    /// The controller's `remote.backup.topics`, by which a restore notices a missing backup.
    pub backup_topics: String,
    /// The dynamic settings of all brokers.
    pub cluster: Settings,
    pub brokers: BTreeMap<i32, Settings>,
    pub groups: BTreeMap<String, Settings>,
    pub client_metrics: BTreeMap<String, Settings>,
    pub acl_mode: Option<AclMode>,
    pub acls: Vec<Acl>,
    pub quotas: Vec<(QuotaEntity, QuotaKey, QuotaValue)>,
    /// It also counts the users that are not backed up.
    pub user_count: usize,
    pub users: BTreeMap<String, Credentials>,
}

impl SettingsFile {
    /// The limit for a download.
    pub const BYTES_MAX: u64 = 256 * 1024 * 1024;

    pub fn key_in(cluster: &ClusterPrefix) -> String {
        format!("{}/current.settings", cluster.snapshots())
    }

    pub fn key(&self) -> String {
        Self::key_in(&ClusterPrefix::new(&self.cluster_id))
    }

    pub fn encode(&self) -> Bytes {
        checked_json::encode(self)
    }

    /// Reads the file that was found at `key`.
    pub fn parse(bytes: &[u8], key: &str) -> Result<Self, FileError> {
        checked_json::parse_at(bytes, key, Self::key)
    }
}
