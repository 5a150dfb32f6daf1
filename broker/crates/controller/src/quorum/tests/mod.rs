#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod cluster;
mod leaders;
mod membership;
mod model;
mod partial_faults;
mod random;
mod restored;

use corelog_protocol::BrokerId;

use super::{MembersError, Quorum};

/// Removes the broker's newest member that this node knows.
async fn remove_member(quorum: &Quorum, broker: BrokerId) -> Result<(), MembersError> {
    let members = quorum.members();
    match members.nodes.values().rfind(|it| it.broker == broker) {
        Some(member) => quorum.remove_member(*member).await,
        None => Ok(()),
    }
}
