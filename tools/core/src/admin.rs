//! Timeouts of the admin commands: short for connecting, long for the operation itself.

use std::future::Future;
use std::io::{IsTerminal, stderr};
use std::pin::pin;
use std::time::Duration;

use corelog_client::{Admin, ClientConfig, ConnectError};

use crate::args::Global;
use crate::output;

pub(crate) const API_TIMEOUT: &str = "default.api.timeout.ms";

/// Timeout for the first connection to a broker.
const FOUND_WITHIN_MS: u64 = 5_000;
/// Delay before an interactive command reports that it is still waiting.
const SILENCE: Duration = Duration::from_secs(3);

/// Timeout for retries and for read-only requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for changes. The broker responds once every shard has applied the change, which takes
/// minutes for thousands of partitions on a slow disk.
const DONE_WITHIN: Duration = Duration::from_secs(600);

/// Connects an admin client. Timeouts set on the command line take precedence.
pub async fn connect(global: &Global) -> Result<Admin, ConnectError> {
    let config = global.config(&[(API_TIMEOUT, FOUND_WITHIN_MS.to_string())]);
    connect_with(global, &config).await
}

/// Like [`connect`], with `address` as the only bootstrap server.
pub(crate) async fn connect_to(global: &Global, address: &str) -> Result<Admin, ConnectError> {
    let config = global.config(&[(API_TIMEOUT, FOUND_WITHIN_MS.to_string())]);
    connect_with(global, &config.set("bootstrap.servers", address)).await
}

async fn connect_with(global: &Global, config: &ClientConfig) -> Result<Admin, ConnectError> {
    let admin = Admin::new(config).await?;
    Ok(match global.sets(API_TIMEOUT) {
        true => admin,
        false => admin.with_timeouts(RESPONSE_TIMEOUT, DONE_WITHIN),
    })
}

/// Awaits `work`, printing a notice if it is slow and stderr is a terminal.
pub async fn watched<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    if stderr().is_terminal() {
        tokio::select! {
            done = &mut work => return done,
            () = tokio::time::sleep(SILENCE) => output::print_stderr(
                "corelog: still waiting for the broker; Ctrl-C ends this command, not what the broker does"
            ),
        }
    }
    work.await
}
