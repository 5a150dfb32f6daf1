//! An ACL and its parts (KIP-11, KIP-290).

use std::fmt;
use std::str::FromStr;

use crate::modes::{UnknownName, named_enum};

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// As a literal resource name, every resource of a type. As a host, every address.
pub const WILDCARD: &str = "*";

/// Allows or denies one operation on some resources to a principal.
///
/// ```
/// use corelog_protocol::security::{Acl, Operation, ResourceType};
///
/// let acl = Acl::allow("User:alice", Operation::Read, ResourceType::Topic, "web-").prefixed();
/// assert!(acl.covers("web-1"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Acl {
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// How `resource_name` is compared.
    pub pattern_type: PatternType,
    /// A name, a prefix, or [`WILDCARD`].
    pub resource_name: String,
    /// `User:alice`, or `User:*` for everybody, including anonymous clients.
    pub principal: String,
    /// The client's IP address, or [`WILDCARD`].
    pub host: String,
    /// What is allowed or denied.
    pub operation: Operation,
    /// One matching denial overrides all ACLs that allow.
    pub permission: Permission,
}

impl Acl {
    /// Allows `operation` on the resource `name`, from any address.
    pub fn allow(
        principal: &str,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Self {
        Self {
            resource_type,
            pattern_type: PatternType::Literal,
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation,
            permission: Permission::Allow,
        }
    }

    /// Denies `operation` on the resource `name`, from any address.
    pub fn deny(
        principal: &str,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> Self {
        Self {
            permission: Permission::Deny,
            ..Self::allow(principal, operation, resource_type, name)
        }
    }

    /// The ACLs that allow everything.
    pub fn administrator(principal: &str) -> Vec<Self> {
        let all = |resource_type, name| Self::allow(principal, Operation::All, resource_type, name);
        vec![
            all(ResourceType::Topic, WILDCARD),
            all(ResourceType::Group, WILDCARD),
            all(ResourceType::Cluster, CLUSTER_NAME),
            all(ResourceType::TransactionalId, WILDCARD),
        ]
    }

    /// Treats the resource name as a prefix.
    #[must_use]
    pub fn prefixed(mut self) -> Self {
        self.pattern_type = PatternType::Prefixed;
        self
    }

    /// Restricts the ACL to clients with this IP address.
    #[must_use]
    pub fn with_host(mut self, host: &str) -> Self {
        self.host = host.to_owned();
        self
    }

    /// Whether the ACL applies to the resource of its type with this name.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.resource_name == name || self.resource_name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.resource_name),
        }
    }
}

/// For example `allow User:alice read topic web- (prefix) from 10.0.0.1`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.permission, self.principal)?;
        write!(f, "{} {}", self.operation, self.resource_type)?;
        if self.resource_type != ResourceType::Cluster {
            write!(f, " {}", self.resource_name)?;
        }
        if self.pattern_type == PatternType::Prefixed {
            f.write_str(" (prefix)")?;
        }
        if self.host != WILDCARD {
            write!(f, " from {}", self.host)?;
        }
        Ok(())
    }
}

named_enum! {
    /// What an ACL protects.
    #[non_exhaustive]
    ResourceType(i8, "resource type", "topic, group, cluster or transactional-id") {
        /// A topic.
        Topic = 2, "topic";
        /// A consumer group.
        Group = 3, "group";
        /// The cluster, named [`CLUSTER_NAME`].
        Cluster = 4, "cluster";
        /// A transactional id.
        TransactionalId = 5, "transactional-id";
        /// Stored for Kafka's tools. No request needs it.
        DelegationToken = 6, "delegation-token";
        /// Stored for Kafka's tools. No request needs it.
        User = 7, "user";
    }
}

named_enum! {
    /// How an ACL names its resources.
    #[non_exhaustive]
    PatternType(i8, "pattern type", "literal or prefixed") {
        /// By the whole name, or all by [`WILDCARD`].
        Literal = 3, "literal";
        /// By the start of their names.
        Prefixed = 4, "prefixed";
    }
}

named_enum! {
    /// What a client does with a resource.
    #[non_exhaustive]
    Operation(
        i8,
        "operation",
        "all, read, write, create, delete, alter, describe, describe-configs, alter-configs or idempotent-write"
    ) {
        /// In an ACL: every operation.
        All = 2, "all";
        /// Consuming, and joining a group. Allowing it allows `Describe`.
        Read = 3, "read";
        /// Producing, and using a transactional id. Allowing it allows `Describe`.
        Write = 4, "write";
        /// Creating topics.
        Create = 5, "create";
        /// Deleting topics, records, groups and offsets. Allowing it allows `Describe`.
        Delete = 6, "delete";
        /// Adding partitions, and administering the cluster. Allowing it allows `Describe`.
        Alter = 7, "alter";
        /// Reading metadata and offsets.
        Describe = 8, "describe";
        /// In Kafka, the requests between brokers.
        ClusterAction = 9, "cluster-action";
        /// Reading configs and quotas.
        DescribeConfigs = 10, "describe-configs";
        /// Changing configs and quotas. Allowing it allows `DescribeConfigs`.
        AlterConfigs = 11, "alter-configs";
        /// Obtaining a producer id.
        IdempotentWrite = 12, "idempotent-write";
        /// In Kafka, creating delegation tokens.
        CreateTokens = 13, "create-tokens";
        /// In Kafka, describing delegation tokens.
        DescribeTokens = 14, "describe-tokens";
        /// In Kafka, transactions with an external coordinator (KIP-939).
        TwoPhaseCommit = 15, "two-phase-commit";
    }
}

named_enum! {
    /// The effect of an ACL.
    #[non_exhaustive]
    Permission(i8, "permission", "allow or deny") {
        /// Denies the operation, whatever other ACLs allow.
        Deny = 2, "deny";
        /// Allows the operation.
        Allow = 3, "allow";
    }
}

named_enum! {
    /// What brokers do with a request that the ACLs do not allow.
    #[non_exhaustive]
    AclMode(i8, "ACL mode", "off, report or enforce") {
        /// They serve it.
        Off = 1, "off";
        /// They serve it, and write it to the audit log.
        Report = 2, "report";
        /// They reject it.
        Enforce = 3, "enforce";
    }
}
