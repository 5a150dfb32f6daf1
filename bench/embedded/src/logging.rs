//! The log of the clients and of an embedded broker.

use std::io::{self, IsTerminal};

use corelog_telemetry::loggers::filter_from_env;
use corelog_telemetry::printable::PrintableFields;

/// To standard error; `RUST_LOG` replaces the filter.
pub fn start(filter: &str) {
    tracing_subscriber::fmt()
        .fmt_fields(PrintableFields)
        .with_env_filter(filter_from_env(filter))
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .without_time()
        .init();
}
