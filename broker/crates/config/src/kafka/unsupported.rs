//! Kafka's settings that promise what Corelog cannot keep.

pub(crate) struct Unsupported {
    pub(crate) names: &'static [&'static str],
    /// The values, besides the empty one, that ask for what Corelog does anyway.
    pub(crate) accepted: &'static [&'static str],
    pub(crate) reason: &'static str,
}

const LOGIN_CLASS: &str = "Java classes cannot be loaded, so logins would not pass its checks";
const TLS_CLASS: &str = "TLS is not Java's here, so its checks would not be made";

pub(crate) const ALL: &[Unsupported] = &[
    Unsupported {
        names: &["principal.builder.class"],
        accepted: &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
        reason: "Java classes cannot be loaded, so users would have other names",
    },
    Unsupported {
        names: &[
            "alter.config.policy.class.name",
            "create.topic.policy.class.name",
            "client.quota.callback.class",
            "security.providers",
        ],
        accepted: &[],
        reason: "Java classes cannot be loaded, so its rules would not be enforced",
    },
    Unsupported {
        names: &["sasl.server.callback.handler.class"],
        accepted: &[
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
            "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
        ],
        reason: LOGIN_CLASS,
    },
    Unsupported {
        names: &["sasl.oauthbearer.jwt.validator.class"],
        accepted: &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ],
        reason: LOGIN_CLASS,
    },
    Unsupported {
        names: &["ssl.engine.factory.class"],
        accepted: &[
            "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
            "org.apache.kafka.common.security.ssl.CommonNameLoggingSslEngineFactory",
        ],
        reason: TLS_CLASS,
    },
    Unsupported {
        names: &["ssl.keymanager.algorithm", "ssl.trustmanager.algorithm"],
        accepted: &["PKIX", "SunX509", "NewSunX509", "X509"],
        reason: TLS_CLASS,
    },
    Unsupported {
        names: &["ssl.provider"],
        accepted: &["SunJSSE"],
        reason: TLS_CLASS,
    },
    Unsupported {
        names: &["config.providers"],
        accepted: &[],
        reason: "placeholders in values would not be replaced",
    },
    Unsupported {
        names: &["replica.selector.class"],
        accepted: &["org.apache.kafka.common.replica.RackAwareReplicaSelector"],
        reason: "consumers always read from a replica in their rack",
    },
    Unsupported {
        names: &[crate::remote_store::SYSTEM_ENABLE],
        accepted: &["false", "true"],
        reason: "Kafka's storage plugins cannot be loaded; `remote.log.storage.url` names the store of tiered topics, and a cluster needs it for `true`",
    },
    Unsupported {
        names: &["transaction.two.phase.commit.enable"],
        accepted: &["false"],
        reason: "there is no two-phase commit",
    },
    Unsupported {
        names: &["group.consumer.migration.policy"],
        accepted: &["bidirectional"],
        reason: "a group can always change its protocol",
    },
    Unsupported {
        names: &["cordoned.log.dirs"],
        accepted: &[],
        reason: "the only data directory always takes new replicas",
    },
    Unsupported {
        names: &[
            "listener.name.*.max.connections",
            "listener.name.*.max.connection.creation.rate",
        ],
        accepted: &["2147483647"],
        reason: "connections are limited for the whole broker, not by listener",
    },
    Unsupported {
        names: &[
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
        ],
        accepted: &["9223372036854775807"],
        reason: "throttles are dynamic settings, which `corelog config set` changes",
    },
    Unsupported {
        names: &["zookeeper.connect"],
        accepted: &[],
        reason: "brokers find each other by `controller.quorum.voters`, without which each is a cluster of its own",
    },
    Unsupported {
        names: &["zookeeper.metadata.migration.enable"],
        accepted: &["false"],
        reason: "ZooKeeper's metadata cannot be read",
    },
];

pub(crate) fn find(name: &str) -> Option<&'static Unsupported> {
    let key = super::without_prefix(name);
    let is_named = |pattern: &&str| *pattern == key || super::matches(pattern, name);
    ALL.iter().find(|it| it.names.iter().any(is_named))
}

impl Unsupported {
    pub(crate) fn accepts(&self, value: &str) -> bool {
        let value = value.trim();
        value.is_empty()
            || self
                .accepted
                .iter()
                .any(|it| it.eq_ignore_ascii_case(value))
    }
}
