//! `corelog mirror`: starts its commands, and serves the copier's metrics.
//!
//! What runs only once is here. The running copier is in [`corelog_cli_core::mirror`].

mod arguments;
mod comparison;
mod cut_over;
mod preflight;
mod reverse;
mod status;
mod verify;
mod waiting;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::routing::get;
use corelog_cli_core::mirror::copier::{self, MetricsPage, print_event};
use corelog_cli_core::mirror::source::metadata::SourceMetadata;
use corelog_cli_core::mirror::source::{Source, SourceError};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::admin::connect;
use crate::args::{Format, Global};
use crate::console::server::{self, PROMETHEUS_TEXT};
use crate::output;
pub(crate) use arguments::MirrorCommand;
use arguments::RunArguments;
use preflight::Preflight;

/// How long the source may be unreachable at the start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_RETRY: Duration = Duration::from_millis(500);

pub(crate) async fn run(command: &MirrorCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        MirrorCommand::Run(arguments) => copy(arguments, global).await,
        MirrorCommand::Status(arguments) => status::run(arguments, global).await,
        MirrorCommand::Verify(arguments) => verify::run(arguments, global).await,
        MirrorCommand::Promote(arguments) => cut_over::promote(arguments, global).await,
        MirrorCommand::Failover(arguments) => cut_over::fail_over(arguments, global).await,
        MirrorCommand::Reverse(arguments) => reverse::run(arguments, global).await,
    }
}

async fn copy(arguments: &RunArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let page = serve_metrics(arguments, global).await?;
    let source = arguments.source.open()?;
    let admin = connect(global).await?;
    let metadata = first_metadata(&source)
        .await
        .context("cannot read the source")?;
    let check = Preflight::run(&source, &admin, arguments, &metadata).await?;
    if arguments.dry_run {
        let printed = output::print(global.format, &check, |out| check.write(out));
        return output::finish(
            printed,
            ExitCode::from(u8::from(!check.problems.is_empty())),
        );
    }
    match global.format {
        Format::Text => check.write(&mut output::stdout())?,
        Format::Json => print_event(
            Format::Json,
            "check",
            "checked the topics",
            serde_json::to_value(&check)?,
        ),
    }
    drop(metadata.topics);
    copier::run(source, metadata.cluster_id, admin, arguments, global, &page).await
}

async fn first_metadata(source: &Source) -> Result<SourceMetadata, SourceError> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match source.metadata(None).await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => {
                sleep(START_RETRY).await
            }
            result => return result,
        }
    }
}

async fn serve_metrics(arguments: &RunArguments, global: &Global) -> anyhow::Result<MetricsPage> {
    let page = MetricsPage::default();
    if let Some(address) = arguments.http_listen.filter(|_| !arguments.dry_run) {
        let served = page.clone();
        let metrics = move || std::future::ready((PROMETHEUS_TEXT, served.get()));
        let routes = Router::new().route("/metrics", get(metrics));
        let address = server::serve_metrics(address, routes).await?;
        let message = format!("serving http://{address}/metrics");
        print_event(
            global.format,
            "listening",
            &message,
            json!({ "address": address }),
        );
    }
    Ok(page)
}
