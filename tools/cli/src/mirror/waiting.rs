//! Repeats a check until it passes, and says why it waits.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, anyhow};
use corelog_cli_core::mirror::source::SourceError;
use tokio::time::{Instant, sleep, timeout};

use crate::args::Format;
use crate::output;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
const NOTICE_INTERVAL: Duration = Duration::from_secs(5);

/// An error of one topic that waiting does not cure.
#[derive(Debug)]
struct Refused(String, String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0, self.1)
    }
}

impl std::error::Error for Refused {}

pub(super) fn refused(topic: &str, problem: impl ToString) -> anyhow::Error {
    Refused(topic.to_owned(), problem.to_string()).into()
}

pub(super) async fn until<T>(
    limit: Duration,
    format: Format,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut reason = anyhow!("the source or this cluster does not answer");
    let polling = async {
        let mut next_notice = Instant::now();
        loop {
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if error.is::<Refused>()
                || error
                    .downcast_ref()
                    .is_some_and(|it: &SourceError| !it.is_retriable())
            {
                return Err(error);
            }
            if format == Format::Text && Instant::now() >= next_notice {
                output::print_stderr(format_args!("corelog: waiting: {}", output::chain(&error)));
                next_notice = Instant::now() + NOTICE_INTERVAL;
            }
            reason = error;
            sleep(POLL_INTERVAL).await;
        }
    };
    match timeout(limit, polling).await {
        Ok(result) => result,
        Err(_) => Err(reason).context(format!("the timeout of {limit:?} has passed")),
    }
}
