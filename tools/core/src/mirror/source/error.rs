//! Why the source gave no answer, and what the operator can do.

use corelog_client::{BrokerId, ConnectionError, ErrorCode};
use corelog_protocol::kafka::KafkaApi;
use thiserror::Error;

#[derive(Clone, Debug, Error)]
pub enum SourceError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(
        "{0}; check that this is a Kafka port, and that --source-config has its security.protocol"
    )]
    Setup(ConnectionError),
    #[error("{address} lacks version {version} of {}: a source must speak the protocol of Kafka 2.8 or later", api.name())]
    Unsupported {
        address: String,
        api: KafkaApi,
        version: i16,
    },
    #[error(
        "{address} belongs to cluster {found}, but the source is cluster {expected}: give --source an address of that cluster"
    )]
    OtherCluster {
        address: String,
        expected: String,
        found: String,
    },
    #[error("broker {0} of the source is offline")]
    BrokerOffline(BrokerId),
    #[error(
        "a broker of the source is offline, so groups may be missing: start it, or allow the user of --source-config Describe on __consumer_offsets"
    )]
    CoordinatorsUnknown,
    #[error("the source refused {}: {code}: {}", api.name(), explain(*code))]
    Refused { api: KafkaApi, code: ErrorCode },
    #[error("the source's response has {0}")]
    Invalid(&'static str),
}

impl SourceError {
    /// Whether the error may pass without the operator.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connection(error) | Self::Setup(error) => error.is_retriable(),
            Self::Refused { code, .. } => code.is_retriable(),
            Self::BrokerOffline(_) | Self::CoordinatorsUnknown | Self::Invalid(_) => true,
            Self::Unsupported { .. } | Self::OtherCluster { .. } => false,
        }
    }

    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    pub(super) fn is_disconnect(&self) -> bool {
        matches!(self, Self::Connection(ConnectionError::Socket { action, .. }) if *action != "connect")
    }

    /// A listener that expects TLS or SASL closes the connection without a reason.
    pub(super) fn during_setup(self) -> Self {
        match (self.is_disconnect(), self) {
            (true, Self::Connection(error)) => Self::Setup(error),
            (_, other) => other,
        }
    }
}

fn explain(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TopicAuthorizationFailed => {
            "allow the user of --source-config Read and DescribeConfigs on the topic"
        }
        ErrorCode::GroupAuthorizationFailed => {
            "allow the user of --source-config Describe and DescribeConfigs on the group"
        }
        ErrorCode::ClusterAuthorizationFailed => {
            "allow the user of --source-config Describe on the cluster"
        }
        ErrorCode::ListenerNotFound => {
            "if this is Corelog's native port, give --source its Kafka port"
        }
        _ => code.message(),
    }
}

pub(super) fn error_of(code: i16) -> Option<ErrorCode> {
    Some(ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
        .filter(|it| it.is_error())
}

pub(super) fn check(api: KafkaApi, code: i16) -> Result<(), SourceError> {
    error_of(code).map_or(Ok(()), |code| Err(SourceError::Refused { api, code }))
}
