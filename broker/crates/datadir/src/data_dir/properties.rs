//! `meta.properties`: Kafka's file (`org.apache.kafka.metadata.properties`), with our format
//! version.

use std::path::Path;

use corelog_config::{BrokerConfig, is_cluster_id};
use corelog_metadata::DirectoryId;
use corelog_metadata::properties::{ADOPTED, CLUSTER_ID, FORMAT_VERSION, value, value_in};
use corelog_protocol::{BrokerId, TopicId};

use super::DataDirError;

/// The version of Kafka's file.
const KAFKA_VERSION: &str = "1";

const FORMAT: &str = "corelog.format.version";
/// Absent if an earlier release created the directory. Those releases ignore the key.
const DEFAULT_CORES: &str = "corelog.default.cores";
const PHYSICAL: &str = "physical";

/// Why the file cannot be used.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum PropertiesError {
    NewerFormat {
        found: u32,
    },
    /// Describes the corruption.
    Damaged(String),
}

pub(super) fn is_written_by_kafka(text: &str) -> bool {
    text.contains("cluster.id=") && !text.to_lowercase().contains("corelog")
}

pub(super) fn defaults_to_physical_cores(text: &str) -> bool {
    value(text, DEFAULT_CORES) == Some(PHYSICAL)
}

/// The file with this build's format version. One digit differs, so it can be written in place.
pub(super) fn with_newest_format(text: &str) -> String {
    let raise = |line: &str| match value_in(line, FORMAT) {
        Some(format) => line.replacen(format, &FORMAT_VERSION.to_string(), 1),
        None => line.to_owned(),
    };
    text.split_inclusive('\n').map(raise).collect()
}

/// A data directory's identity. Its ids never change once it has metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Properties {
    pub(super) format: u32,
    /// Empty until a node with `cluster.nodes` has bootstrapped or joined a cluster.
    pub(crate) cluster_id: String,
    pub(super) was_adopted: bool,
    pub(crate) node_id: BrokerId,
    pub(super) directory_id: String,
    pub(super) defaults_to_physical_cores: bool,
}

impl Properties {
    /// Generates the ids of a new data directory.
    pub(super) fn draw(config: &BrokerConfig) -> Self {
        // Kafka formats cluster and directory ids like topic ids.
        let random_id = || TopicId::random().to_string();
        Self {
            format: FORMAT_VERSION,
            cluster_id: match config.lists_nodes() {
                false => config.cluster_id.clone().unwrap_or_else(random_id),
                true => String::new(),
            },
            was_adopted: false,
            node_id: config.broker_id,
            directory_id: random_id(),
            defaults_to_physical_cores: true,
        }
    }

    /// A hand-written id that is not in Kafka's format counts as unknown.
    pub(crate) fn directory(&self) -> DirectoryId {
        let id = self.directory_id.parse::<TopicId>();
        id.map_or(DirectoryId::UNKNOWN, |id| {
            DirectoryId::from_bytes(*id.as_bytes())
        })
    }

    pub(super) fn to_text(&self) -> String {
        let cluster = match self.cluster_id.as_str() {
            "" => String::new(),
            id => format!("{CLUSTER_ID}={id}\n"),
        };
        let cores = match self.defaults_to_physical_cores {
            true => format!("{DEFAULT_CORES}={PHYSICAL}\n"),
            false => String::new(),
        };
        format!(
            "# Written by Corelog at the first start in this folder. Do not edit.\n\
             version={KAFKA_VERSION}\n\
             {cluster}\
             node.id={}\n\
             directory.id={}\n\
             {FORMAT}={}\n\
             {cores}",
            self.node_id, self.directory_id, self.format
        )
    }

    /// Parses the output of [`Properties::to_text`], ignoring unknown keys.
    pub(super) fn parse(text: &str) -> Result<Self, PropertiesError> {
        let cluster_id = value(text, CLUSTER_ID);
        let was_adopted = value(text, ADOPTED).is_some();
        let value = |name: &str| {
            value(text, name)
                .ok_or_else(|| PropertiesError::Damaged(format!("`{name}` is missing")))
        };
        let invalid = |name: &str, value: &str| {
            PropertiesError::Damaged(format!("`{name}` cannot be `{value}`"))
        };
        // Check the format first, because a newer one may redefine the other keys.
        let spelt = value(FORMAT)?;
        let format = match spelt.parse() {
            Ok(format @ 1..=FORMAT_VERSION) => format,
            Ok(found) if found > FORMAT_VERSION => {
                return Err(PropertiesError::NewerFormat { found });
            }
            _ => return Err(invalid(FORMAT, spelt)),
        };
        let node = value("node.id")?;
        let node_id: i32 = node.parse().map_err(|_| invalid("node.id", node))?;
        let cluster_id = match cluster_id {
            Some(id) if !is_cluster_id(id) => return Err(invalid(CLUSTER_ID, id)),
            None if format > 1 => "",
            _ => value(CLUSTER_ID)?,
        };
        let version = value("version")?;
        if version != KAFKA_VERSION {
            return Err(invalid("version", version));
        }
        Ok(Self {
            format,
            cluster_id: cluster_id.to_owned(),
            was_adopted,
            node_id: BrokerId::try_from(node_id).map_err(|_| invalid("node.id", node))?,
            directory_id: value("directory.id")?.to_owned(),
            defaults_to_physical_cores: defaults_to_physical_cores(text),
        })
    }

    /// Rejects a data directory of another broker or cluster.
    pub(super) fn check(&self, dir: &Path, config: &BrokerConfig) -> Result<(), DataDirError> {
        let path = || dir.display().to_string();
        if self.node_id != config.broker_id {
            return Err(DataDirError::OtherBroker {
                path: path(),
                found: self.node_id,
                configured: config.broker_id,
            });
        }
        match &config.cluster_id {
            Some(_) if self.cluster_id.is_empty() => Ok(()),
            Some(configured) if *configured != self.cluster_id => Err(DataDirError::OtherCluster {
                path: path(),
                found: self.cluster_id.clone(),
                configured: configured.clone(),
            }),
            _ => Ok(()),
        }
    }
}
