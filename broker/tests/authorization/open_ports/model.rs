//! Random settings for Kafka, and what Kafka gives a client without a login under them. Uses none
//! of the broker's code.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

const PROTOCOLS: [&str; 5] = [
    "PLAINTEXT",
    "PLAINTEXT",
    "SSL",
    "SASL_PLAINTEXT",
    "SASL_SSL",
];
const CLIENT_AUTH: [&str; 3] = ["none", "requested", "required"];
/// The entry of `native.listeners`. The operator named it, so it counts as a listener of Kafka.
const NATIVE: &str = "NATIVE";

/// What a client without a password or certificate gets, while there are no ACLs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Access {
    Nothing,
    /// It is `User:ANONYMOUS`, to whom ACLs could give rights.
    Admitted,
    Everything,
}

#[derive(Debug)]
pub(super) struct Listener {
    name: &'static str,
    pub(super) host: String,
    pub(super) port: u16,
    protocol: &'static str,
    client_auth: Option<&'static str>,
}

#[derive(Debug)]
pub(super) struct Settings {
    /// The first is the controller listener.
    pub(super) listeners: Vec<Listener>,
    inter_broker: usize,
    client_auth: &'static str,
    has_authorizer: bool,
    is_anonymous_super_user: bool,
    allows_everyone: bool,
    has_secret: bool,
    pub(super) is_cluster: bool,
    pub(super) has_shard_listeners: bool,
    pub(super) peer_listen: Option<(String, u16)>,
}

