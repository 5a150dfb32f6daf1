//! Maps the names of loggers to `tracing`'s targets, and back.
//!
//! Operators see and set loggers below `corelog_broker`, such as `corelog_broker::log`. The target
//! of an event is its module's path, which begins with the name of an inner crate.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Each logger whose code lies outside `corelog-broker`, and its target.
const TARGETS: &[(&str, &str)] = &[
    ("corelog_broker::authentication", "corelog_authentication"),
    ("corelog_broker::config", "corelog_config"),
    ("corelog_broker::controller", "corelog_controller"),
    ("corelog_broker::group", "corelog_coordinator::group"),
    ("corelog_broker::listener", "corelog_listener"),
    ("corelog_broker::log", "corelog_log"),
    ("corelog_broker::metadata", "corelog_metadata"),
    ("corelog_broker::metrics", "corelog_telemetry::metrics"),
    ("corelog_broker::partition", "corelog_replica::partition"),
    ("corelog_broker::peer", "corelog_peer"),
    (
        "corelog_broker::replication",
        "corelog_replica::replication",
    ),
    ("corelog_broker::runtime", "corelog_runtime"),
    ("corelog_broker::shard", "corelog_shard"),
    (
        "corelog_broker::transaction",
        "corelog_coordinator::transaction",
    ),
    ("corelog_broker::types", "corelog_types"),
];

/// The filter that `RUST_LOG` describes, or `default` if that is missing or invalid.
pub fn filter_from_env(default: &str) -> EnvFilter {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).ok();
    let filter = directives.and_then(|it| EnvFilter::try_new(with_targets(&it)).ok());
    filter.unwrap_or_else(|| EnvFilter::new(with_targets(default)))
}

/// Takes directives in the syntax of `RUST_LOG`, and repeats each for the targets of its loggers.
pub fn with_targets(directives: &str) -> String {
    let mut named: Vec<_> = directives
        .split(',')
        .map(str::trim)
        .map(|it| it.split_at(it.find(['[', '=']).unwrap_or(it.len())))
        .filter(|(name, _)| !name.is_empty())
        .collect();
    // Of two directives for one target the later wins, and that must be the more specific one.
    named.sort_by_key(|(name, _)| name.len());
    let mut all = Vec::new();
    for (name, rest) in named {
        for (logger, target) in TARGETS {
            if let Some(module) = name.strip_prefix(logger) {
                all.push(format!("{target}{module}{rest}"));
            } else if logger.starts_with(name) {
                all.push(format!("{target}{rest}"));
            }
        }
    }
    all.push(directives.to_owned());
    all.join(",")
}

/// `tracing`'s usual line, with the logger's name in place of the target.
pub(crate) struct LineFormat;

impl<S, N> FormatEvent<S, N> for LineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let format = Format::default().with_ansi(writer.has_ansi_escapes());
        let module = event.metadata().target();
        let Some((logger, target)) = TARGETS.iter().find(|(_, it)| is_below(module, it)) else {
            return format.format_event(context, writer, event);
        };
        let mut line = String::new();
        format.format_event(context, Writer::new(&mut line), event)?;
        writer.write_str(&line.replacen(target, logger, 1))
    }
}

pub(crate) fn is_below(logger: &str, above: &str) -> bool {
    let rest = logger.strip_prefix(above);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io;
    use std::sync::Arc;

    use super::*;

    /// The lines that pass these directives, without their time and level.
    fn logged(directives: &str) -> Vec<String> {
        let (reader, writer) = io::pipe().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(Arc::new(writer))
            .with_ansi(false)
            .event_format(LineFormat)
            .with_env_filter(with_targets(directives))
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(target: "corelog_broker::broker", "started");
            tracing::info!(target: "corelog_log::journal", "in corelog_log");
            tracing::info!(target: "corelog_replica::partition", "leads");
        });
        let text = io::read_to_string(reader).unwrap();
        let behind_level = |line: &str| line.split_once("INFO ").unwrap().1.to_owned();
        text.lines().map(behind_level).collect()
    }

    #[test]
    fn lines_are_filtered_and_printed_by_the_names_of_loggers() {
        let all @ [broker, log, partition] = [
            "corelog_broker::broker: started",
            "corelog_broker::log::journal: in corelog_log",
            "corelog_broker::partition: leads",
        ];
        assert_eq!(logged("info"), all);
        assert_eq!(logged("corelog_broker"), all);
        assert_eq!(logged("warn,corelog_broker::log::journal=info"), [log]);
        assert_eq!(
            logged("corelog_broker::log=off,corelog_broker=info"),
            [broker, partition]
        );
        assert_eq!(
            logged("corelog_broker::log=off,corelog_broker::log=info"),
            [log]
        );
    }
}
