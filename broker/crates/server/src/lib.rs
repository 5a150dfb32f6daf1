//! Sets up a broker: the command line, startup, shutdown and the HTTP thread.
//!
//! Release builds do not optimise this crate. An `async fn` or a generic function is compiled in the
//! crate that uses it, so this one calls only what is boxed, or runs seldom and briefly. What runs
//! over all partitions, or for each message to the metadata thread, belongs in `corelog-node`.
//!
//! Each program passes its own version, so that a new commit does not recompile this crate.

mod arguments;
pub mod broker;
mod build_info;
mod http;
mod systemd;

use std::io::{self, Write};
use std::pin::pin;
use std::process::ExitCode;

use anyhow::{Context, Result};
use corelog_config::BrokerConfig;
use corelog_runtime::cannot;
use corelog_telemetry::logging;
use corelog_telemetry::printable::{Printable, printable_lines};
use futures_util::future::{Either, select};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::arguments::Arguments;
use crate::broker::{Addresses, Broker};
pub use crate::build_info::revision_of;
use crate::systemd::Notifier;

const EXIT_FAILURE: u8 = 1;
const EXIT_USAGE: u8 = 2;

/// The broker binary: reads the configuration, starts the broker, and shuts it down on a signal. A
/// cluster node that has lost files is restarted in-process.
///
/// Standard output carries only the listener addresses, once the broker serves; everything else
/// goes to standard error. Exit codes: 0 after a clean shutdown, 1 if startup or shutdown failed, 2
/// for an invalid command line or configuration.
pub fn run_program(version: &'static str) -> ExitCode {
    let arguments = Arguments::of_process(version);
    let (config, warnings) = match arguments.configuration(std::env::vars_os()) {
        Ok(configured) => configured,
        Err(error) => return report_error(&error, EXIT_USAGE),
    };
    if arguments.print_config {
        for warning in warnings {
            eprintln!("corelog-broker: {}", Printable(warning));
        }
        let config = Broker::settings_in_force(config);
        let printed = io::stdout().write_all(config.to_toml().as_bytes());
        return match printed.map_err(cannot("print the settings")) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => report_error(&error.into(), EXIT_FAILURE),
        };
    }
    logging::start();
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    match serve(config, version) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report_error(&error, EXIT_FAILURE),
    }
}

fn serve(config: BrokerConfig, version: &'static str) -> Result<()> {
    // Install the handlers first, so that a signal during startup is not lost.
    let mut stop = listen_for_signals()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .map_err(cannot("create the main thread's event loop"))?;
    let systemd = Notifier::new(std::env::var_os("NOTIFY_SOCKET").as_deref());
    loop {
        let started = Broker::start_reporting(
            config.clone(),
            version,
            &|| !stop.is_empty(),
            &|progress, elapsed| systemd.starting(progress, elapsed),
        );
        let Some(mut broker) = started? else {
            tracing::info!("stopped while waiting for the cluster");
            return Ok(());
        };
        print_addresses(broker.addresses());
        systemd.serving();
        match runtime.block_on(select(pin!(stop.recv()), pin!(broker.restart_needed()))) {
            Either::Left((name, _)) => {
                let name = name.context("the signal thread is gone")?;
                tracing::info!(signal = name, "stopping");
                systemd.stopping();
                broker.stop()?;
                tracing::info!("stopped");
                return Ok(());
            }
            Either::Right((reason, _)) => {
                tracing::error!("restarting, to copy lost files from the other nodes: {reason}");
                if let Err(error) = broker.stop() {
                    tracing::warn!("{error}");
                }
            }
        }
    }
}

fn print_addresses(addresses: Addresses) {
    let kafka = addresses.kafka.map(|kafka| format!("kafka {kafka}\n"));
    // A closed standard output is not fatal.
    let _ = writeln!(
        io::stdout(),
        "native {}\n{}http {}",
        addresses.native,
        kafka.unwrap_or_default(),
        addresses.http
    );
}

/// Delivers the first SIGTERM or SIGINT on the channel. A second one exits immediately, and the
/// next startup replays the journal as after a crash.
fn listen_for_signals() -> Result<mpsc::Receiver<&'static str>> {
    let (arrived, signals) = mpsc::channel(1);
    // Tokio would panic if this call were denied.
    std::os::unix::net::UnixStream::pair()
        .map_err(cannot("create sockets for signals (socketpair)"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()
        .map_err(cannot("create the event loop for signals (epoll, eventfd)"))?;
    let (mut terminate, mut interrupt) = {
        let _inside = runtime.enter();
        (
            signal(SignalKind::terminate()).map_err(cannot("install a handler for SIGTERM"))?,
            signal(SignalKind::interrupt()).map_err(cannot("install a handler for SIGINT"))?,
        )
    };
    let wait = move || {
        runtime.block_on(async {
            let first = next_signal(&mut terminate, &mut interrupt).await;
            // The receiver is gone if startup failed.
            let _ = arrived.try_send(first);
            next_signal(&mut terminate, &mut interrupt).await;
            eprintln!("corelog-broker: second signal, ending without a clean stop");
            std::process::exit(EXIT_FAILURE.into());
        });
    };
    std::thread::Builder::new()
        .name("signals".to_owned())
        .spawn(wait)
        .map_err(cannot("create the thread that waits for signals"))?;
    Ok(signals)
}

async fn next_signal(terminate: &mut Signal, interrupt: &mut Signal) -> &'static str {
    tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    }
}

fn report_error(error: &anyhow::Error, code: u8) -> ExitCode {
    // Each error's message already includes its causes.
    eprintln!("corelog-broker: {}", printable_lines(&error.to_string()));
    ExitCode::from(code)
}
