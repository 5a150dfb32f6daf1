//! Sends the client's log to stderr.

use corelog_telemetry::printable::PrintableFields;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, registry};

use crate::notices;

/// Logs what `CORELOG_LOG` selects.
pub fn start(with_stall_notices: bool) {
    let filter = EnvFilter::try_from_env("CORELOG_LOG").unwrap_or_else(|_| {
        // The commands report failures themselves.
        EnvFilter::new("error")
    });
    let log = fmt::layer()
        .fmt_fields(PrintableFields)
        .with_writer(std::io::stderr);
    registry()
        .with(log.with_filter(filter))
        .with(with_stall_notices.then(notices::layer))
        .init();
}
