//! `corelog mirror`: starts its commands, and serves the copier's metrics.

use std::process::ExitCode;

use anyhow::Context;
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
pub(crate) use corelog_cli_core::mirror::arguments::MirrorCommand;
use corelog_cli_core::mirror::arguments::RunArguments;
use corelog_cli_core::mirror::copier::{self, MetricsPage, print_event};
use corelog_cli_core::mirror::{cut_over, status};
use serde_json::json;
use tokio::net::TcpListener;

use crate::args::Global;
use crate::console::server::serve;

pub(crate) async fn run(command: &MirrorCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        MirrorCommand::Run(arguments) => copy(arguments, global).await,
        MirrorCommand::Status { topics } => status::run(topics, global).await,
        MirrorCommand::Promote(arguments) => cut_over::promote(arguments, global).await,
        MirrorCommand::Failover(arguments) => cut_over::fail_over(arguments, global).await,
    }
}

async fn copy(arguments: &RunArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let page = MetricsPage::default();
    if let Some(address) = arguments.http_listen.filter(|_| !arguments.dry_run) {
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("cannot listen on {address} (--http-listen chooses another address)")
        })?;
        let address = listener.local_addr()?;
        let message = format!("serving http://{address}/metrics");
        print_event(
            global.format,
            "listening",
            &message,
            json!({ "address": address }),
        );
        let page = page.clone();
        let metrics =
            move || std::future::ready(([(CONTENT_TYPE, "text/plain; version=0.0.4")], page.get()));
        tokio::spawn(serve(
            listener,
            Router::new().route("/metrics", get(metrics)),
        ));
    }
    copier::run(arguments, global, &page).await
}
