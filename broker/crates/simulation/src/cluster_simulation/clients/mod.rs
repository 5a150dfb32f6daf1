//! Simulated clients of the native protocol. They run on the test's machine, so they also reach
//! brokers that are partitioned from their peers. [`direct`] bypasses the protocol.

pub(super) mod admin;
pub(super) mod auditor;
pub(super) mod client;
pub(super) mod committer;
pub(super) mod connection;
pub(super) mod direct;
pub(super) mod inspector;
mod log;
mod member;
pub(super) mod mirror;
pub(super) mod moves;
pub(super) mod operator;
mod pipeline;
pub(super) mod producer;
pub(super) mod reader;
pub(super) mod restore;
mod scrubber;
pub(super) mod security;
pub(super) mod share;
pub(super) mod tiered;
pub(super) mod topics;
pub(super) mod transactions;
pub(super) mod unchecked;

use std::rc::Rc;

use corelog_runtime::{Task, spawn, timeout};

use super::cluster::Cluster;
use super::random::once_in;
use super::runner::SETTLE_TIMEOUT;
use client::Client;

/// Starts the clients, which run until dropped. The seed omits some of them.
pub(super) async fn start(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let (client, plan) = (|| Client::new(cluster), &cluster.plan);
    let mut first = client();
    let mut creation = spawn(async move { admin::create_lasting(&mut first).await });
    if !plan.has_early_faults && timeout(SETTLE_TIMEOUT, &mut creation).await.is_err() {
        cluster.fail("no topic can be created".to_owned());
    }
    let mut clients = vec![
        creation,
        spawn(producer::run_plain(client())),
        spawn(producer::run_idempotent(client())),
        spawn(reader::run(client())),
        spawn(committer::run(client())),
        spawn(transactions::run(client())),
    ];
    if once_in(2) {
        clients.push(spawn(admin::run(client())));
    }
    if once_in(2) {
        clients.push(spawn(reader::delete_records(client())));
    }
    if once_in(2) {
        clients.extend(["one", "other"].map(|name| spawn(member::run(client(), name))));
    }
    if plan.nodes > 1 && !plan.is_planned_only && once_in(2) {
        clients.push(spawn(operator::change_voters(client())));
    }
    if plan.has_moves {
        clients.push(spawn(moves::run(client())));
    }
    clients
}

/// Starts the clients for the disk corruption scenario. They use acks=all, so every acknowledged
/// record must survive.
pub(super) fn start_strict(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let client = || Client::new(cluster);
    let mut clients = vec![
        spawn(pipeline::run(client())),
        spawn(reader::run(client())),
        spawn(reader::run(Client::in_every_rack(cluster))),
        spawn(committer::run(client())),
        spawn(transactions::run(client())),
    ];
    if once_in(4) {
        clients.push(spawn(reader::delete_records(client())));
    }
    clients
}
