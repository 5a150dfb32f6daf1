//! Kafka's settings that promise what Corelog cannot keep.

pub(crate) struct Unsupported {
    pub(crate) names: &'static [&'static str],
    /// The value, besides the empty one, that asks for what Corelog does anyway.
    pub(crate) accepted: Option<&'static str>,
    pub(crate) reason: &'static str,
}

pub(crate) const ALL: &[Unsupported] = &[
    Unsupported {
        names: &["principal.builder.class"],
        accepted: Some(
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        ),
        reason: "Java classes cannot be loaded, so users would have other names",
    },
    Unsupported {
        names: &[
            "alter.config.policy.class.name",
            "create.topic.policy.class.name",
            "client.quota.callback.class",
        ],
        accepted: None,
        reason: "Java classes cannot be loaded, so its rules would not be enforced",
    },
    Unsupported {
        names: &["config.providers"],
        accepted: None,
        reason: "placeholders in values would not be replaced",
    },
    Unsupported {
        names: &["replica.selector.class"],
        accepted: Some("org.apache.kafka.common.replica.RackAwareReplicaSelector"),
        reason: "consumers always read from a replica in their rack",
    },
    Unsupported {
        names: &["remote.log.storage.system.enable"],
        accepted: Some("false"),
        reason: "there is no tiered storage, so all records would stay on the local disk",
    },
    Unsupported {
        names: &["transaction.two.phase.commit.enable"],
        accepted: Some("false"),
        reason: "there is no two-phase commit",
    },
    Unsupported {
        names: &["group.consumer.migration.policy"],
        accepted: Some("bidirectional"),
        reason: "a group can always change its protocol",
    },
    Unsupported {
        names: &["cordoned.log.dirs"],
        accepted: None,
        reason: "the only data directory always takes new replicas",
    },
    Unsupported {
        names: &[
            "listener.name.*.max.connections",
            "listener.name.*.max.connection.creation.rate",
        ],
        accepted: Some("2147483647"),
        reason: "connections are limited for the whole broker, not by listener",
    },
    Unsupported {
        names: &[
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
        ],
        accepted: Some("9223372036854775807"),
        reason: "throttles are dynamic settings, which `corelog config set` changes",
    },
    Unsupported {
        names: &["zookeeper.connect"],
        accepted: None,
        reason: "brokers find each other by `controller.quorum.voters`, without which each is a cluster of its own",
    },
    Unsupported {
        names: &["zookeeper.metadata.migration.enable"],
        accepted: Some("false"),
        reason: "ZooKeeper's metadata cannot be read",
    },
];

pub(crate) fn find(name: &str) -> Option<&'static Unsupported> {
    ALL.iter()
        .find(|it| it.names.iter().any(|pattern| super::matches(pattern, name)))
}

impl Unsupported {
    pub(crate) fn accepts(&self, value: &str) -> bool {
        let value = value.trim();
        value.is_empty()
            || self
                .accepted
                .is_some_and(|it| it.eq_ignore_ascii_case(value))
    }
}
