//! Why a login fails: in full for the operator, and as much as the client may learn.

use corelog_authentication::LoginError;
use corelog_config::{SaslMechanisms, SecurityProtocol, SecurityProtocols};
use corelog_protocol::ErrorCode;
use corelog_types::ApiError;

#[derive(Debug, thiserror::Error)]
pub enum AuthenticationError {
    #[error("this port takes {accepted}, not {used}: change the client's security.protocol")]
    Protocol {
        used: SecurityProtocol,
        accepted: SecurityProtocols,
    },
    #[error("this port takes {accepted}, without SASL: change the client's security.protocol")]
    NoSasl { accepted: SecurityProtocols },
    #[error(
        "this port offers only {enabled}: change the client's sasl.mechanism, or sasl.enabled.mechanisms"
    )]
    Mechanism { enabled: SaslMechanisms },
    #[error(
        "this port requires a client certificate (ssl.client.auth): configure the client with one"
    )]
    CertificateRequired,
    #[error("this is a controller listener: clients connect to `listen` of a broker")]
    OnlyForNodes,
    #[error("{0}")]
    OutOfOrder(&'static str),
    #[error("a connection cannot change its user or mechanism: open a new one")]
    IdentityChanged,
    #[error(transparent)]
    Login(#[from] LoginError),
}

impl AuthenticationError {
    pub(crate) fn for_client(&self) -> ApiError {
        let code = match self {
            Self::Protocol { .. } | Self::CertificateRequired | Self::OutOfOrder(_) => {
                ErrorCode::IllegalSaslState
            }
            Self::NoSasl { .. } | Self::Mechanism { .. } => ErrorCode::UnsupportedSaslMechanism,
            Self::OnlyForNodes => ErrorCode::MismatchedEndpointType,
            Self::IdentityChanged => ErrorCode::SaslAuthenticationFailed,
            Self::Login(error) if error.is_retriable() => ErrorCode::RequestTimedOut,
            Self::Login(_) => {
                return ApiError::new(
                    ErrorCode::SaslAuthenticationFailed,
                    "Authentication failed: invalid credentials; the broker's log has the cause",
                );
            }
        };
        ApiError::new(code, self.to_string())
    }

    /// The `reason` label of `corelog_connections_rejected_total`.
    pub(crate) fn rejection_reason(&self) -> &'static str {
        match self {
            Self::NoSasl { .. } => "hello_refused",
            _ => "authentication",
        }
    }

    pub(super) fn user(&self) -> Option<&str> {
        match self {
            Self::Login(error) => error.user(),
            _ => None,
        }
    }
}
