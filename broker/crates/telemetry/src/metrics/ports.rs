//! The metrics of a node's ports and certificate.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

#[derive(Debug, Default)]
pub struct PortStats {
    /// Listeners beyond loopback on which anonymous clients may do everything.
    pub open: u64,
    pub cleartext_peer_connections: u64,
    /// By outcome; empty without TLS.
    pub handshakes: Vec<(&'static str, u64)>,
    pub certificate_expiry_seconds: Option<i64>,
}

impl Collector for PortStats {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "Listeners beyond loopback on which anonymous clients may do everything.";
        encoder
            .encode_descriptor("port_open", help, None, MetricType::Gauge)?
            .encode_gauge(&self.open)?;
        let help = "Connections from other nodes without TLS.";
        encoder
            .encode_descriptor("insecure_peer_connections", help, None, MetricType::Gauge)?
            .encode_gauge(&self.cleartext_peer_connections)?;
        let Some(seconds) = self.certificate_expiry_seconds else {
            return Ok(());
        };
        let help = "Time until this node's certificate expires; negative afterwards.";
        encoder
            .encode_descriptor("certificate_expiry_seconds", help, None, MetricType::Gauge)?
            .encode_gauge(&seconds)?;
        let help = "Incoming TLS handshakes of clients and nodes, by outcome.";
        let mut handshakes =
            encoder.encode_descriptor("tls_handshakes", help, None, MetricType::Counter)?;
        for (outcome, count) in &self.handshakes {
            handshakes
                .encode_family(&[("outcome", *outcome)])?
                .encode_counter::<NoLabelSet, _, u64>(count, None)?;
        }
        Ok(())
    }
}
