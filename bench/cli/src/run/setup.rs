//! Prepares the process for any kind of run: its clients' settings, TLS and SASL, and the watchdogs
//! of external brokers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::CommandFactory;
use clap::parser::ValueSource;
use corelog_bench_load::client::init_kafka_security;
use corelog_bench_load::servers::Servers;
use corelog_bench_load::watchdog;
use corelog_client::ClientConfig;
use corelog_testbed::security;

use crate::args::Args;
use crate::plan::client_settings;

const BROKER_TIMEOUT_S: u64 = 10;

pub(crate) fn set_up(args: &mut Args) -> Result<()> {
    let files = [native_properties(args), kafka_properties(args)];
    let files = Vec::from_iter(files.into_iter().flatten().map(PathBuf::from));
    warn_once(&client_settings::resolve(args, &files)?);
    init_security(args)?;
    // These two are made for brokers that are killed.
    let default = (!args.verify && !args.probe).then_some(BROKER_TIMEOUT_S);
    let timeout = args
        .clients
        .broker_timeout
        .or(default)
        .map(Duration::from_secs);
    let mut servers = args.external_servers().into_iter();
    servers.try_for_each(|it| watchdog::start(it, timeout))
}

/// Skips the warnings that an earlier round has given.
pub(super) fn warn_once(warnings: &[String]) {
    static GIVEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut given = GIVEN.lock().unwrap_or_else(PoisonError::into_inner);
    for warning in warnings {
        if given.insert(warning.clone()) {
            tracing::warn!("{warning}");
        }
    }
}

/// Applies the flags for TLS and SASL to all clients that the process starts.
fn init_security(args: &Args) -> Result<()> {
    if let Some(dir) = &args.secure {
        return security::init_own_brokers(dir);
    }
    let servers = args.external_servers();
    if let Some(path) = kafka_properties(args).filter(|_| servers.iter().any(Servers::are_kafka)) {
        let connections = ClientConfig::connections_from_file(path)?;
        init_kafka_security(&servers, &connections).with_context(|| path.display().to_string())?;
    } else if let Some((servers, connections)) = args.clients.driver_security.clone() {
        init_kafka_security(&[servers], &connections).context("--driver")?;
    }
    native_properties(args).map_or(Ok(()), |path| {
        let lists = servers.iter().map(|it| it.list().to_owned());
        security::init_external_brokers(lists.collect(), path)
    })
}

fn native_properties(args: &Args) -> Option<&Path> {
    let is_needed = args.external_servers().iter().any(Servers::are_native);
    args.client_config.as_deref().filter(|_| is_needed)
}

fn kafka_properties(args: &Args) -> Option<&Path> {
    // A password that is meant for Corelog must not go to the broker that it is compared with.
    let common = args.client_config.as_deref().filter(|_| {
        let source = Args::command().get_matches().value_source("client_config");
        source == Some(ValueSource::CommandLine) && native_properties(args).is_none()
    });
    args.kafka_config.as_deref().or(common)
}
