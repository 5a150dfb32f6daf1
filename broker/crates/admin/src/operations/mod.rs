//! What admin requests do, whatever their protocol.
//!
//! An operation checks the client's right once, and audits what it changes. Some requests are
//! translated with the help of the metadata, which a client without the right must not probe. For
//! these the check comes first and returns a value that the operation requires, such as
//! [`cluster::ClusterAdmin`].

mod audit;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod groups;
pub(crate) mod partitions;
pub(crate) mod security;
pub(crate) mod share_groups;
pub(crate) mod topics;
pub(crate) mod transactions;

use corelog_listener::Access;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome, TopicError};

/// One result for each item of a command, in order.
pub(crate) type ItemResults<T> = Vec<Result<T, TopicError>>;

/// Sends the items that were not denied as one `command`. A denied item keeps its error.
async fn send_permitted<I, T>(
    access: &Access,
    items: impl Iterator<Item = Result<I, TopicError>>,
    command: impl FnOnce(Vec<I>) -> Command,
    results: fn(Outcome) -> ItemResults<T>,
) -> Result<ItemResults<T>, ControllerError> {
    let mut permitted = Vec::new();
    let checks: ItemResults<()> = items.map(|it| it.map(|it| permitted.push(it))).collect();
    let is_all_denied = permitted.is_empty() && !checks.is_empty();
    let executed = match is_all_denied {
        true => Vec::new(),
        false => results(audit::send_audited(access, command(permitted)).await?),
    };
    let mut executed = executed.into_iter();
    let merged = checks.into_iter().filter_map(|check| match check {
        Ok(()) => executed.next(),
        Err(denial) => Some(Err(denial)),
    });
    Ok(merged.collect())
}

fn wrong_outcome(outcome: &Outcome) -> ! {
    unreachable!("the controller's response does not match the command: {outcome:?}")
}