impl Settings {
    pub(super) fn draw(random: &mut StdRng, hosts: &[&str]) -> Self {
        let names = &["QUORUM", "A", "B", "C"][..random.random_range(2..=4)];
        let listener = |random: &mut StdRng, name: &'static str, port: u16| Listener {
            name,
            host: (*hosts.choose(random).unwrap()).to_owned(),
            port,
            protocol: PROTOCOLS.choose(random).unwrap(),
            client_auth: CLIENT_AUTH.get(random.random_range(0..6)).copied(),
        };
        let listeners = names.iter().copied().zip((9092..).step_by(10));
        let mut settings = Self {
            listeners: listeners
                .map(|(name, port)| listener(random, name, port))
                .collect(),
            inter_broker: random.random_range(1..names.len()),
            client_auth: CLIENT_AUTH.choose(random).unwrap(),
            has_authorizer: random.random_ratio(1, 3),
            is_anonymous_super_user: random.random_ratio(1, 3),
            allows_everyone: random.random(),
            has_secret: random.random_ratio(1, 4),
            is_cluster: random.random(),
            has_shard_listeners: random.random(),
            peer_listen: None,
        };
        if random.random_ratio(1, 3) {
            settings.listeners.push(listener(random, NATIVE, 9290));
        }
        if random.random_ratio(1, 3) {
            let host = hosts.choose(random).filter(|it| !it.is_empty());
            settings.peer_listen = host.map(|it| ((*it).to_owned(), 9390));
        }
        settings
    }

    /// As variables of Apache's image. `keys` is a PEM file with a key and its certificate.
    pub(super) fn variables(&self, keys: &str) -> Vec<(String, String)> {
        let list = |listeners: &[Listener], item: fn(&Listener) -> String| {
            Vec::from_iter(listeners.iter().map(item)).join(",")
        };
        let count = self.listeners.partition_point(|it| it.name != NATIVE);
        let (kafka, native) = self.listeners.split_at(count);
        let mut all = Vec::new();
        let mut set =
            |name: &str, value: &str| all.push((format!("KAFKA_{name}"), value.to_owned()));
        let port = self.listeners[0].port;
        let voters = match self.is_cluster {
            true => format!("1@one.invalid:{port},2@two.invalid:{port}"),
            false => format!("1@localhost:{port}"),
        };
        set("CONTROLLER_QUORUM_VOTERS", &voters);
        set("CONTROLLER_LISTENER_NAMES", "QUORUM");
        set(
            "LISTENERS",
            &list(kafka, |it| format!("{}://{}:{}", it.name, it.host, it.port)),
        );
        set(
            "ADVERTISED_LISTENERS",
            &list(&kafka[1..], |it| {
                format!("{}://one.invalid:{}", it.name, it.port)
            }),
        );
        set(
            "LISTENER_SECURITY_PROTOCOL_MAP",
            &list(&self.listeners, |it| format!("{}:{}", it.name, it.protocol)),
        );
        set(
            "INTER_BROKER_LISTENER_NAME",
            self.listeners[self.inter_broker].name,
        );
        if let [Listener { host, port, .. }] = native {
            set("NATIVE_LISTENERS", &format!("{NATIVE}://{host}:{port}"));
        }
        if let Some((host, port)) = &self.peer_listen {
            set("PEER_LISTEN", &format!("{host}:{port}"));
            set("PEER_ADVERTISED", &format!("one.invalid:{port}"));
        }
        set(
            "KAFKA_SHARD_LISTENERS",
            &self.has_shard_listeners.to_string(),
        );
        set("SSL_KEYSTORE_LOCATION", keys);
        set("SSL_TRUSTSTORE_LOCATION", keys);
        set("SSL_CLIENT_AUTH", self.client_auth);
        set("SASL_ENABLED_MECHANISMS", "PLAIN");
        set(
            "ALLOW_EVERYONE_IF_NO_ACL_FOUND",
            &self.allows_everyone.to_string(),
        );
        for Listener {
            name,
            client_auth,
            protocol,
            ..
        } in &self.listeners
        {
            if let Some(value) = client_auth {
                set(&format!("LISTENER_NAME_{name}_SSL_CLIENT_AUTH"), value);
            }
            if protocol.starts_with("SASL") {
                set(
                    &format!("LISTENER_NAME_{name}_PLAIN_SASL_JAAS_CONFIG"),
                    "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=\"node\" password=\"fake\" user_node=\"fake\";",
                );
            }
        }
        if self.has_authorizer {
            set(
                "AUTHORIZER_CLASS_NAME",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            );
        }
        if self.is_anonymous_super_user {
            set("SUPER_USERS", "User:ANONYMOUS");
        }
        if self.has_secret {
            set("CLUSTER_SECRET", "fake");
        }
        all
    }

    /// The most that any port at `address` gives of topics and records.
    pub(super) fn to_records(&self, address: &str, may_use_tls: bool) -> Access {
        self.best_of(&self.listeners[1..], address, may_use_tls)
    }

    /// The same for the quorum.
    pub(super) fn to_quorum(&self, address: &str, may_use_tls: bool) -> Access {
        self.best_of(&self.listeners[..1], address, may_use_tls)
    }

    /// Whether a password without a certificate suffices at a native port (KIP-684).
    pub(super) fn takes_password(&self, name: Option<&str>, is_tls: bool) -> bool {
        let listener = match name {
            None => &self.listeners[self.inter_broker],
            Some(NATIVE) => self.listeners.last().unwrap(),
            Some(_) => return false,
        };
        match is_tls {
            true => listener.protocol == "SASL_SSL" && listener.client_auth != Some("required"),
            false => listener.protocol == "SASL_PLAINTEXT",
        }
    }

    /// Its protocol, whether its own setting requires a certificate, and whether ACLs apply.
    pub(super) fn inter_broker_protection(&self) -> (&'static str, bool, bool) {
        let listener = &self.listeners[self.inter_broker];
        let needs_certificate =
            listener.protocol.ends_with("SSL") && listener.client_auth == Some("required");
        (listener.protocol, needs_certificate, self.has_authorizer)
    }

    /// Whether nothing is protected.
    pub(super) fn is_open(&self) -> bool {
        let is_plaintext = self.listeners.iter().all(|it| it.protocol == "PLAINTEXT");
        is_plaintext && !self.has_authorizer && !self.has_secret
    }

    fn best_of(&self, listeners: &[Listener], address: &str, may_use_tls: bool) -> Access {
        let mut reached = listeners.iter().filter(|it| binds(&it.host, address));
        let is_admitted = reached.any(|it| match it.protocol {
            "PLAINTEXT" => true,
            "SSL" => may_use_tls && it.client_auth.unwrap_or(self.client_auth) != "required",
            _ => false,
        });
        let is_allowed =
            !self.has_authorizer || self.is_anonymous_super_user || self.allows_everyone;
        Access::of(is_admitted, is_allowed)
    }
}

impl Access {
    pub(super) fn of(is_admitted: bool, is_allowed: bool) -> Self {
        match (is_admitted, is_allowed) {
            (false, _) => Self::Nothing,
            (true, false) => Self::Admitted,
            (true, true) => Self::Everything,
        }
    }
}

pub(super) fn binds(host: &str, address: &str) -> bool {
    ["", "0.0.0.0", address].contains(&host)
}
