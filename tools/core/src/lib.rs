//! The optimised part of `corelog`: the commands that loop over records or survey all partitions, and
//! what they share with the other commands, which are in `corelog-cli`.
//!
//! An `async fn` is compiled in the crate that awaits it, so these commands return boxed futures.

mod acknowledgements;
pub mod admin;
pub mod args;
pub mod audit;
pub mod bootstrap;
pub mod cluster;
pub mod confirmation;
pub mod connection;
pub mod console;
pub mod consume;
pub mod duration;
mod escapes;
pub mod existing;
pub mod groups;
pub mod interrupt;
pub mod json_record;
mod json_text;
mod lines;
pub mod log;
pub mod logging;
pub mod mirror;
pub mod moment;
mod notices;
pub mod output;
pub mod ownership;
pub mod produce;
pub mod rate_limiter;
pub mod reassign;
pub mod remote;
pub mod replicas;
pub mod table;
pub mod tiers;
pub mod traffic;

use std::process::ExitCode;

use corelog_client::{ConfigError, ConnectError};
use futures_util::future::LocalBoxFuture;
use tokio::runtime::Runtime;

use args::UsageError;

/// Runs a command to its end. It is not generic, so that the runtime's loop is compiled here.
pub fn block_on(
    runtime: Runtime,
    command: LocalBoxFuture<'_, anyhow::Result<ExitCode>>,
) -> anyhow::Result<ExitCode> {
    let done = runtime.block_on(command);
    // Do not wait for a write to a blocked stdout.
    runtime.shutdown_background();
    done
}

/// Whether this is a usage error: an invalid client setting, conflicting arguments, or a path
/// without a log.
pub fn is_usage(error: &anyhow::Error) -> bool {
    error.downcast_ref::<ConfigError>().is_some()
        || error.downcast_ref::<UsageError>().is_some()
        || error.downcast_ref::<log::NotALog>().is_some()
        || matches!(
            error.downcast_ref::<ConnectError>(),
            Some(ConnectError::Config(_))
        )
}
