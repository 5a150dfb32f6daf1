//! `corelog console`: a read-only web page of the cluster, served by one of its clients.
//!
//! One sampler polls the cluster, and all tabs read its latest sample. It shares the command's
//! thread with the HTTP server. Records are read on a second thread, so a search delays no page.

mod api;
mod assets;
mod commands;
mod findings;
mod guard;
mod metrics;
pub(crate) mod server;
mod timestamps;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use axum::middleware::{from_fn_with_state, map_response};
use axum::routing::get;
use clap::Args;
use corelog_cli_core::console::{error, history, records, sample, sampler, with_call_timeout};
use corelog_cli_core::rate_limiter::byte_rate;
use corelog_client::Admin;
use serde_json::json;

use crate::admin::connect;
use crate::args::Global;
use crate::duration::duration;
use crate::interrupt::Interrupt;
use crate::output;
use commands::Commands;
use guard::Token;
use records::Records;
use sample::Sample;
use sampler::Sampler;
use timestamps::TimestampCache;

#[derive(Debug, Args)]
pub(crate) struct ConsoleArguments {
    /// The loopback address to serve on [default: 127.0.0.1:9180, or a free port if that is taken].
    #[arg(long, value_name = "IP:PORT", value_parser = server::loopback_address)]
    listen: Option<SocketAddr>,
    /// The time between two samples of the cluster, from 100ms to 1m. It grows if sampling is slow.
    #[arg(long, value_name = "DURATION", value_parser = interval, default_value = "5s")]
    interval: Duration,
    /// The bytes per second that all searches together may read.
    #[arg(long, value_name = "BYTES", value_parser = byte_rate, default_value = "32MiB")]
    search_rate: u64,
    /// Serve /metrics on this address, without authentication. It has the number of findings of each
    /// kind, for Prometheus's alerts.
    #[arg(long, value_name = "IP:PORT")]
    http_listen: Option<SocketAddr>,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(60);
    let interval = duration(text).ok().filter(|it| allowed.contains(it));
    interval.ok_or("expected a duration from 100ms to 1m")
}

/// What the request handlers share.
struct Console {
    cluster_id: String,
    started_at: i64,
    admin: Admin,
    sampler: Sampler,
    records: Records,
    timestamps: TimestampCache,
    commands: Commands,
    traffic: api::LatestTraffic,
}

pub(crate) async fn run(arguments: &ConsoleArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let listener = server::bind(arguments.listen).await?;
    let mut admin = connect(global).await?;
    let cluster = admin.describe_cluster().await?;
    // The first sample also opens the connections, so it gets the timeout of other commands.
    let first = Sample::take(&mut admin, global, None, arguments.interval).await?;
    let console = Arc::new(Console {
        cluster_id: cluster.cluster_id,
        started_at: first.at,
        admin: with_call_timeout(&admin, global),
        sampler: Sampler::new(first, arguments.interval),
        records: Records::start(global.config(&[]), arguments.search_rate)?,
        timestamps: TimestampCache::default(),
        commands: Commands::new(global),
        traffic: api::LatestTraffic::default(),
    });
    let metrics_url = match arguments.http_listen {
        Some(address) => Some(metrics::start(address, Arc::clone(&console)).await?),
        None => None,
    };
    let metrics_url = metrics_url.map(|it| format!("http://{it}/metrics"));
    let token = Token::random();
    let url = format!("http://{}/#{token}", listener.local_addr()?);
    let router = api::routes(Arc::clone(&console))
        .merge(console.records.routes())
        .fallback_service(get(assets::serve))
        .layer(map_response(error::as_json))
        .layer(from_fn_with_state(token, guard::protect));

    let mut interrupt = Interrupt::listen()?;
    let (id, brokers) = (&console.cluster_id, cluster.brokers.len());
    let started =
        json!({ "cluster_id": id, "brokers": brokers, "url": url, "metrics_url": metrics_url });
    output::print(global.format, &started, |out| {
        let plural = if brokers == 1 { "" } else { "s" };
        writeln!(
            out,
            "cluster {id}, {brokers} broker{plural}: open {url} (Ctrl-C stops the console)"
        )?;
        (metrics_url.iter()).try_for_each(|it| writeln!(out, "serving {it}"))
    })?;
    tokio::select! {
        () = server::serve(listener, router) => {}
        () = console.sampler.run(&console.admin, global) => {}
        () = interrupt.came() => {}
    }
    Ok(ExitCode::SUCCESS)
}
