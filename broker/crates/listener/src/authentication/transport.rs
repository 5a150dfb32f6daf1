//! How a client has connected, and which logins its port allows it.

use corelog_config::{ClientAuth, PortSecurity, SecurityProtocol};
use corelog_protocol::sasl::Mechanism;
use corelog_runtime::Connection as Socket;

use super::AuthenticationError;

pub(crate) struct Transport {
    port: PortSecurity,
    /// The listener whose settings for logins apply.
    listener: Option<Box<str>>,
    pub(super) is_tls: bool,
    /// The client is on this machine.
    pub(super) is_local: bool,
    /// Verified by TLS.
    certificate: Option<Vec<u8>>,
}

impl Transport {
    pub(crate) fn new(socket: &Socket, port: PortSecurity, listener: Option<&str>) -> Self {
        Self {
            port,
            listener: listener.map(Box::from),
            is_tls: socket.is_tls(),
            is_local: socket.is_local(),
            certificate: socket
                .peer_certificate()
                .filter(|_| port.client_auth != ClientAuth::None),
        }
    }

    pub(super) fn listener(&self) -> Option<&str> {
        self.listener.as_deref()
    }

    pub(super) fn certificate(&self) -> Option<&[u8]> {
        self.certificate.as_deref()
    }

    pub(crate) fn offers_sasl(&self) -> bool {
        self.check_protocol(true).is_ok()
    }

    pub(crate) fn offered_mechanisms(&self) -> Vec<&'static str> {
        self.port
            .mechanisms
            .names()
            .filter(|_| self.offers_sasl())
            .collect()
    }

    pub(super) fn check_without_sasl(&self) -> Result<(), AuthenticationError> {
        self.check_protocol(false)?;
        if self.is_tls
            && self.port.client_auth == ClientAuth::Required
            && self.certificate.is_none()
        {
            return Err(AuthenticationError::CertificateRequired);
        }
        Ok(())
    }

    /// `None` stands for an unknown mechanism.
    pub(super) fn check_mechanism(
        &self,
        mechanism: Option<Mechanism>,
    ) -> Result<Mechanism, AuthenticationError> {
        self.check_protocol(true)?;
        if self.is_tls && self.port.sasl_needs_certificate && self.certificate.is_none() {
            return Err(AuthenticationError::CertificateRequired);
        }
        let enabled = self.port.mechanisms;
        mechanism
            .filter(|it| enabled.contains(it.name()))
            .ok_or(AuthenticationError::Mechanism { enabled })
    }

    fn check_protocol(&self, is_sasl: bool) -> Result<(), AuthenticationError> {
        if !self.port.serves_clients {
            return Err(AuthenticationError::OnlyForNodes);
        }
        let (used, accepted) = (
            SecurityProtocol::of(self.is_tls, is_sasl),
            self.port.protocols,
        );
        match accepted.contains(used) {
            true => Ok(()),
            false if is_sasl && !accepted.has_sasl() => {
                Err(AuthenticationError::NoSasl { accepted })
            }
            false => Err(AuthenticationError::Protocol { used, accepted }),
        }
    }
}
