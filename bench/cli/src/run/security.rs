//! Decides which clients get which TLS and SASL settings.

use std::path::Path;

use anyhow::Result;
use clap::CommandFactory;
use clap::parser::ValueSource;
use corelog_bench_load::client::init_kafka_security;
use corelog_bench_load::servers::{Against, Servers};
use corelog_testbed::security;

use crate::args::Args;

/// Applies the flags for TLS and SASL to all clients that the process starts.
pub(crate) fn init_security(args: &Args) -> Result<()> {
    if let Some(dir) = &args.secure {
        return security::init_own_brokers(dir);
    }
    let mut servers = Vec::from_iter(args.brokers.clone());
    if let Some(Against::Servers(against)) = &args.against {
        servers.push(against.clone());
    }
    if servers.iter().any(Servers::are_kafka)
        && let Some(path) = kafka_properties(args, &servers)
    {
        init_kafka_security(&servers, path)?;
    }
    match &args.client_config {
        Some(path) if servers.iter().any(Servers::are_native) => {
            let lists = servers.iter().map(|it| it.list().to_owned());
            security::init_external_brokers(lists.collect(), path)
        }
        _ => Ok(()),
    }
}

fn kafka_properties<'a>(args: &'a Args, servers: &[Servers]) -> Option<&'a Path> {
    // A password that is meant for Corelog must not go to the broker that it is compared with.
    let common = args.client_config.as_deref().filter(|_| {
        let source = Args::command().get_matches().value_source("client_config");
        source == Some(ValueSource::CommandLine) && !servers.iter().any(Servers::are_native)
    });
    args.kafka_config.as_deref().or(common)
}
