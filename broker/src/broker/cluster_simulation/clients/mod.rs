//! Clients of the native protocol. They run on the test's machine, which reaches every broker, also one that
//! the others cannot reach.

mod admin;
mod client;
mod committer;
pub(super) mod inspector;
pub(super) mod operator;
mod producer;
mod transactions;
mod wire;

use std::rc::Rc;

use super::cluster::Cluster;
use crate::runtime::{Task, spawn};
use client::Client;

/// They go on until they are dropped.
pub(super) fn start(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let client = || Client::new(cluster);
    let mut clients = vec![
        spawn(admin::run(client())),
        spawn(producer::run_plain(client())),
        spawn(producer::run_idempotent(client())),
        spawn(committer::run(client())),
        spawn(transactions::run(client())),
    ];
    if cluster.plan.nodes > 1 {
        clients.push(spawn(operator::change_voters(client())));
    }
    clients
}
