//! `corelog-bench --verify`: checks the broker's guarantees end to end, under injected faults.
//!
//! | file | holds |
//! |---|---|
//! | `options`, `plan` | the flags, and their validation |
//! | `rig`, `run` | what every verification runs on, and what its clients share |
//! | `cluster` | the brokers, one or several, with fault injection |
//! | `process`, `port` | the child processes, and their ports |
//! | `waiting`, `reading` | waits for a condition, and the final read |
//! | `records`, `history` | producers and the log checker, for the next two |
//! | `groups` | consumers and their checkers for one broker |
//! | `replicated` | consumers for `--cluster` |
//! | `transactions` | clients and checker for `--transactions` |
//! | `streams` | application and checker for `--streams` |
//! | `faults`, `outcome` | the violations found, and what the caller shows |

mod cluster;
mod faults;
mod groups;
mod history;
mod options;
mod outcome;
mod plan;
mod port;
mod process;
mod reading;
mod records;
mod replicated;
mod rig;
mod run;
mod streams;
mod transactions;
mod waiting;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{ConsumerRecord, Offset, PartitionIndex};
use corelog_testbed::{cores, interrupt};
use tokio::task::JoinSet;

use plan::VerifyPlan;

pub use options::{ClusterArgs, Options};
pub use outcome::Outcome;
pub use process::serve_if_called;

/// Interval between progress checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the verification that the options ask for.
pub fn run(options: &Options) -> Result<Outcome> {
    let plan = VerifyPlan::new(options, &cores::available())?;
    interrupt::watch()?;
    match &plan.cluster {
        _ if options.transactions => Outcome::new(&transactions::run(&plan)?, options),
        Some(_) if options.streams => Outcome::new(&streams::run(&plan)?, options),
        Some(cluster) => Outcome::new(&replicated::run(&plan, cluster)?, options),
        None => Outcome::new(&groups::run(&plan)?, options),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ends at the first error.
async fn join(mut clients: JoinSet<Result<()>>) -> Result<()> {
    while let Some(ended) = clients.join_next().await {
        ended.context("a client panicked")??;
    }
    Ok(())
}

/// A record's partition and offset.
fn place(record: &ConsumerRecord) -> (usize, usize) {
    (index(record.partition), position(record.offset))
}

fn position(offset: Offset) -> usize {
    usize::try_from(offset.get()).unwrap_or(0)
}

fn index(partition: PartitionIndex) -> usize {
    usize::try_from(partition.get()).unwrap_or(0)
}
