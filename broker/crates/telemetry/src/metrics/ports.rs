//! The metrics of a node's ports and certificate.

use super::Exposition;
use crate::metrics;

#[derive(Debug, Default)]
pub struct PortStats {
    /// Listeners beyond loopback on which anonymous clients may do everything.
    pub open: u64,
    pub cleartext_peer_connections: u64,
    /// By outcome; empty without TLS.
    pub handshakes: Vec<(&'static str, u64)>,
    pub certificate_expiry_seconds: Option<i64>,
}

impl PortStats {
    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        metrics! {
            to page;
            /// Listeners beyond loopback on which anonymous clients may do everything.
            gauge port_open = self.open;
            /// Connections from other nodes without TLS.
            gauge insecure_peer_connections = self.cleartext_peer_connections;
        }
        if let Some(seconds) = self.certificate_expiry_seconds {
            metrics! {
                to page;
                /// Time until this node's certificate expires; negative afterwards.
                gauge certificate_expiry_seconds = seconds;
                /// Incoming TLS handshakes of clients and nodes, by outcome.
                counter tls_handshakes by (outcome) = self.handshakes.iter().copied();
            }
        }
    }
}
