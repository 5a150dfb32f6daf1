//! Errors from building a client.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::nearest_name;
use thiserror::Error;

use super::{ConnectionError, RequestError, TransactionError};
use crate::config::Role;

/// A setting that a client cannot be built with.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The name is not a setting of this kind of client.
    #[error("`{name}` is no setting of the {role}; it knows: {known}{}", meant(.name, .role, .known))]
    UnknownName {
        /// The name given.
        name: String,
        /// The kind of client.
        role: String,
        /// Every name that this kind of client has.
        known: String,
    },
    /// A setting without a default was not given.
    #[error("{name} is required")]
    MissingValue {
        /// The setting.
        name: &'static str,
    },
    /// The value cannot be read or is out of its range.
    #[error("{name} = {value:?}: expected {expected}")]
    InvalidValue {
        /// The setting.
        name: &'static str,
        /// The text given.
        value: String,
        /// The values that are allowed.
        expected: String,
    },
    /// A file of settings, certificates or keys cannot be used.
    #[error("{}: {reason}", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

/// Everyday settings of Java's client and of librdkafka, and the settings that replace them.
const REPLACED: &[(&str, &str)] = &[
    ("batch.num.messages", "batch.size"),
    ("compression.codec", "compression.type"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("message.max.bytes", "max.request.size"),
    ("message.send.max.retries", "retries"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("partition.assignment.strategy", "group.remote.assignor"),
    ("partitioner.class", "partitioner"),
    ("queue.buffering.max.kbytes", "buffer.memory"),
    ("queue.buffering.max.messages", "buffer.memory"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("queued.max.messages.kbytes", "fetch.max.bytes"),
    ("queued.min.messages", "fetch.max.bytes"),
    ("request.required.acks", "acks"),
    ("socket.timeout.ms", "request.timeout.ms"),
    ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms"),
];

/// What to do about such a setting if no other replaces it.
fn remedy(name: &str, role: &str) -> Option<&'static str> {
    let is_share = role == Role::ShareConsumer.to_string();
    Some(match name {
        "auto.offset.reset"
        | "isolation.level"
        | "session.timeout.ms"
        | "heartbeat.interval.ms"
            if is_share =>
        {
            "remove it: the group has this setting with the prefix `share.`, for `corelog config \
             set --group`"
        }
        "enable.auto.commit" | "share.acknowledgement.mode" | "share.acquire.mode" if is_share => {
            "remove it: a record is acquired for a handler, and acknowledged by its result"
        }
        "session.timeout.ms" => {
            "remove it: the broker sets it, by `group.consumer.session.timeout.ms`"
        }
        "heartbeat.interval.ms" => {
            "remove it: the broker sets it, by `group.consumer.heartbeat.interval.ms`"
        }
        "enable.auto.offset.store" => {
            "remove it, and mark records through `GroupConsumer::progress`"
        }
        "enable.partition.eof" => "remove it, and compare the position with the end offset",
        "allow.auto.create.topics" => "remove it: this client creates topics only through `Admin`",
        "key.serializer" | "value.serializer" | "key.deserializer" | "value.deserializer" => {
            "remove it: keys and values are bytes"
        }
        _ => return None,
    })
}

/// Returns a suffix that names the replacement, or a known key that is similar.
fn meant(name: &str, role: &str, known: &str) -> String {
    if let Some(remedy) = remedy(name, role) {
        return format!("; {remedy}");
    }
    let replacement = REPLACED.iter().find(|it| it.0 == name).map(|it| it.1);
    if let Some(replacement) = replacement.filter(|it| known.split(", ").any(|known| known == *it))
    {
        return format!("; use `{replacement}` instead");
    }
    let nearest = nearest_name(name, known.split(", "));
    nearest.map_or_else(String::new, |nearest| {
        format!("; did you mean `{nearest}`?")
    })
}

impl ConfigError {
    /// Always false.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        false
    }
}

/// A client that could not be built.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// A setting is wrong.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No bootstrap server responded in time, or one returned a fatal error.
    #[error("no broker of {servers} {}: {last}", outcome(.last, .waited))]
    Unreachable {
        /// `bootstrap.servers`.
        servers: String,
        /// How long they were tried.
        waited: Duration,
        /// The last attempt's error.
        last: RequestError,
    },
    /// The producer could not initialize transactions for its `transactional.id`.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The thread that sends the heartbeats of group members could not be started.
    #[error(
        "cannot start a thread for heartbeats: {0}; check the limits on threads and open files"
    )]
    NoThread(#[source] Arc<io::Error>),
}

fn outcome(last: &RequestError, waited: &Duration) -> String {
    let has_responded = matches!(
        last,
        RequestError::Connection(ConnectionError::Refused { .. })
    );
    match last.is_retriable() {
        true if has_responded => format!("was ready within {} ms", waited.as_millis()),
        true => format!("responded within {} ms", waited.as_millis()),
        false => "can be used".to_owned(),
    }
}

impl ConnectError {
    /// True if no server was reachable; false for an invalid config or a fatal error from a server.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Config(_) | Self::NoThread(_) => false,
            Self::Unreachable { last, .. } => last.is_retriable(),
            Self::Transaction(error) => error.is_retriable(),
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_setting_of_kafkas_clients_names_its_replacement() {
        let config = crate::ClientConfig::new().set("bootstrap.servers", "a:9190");
        let config = config.set("group.id", "g").set("transactional.id", "t");
        let said = |name: &str| {
            let settings = crate::config::TransformSettings::read(&config.clone().set(name, 1));
            settings.expect_err(name).to_string()
        };
        for (name, replacement) in REPLACED {
            assert!(
                said(name).ends_with(&format!("use `{replacement}` instead")),
                "{name}"
            );
        }
        assert!(said("session.timeout.ms").ends_with("`group.consumer.session.timeout.ms`"));
    }

    #[test]
    fn a_starting_broker_is_reported_with_what_it_waits_for() {
        let refused = ConnectionError::Refused {
            address: "a:9190".to_owned(),
            code: ErrorCode::LeaderNotAvailable,
            message: "waiting for node 2".to_owned(),
        };
        let error = ConnectError::Unreachable {
            servers: "a:9190".to_owned(),
            waited: Duration::from_secs(5),
            last: refused.into(),
        };
        let text = error.to_string();
        assert!(text.starts_with("no broker of a:9190 was ready"), "{text}");
        assert!(text.ends_with("waiting for node 2"), "{text}");
    }
}
