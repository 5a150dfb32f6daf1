//! Maps the names of loggers to `tracing`'s targets, and back.
//!
//! Operators see and set loggers below `corelog_broker`, such as `corelog_broker::log`. The target
//! of an event is its module's path, which begins with the name of an inner crate.

use std::fmt;

use corelog_collections::DynSort;
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{Format, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Each logger and its targets. A target within another comes first.
const TARGETS: &[(&str, &str)] = &[
    ("corelog_broker", "corelog_datadir"),
    ("corelog_broker", "corelog_server"),
    ("corelog_broker::authentication", "corelog_authentication"),
    ("corelog_broker::broker", "corelog_node"),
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

/// Released loggers below `corelog_broker` that were renamed or split: former and current name.
const RENAMED: &[(&str, &str)] = &[
    ("control", "http"),
    ("controller::active", "controller::starting_brokers"),
    ("controller::leaving", "controller::shutdown"),
    (
        "controller::quorum::keeper",
        "controller::quorum::maintenance",
    ),
    ("controller::turn", "controller::event_loop"),
    ("data_dir::journal_room", "data_dir::journal_size"),
    ("group::classic::takeover", "group::classic::migration"),
    ("listener::native::entrance", "listener::native::acceptor"),
    (
        "log::journal::early_copies",
        "log::journal::page_cache_copies",
    ),
    ("log::partition::folder", "log::partition::directory"),
    ("log::reading::lists", "log::reading::txn_indexes"),
    ("log::resources::disk_room", "log::resources::disk_space"),
    ("log::resources::end", "log::resources::lifecycle"),
    (
        "log::resources::failure_mark",
        "log::resources::failure_marker",
    ),
    ("peer::door", "peer::peer_acceptor"),
    ("peer::greeting", "peer::handshake"),
    ("replication::feeder", "replication::follower_connection"),
    ("shard::apply", "shard::images::apply"),
    ("shard::backfill", "shard::repair::backfill"),
    ("shard::batch_repair", "shard::repair::batch_repair"),
    ("shard::coordinator", "shard::coordination::coordinator"),
    (
        "shard::coordinator_log",
        "shard::coordination::coordinator_log",
    ),
    ("shard::corrupt_copies", "shard::repair::corrupt_copies"),
    ("shard::deferred_opens", "shard::images::deferred_opens"),
    ("shard::foreign_epochs", "shard::images::imported_epochs"),
    ("shard::housekeeping", "shard::maintenance::housekeeping"),
    ("shard::imported_epochs", "shard::images::imported_epochs"),
    ("shard::in_sync_changes", "shard::leaders::isr_changes"),
    ("shard::isr_changes", "shard::leaders::isr_changes"),
    ("shard::ledger", "shard::coordination::coordinator_log"),
    (
        "shard::ledger::line",
        "shard::coordination::coordinator_log::event_queue",
    ),
    ("shard::log_reports", "shard::leaders::log_reports"),
    ("shard::outdated", "shard::leaders::outdated"),
    ("shard::postponed", "shard::images::deferred_opens"),
    (
        "shard::produce_forwarding",
        "shard::routing::produce_forwarding",
    ),
    ("shard::quarantine", "shard::repair::quarantine"),
    ("shard::removals", "shard::images::removals"),
    ("shard::replica_repair", "shard::repair::replica_repair"),
    ("shard::scrub", "shard::repair::scrub"),
    ("shard::setting_aside", "shard::repair::corrupt_copies"),
    ("shard::setting_aside", "shard::repair::replica_repair"),
    ("shard::state", "shard::images::apply"),
    ("shard::tiering", "shard::maintenance::tiering"),
    ("shard::transactions", "shard::coordination::transactions"),
    (
        "shard::transactions::serve",
        "shard::coordination::transactions::event_loop",
    ),
];

/// The filter that `RUST_LOG` describes, or `default` if that is missing or invalid.
pub fn filter_from_env(default: &str) -> EnvFilter {
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).ok();
    let filter = directives.and_then(|it| EnvFilter::try_new(with_targets(&it)).ok());
    filter.unwrap_or_else(|| EnvFilter::new(with_targets(default)))
}

/// Takes directives in the syntax of `RUST_LOG`, and repeats each for the targets of its loggers.
pub fn with_targets(directives: &str) -> String {
    let directives = with_current_names(directives);
    let mut named: Vec<_> = directives
        .split(',')
        .map(split_name)
        .filter(|(name, _)| !name.is_empty())
        .collect();
    // Of two directives for one target the later wins, and that must be the more specific one.
    named.dyn_sort_by_key(|(name, _)| name.len());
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
    all.push(directives);
    all.join(",")
}

/// Repeats each directive that uses a logger's former name for its current name.
fn with_current_names(directives: &str) -> String {
    let mut all = Vec::new();
    for directive in directives.split(',') {
        all.push(directive.to_owned());
        let (name, rest) = split_name(directive);
        let Some(name) = name.strip_prefix("corelog_broker::") else {
            continue;
        };
        for (former, current) in RENAMED {
            if is_below(name, former) {
                let module = &name[former.len()..];
                all.push(format!("corelog_broker::{current}{module}{rest}"));
            }
        }
    }
    all.join(",")
}

/// Splits a directive after its logger's name.
fn split_name(directive: &str) -> (&str, &str) {
    let directive = directive.trim();
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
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

    use std::sync::Arc;
    use std::{fs, io};

    use super::*;

    /// The lines that pass these directives, without their time and level.
    fn logged_by(directives: &str, events: impl FnOnce()) -> Vec<String> {
        let (reader, writer) = io::pipe().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(Arc::new(writer))
            .with_ansi(false)
            .event_format(LineFormat)
            .with_env_filter(with_targets(directives))
            .finish();
        tracing::subscriber::with_default(subscriber, events);
        let text = io::read_to_string(reader).unwrap();
        let behind_level = |line: &str| line.split_once("INFO ").unwrap().1.to_owned();
        text.lines().map(behind_level).collect()
    }

    fn logged(directives: &str) -> Vec<String> {
        logged_by(directives, || {
            tracing::info!(target: "corelog_server::broker", "started");
            tracing::info!(target: "corelog_log::journal", "in corelog_log");
            tracing::info!(target: "corelog_replica::partition", "leads");
        })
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

    #[test]
    fn a_logger_does_not_tell_which_crate_has_its_module() {
        let events = || {
            tracing::info!(target: "corelog_server::broker::threads", "a");
            tracing::info!(target: "corelog_node::import", "a");
            tracing::info!(target: "corelog_datadir::data_dir", "a");
            tracing::info!(target: "corelog_log::recovery", "a");
            tracing::info!(target: "corelog_log::partition", "a");
            tracing::info!(target: "corelog_log::journal::commit", "a");
        };
        let modules = [
            "broker::threads",
            "broker::import",
            "data_dir",
            "log::recovery",
            "log::partition",
            "log::journal::commit",
        ];
        let lines = modules.map(|it| format!("corelog_broker::{it}: a"));
        for module in modules.into_iter().chain(["broker", "log", "log::journal"]) {
            let logger = format!("corelog_broker::{module}");
            let (own, others): (Vec<_>, Vec<_>) = lines
                .iter()
                .cloned()
                .partition(|it| it.starts_with(&logger));
            assert_eq!(logged_by(&logger, events), own);
            let without = format!("{logger}=off,corelog_broker=info");
            assert_eq!(logged_by(&without, events), others);
        }
    }

    #[test]
    fn every_crate_that_logs_has_a_logger() {
        // The first two were released under their own names. The scheduler states its target.
        let unmapped = ["objects", "tiering", "log_scheduler", "simulation"];
        for dir in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).unwrap() {
            let manifest = fs::read_to_string(dir.unwrap().path().join("Cargo.toml")).unwrap();
            let package = manifest.split('"').nth(1).unwrap().replace('-', "_");
            if manifest.contains("\ntracing.") && !unmapped.iter().any(|it| package.ends_with(it)) {
                let is_mapped = TARGETS.iter().any(|(_, it)| is_below(it, &package));
                assert!(is_mapped, "add {package} to TARGETS");
            }
        }
    }

    #[test]
    fn a_renamed_logger_is_set_by_its_former_name() {
        let events = || {
            tracing::info!(target: "corelog_server::http", "a");
            tracing::info!(target: "corelog_shard::coordination::coordinator_log::event_queue", "b");
            tracing::info!(target: "corelog_shard::coordination::coordinator_log::read", "c");
        };
        let http = "corelog_broker::http: a";
        let queue = "corelog_broker::shard::coordination::coordinator_log::event_queue: b";
        let read = "corelog_broker::shard::coordination::coordinator_log::read: c";
        for (directives, expected) in [
            ("corelog_broker::control=info", vec![http]),
            ("corelog_broker::controller=info", vec![]),
            ("corelog_broker::shard::coordinator_log", vec![queue, read]),
            ("corelog_broker::shard::ledger", vec![queue, read]),
            ("corelog_broker::shard::ledger::line=info", vec![queue]),
            ("corelog_broker::shard::ledger::read=info", vec![read]),
            ("info,corelog_broker::shard::ledger=off", vec![http]),
        ] {
            assert_eq!(logged_by(directives, events), expected, "{directives}");
        }
    }
}
