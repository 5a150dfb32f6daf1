//! Brokers stop, lose batches or segments of one partition, and are repaired. Afterwards all replicas
//! must hold every record that any of them had left, and no consumer may skip one meanwhile.
//!
//! At most one replica loses its end, because only two need have the newest records. Where all three
//! are repaired there are no transactions, whose outcome a lost marker would change.
//!
//! A repair that left no [`Trace`] is found only by the scrub, and consumers may skip its hole until
//! then. Nothing tells such a hole from compaction, or a leader's late start from DeleteRecords, so
//! those cases are left out.
//!
//! Two cases in which released builds have repaired all three replicas are left out too, because some
//! records are then kept only in the quarantine: a compacted log, and a log that ends before the
//! moved start of another.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use corelog_protocol::{Acks, Offset};
use corelog_runtime::{Task, spawn, timeout};

use super::super::clients::client::{Client, Target};
use super::super::clients::producer::{self, Batch};
use super::super::clients::{admin, inspector, reader, transactions};
use super::super::cluster::Cluster;
use super::super::comparison::compare_replicas;
use super::super::faults;
use super::super::model::{KEYS, PartitionId, key_of};
use super::super::plan::{Node, node_of};
use super::super::random::{any, draw, once_in, pause, pick, shuffled};
use super::super::runner::SETTLE_TIMEOUT;
use super::super::waiting::within;
use super::offline_repair::{Damage, StoppedLog, Trace};
use super::{crash, prefer};

pub(super) const COVERAGE: &[&str] = &[
    "different holes in all replicas",
    "kills",
    "leader transfers",
    "lost batches",
    "lost ends",
    "lost oldest segments",
    "lost segments",
    "power cuts",
    "records given up",
    "repairs of compacted logs",
    "repairs of the last leader",
    "transactions aborted",
];
/// Five such records fill a segment.
const VALUE_BYTES: usize = 3_000;

struct Story<'a> {
    cluster: &'a Rc<Cluster>,
    id: PartitionId,
    trace: Trace,
    is_compacted: bool,
    has_transactions: bool,
}

pub(super) async fn run(cluster: &Rc<Cluster>, trace: Trace) {
    let has_directory = matches!(trace, Trace::Mark | Trace::Quarantine);
    let is_compacted = has_directory && once_in(4);
    let (name, configs) = match is_compacted {
        true => ("compacted", &admin::COMPACTED[..]),
        false => ("lasting-sync", &[][..]),
    };
    let topics = vec![admin::topic(name, 1, 3, configs)];
    let id = admin::set_up(&mut Client::new(cluster), topics).await[0];
    let story = Story {
        cluster,
        id,
        trace,
        is_compacted,
        has_transactions: has_directory && !is_compacted && once_in(3),
    };
    let _clients = story.start_clients();
    for _ in 0..pick(&[1, 1, 1, 1, 2]) {
        story.fill().await;
        story.repair_and_heal().await;
    }
}

impl Story<'_> {
    fn start_clients(&self) -> Vec<Task<()>> {
        let (cluster, id) = (Rc::clone(self.cluster), self.id);
        let client = || Client::new(self.cluster);
        let mut clients = vec![spawn(reader::run(Client::in_every_rack(&cluster)))];
        clients.push(match self.is_compacted {
            // Later records of the other keys would make up for a hole.
            true => spawn(async move {
                let mut client = Client::new(&cluster);
                loop {
                    write(&cluster, &mut client, id, 0).await;
                    pause(10..150).await;
                }
            }),
            false => spawn(producer::run_idempotent(client())),
        });
        if self.has_transactions {
            clients.push(spawn(transactions::run(client())));
        }
        clients
    }

    /// Writes a few segments, often in several leader epochs.
    async fn fill(&self) {
        let (cluster, id) = (self.cluster, self.id);
        for _ in 0..3 {
            self.write_every_key().await;
            if once_in(3) {
                prefer(cluster, id, any(cluster.nodes()).unwrap()).await;
            }
            pause(0..if self.is_compacted { 400 } else { 100 }).await;
        }
        if !self.is_compacted && once_in(5) {
            let below = Offset::new(draw(1..10) as i64);
            reader::delete_below(&mut Client::new(cluster), id, below).await;
        }
        self.until_complete(true).await;
    }

    async fn write_every_key(&self) {
        let mut client = Client::new(self.cluster);
        within(self.cluster, "an acknowledgement", async {
            for key in 0..KEYS as u8 {
                while !write(self.cluster, &mut client, self.id, key).await {}
            }
        })
        .await;
    }

    async fn repair_and_heal(&self) {
        let (cluster, id) = (self.cluster, self.id);
        let end = cluster.model().partitions.committed_end(id);
        let mut stopped = shuffled(cluster.nodes());
        stopped.truncate(pick(&[1, 1, 2, 3, 3]));
        let mut last_leader = None;
        for &node in &stopped {
            last_leader = cluster.state(id).unwrap().leader.or(last_leader);
            within(cluster, "a clean stop", faults::stop(cluster, node)).await;
        }
        let mut repaired = shuffled(stopped.clone());
        let needs_intact_replica =
            self.has_transactions || self.is_compacted && self.trace != Trace::Mark;
        repaired.truncate(pick(&[1, 2, 3, 3]).min(3 - usize::from(needs_intact_replica)));
        let is_alone = stopped.len() == 1;
        if !is_alone && last_leader.is_some_and(|it| repaired.contains(&node_of(it))) {
            cluster.model().count("repairs of the last leader");
        }
        let damages = self.repair(&repaired, end, is_alone);

        for node in shuffled(stopped) {
            cluster.put_in_service(node);
            pause(0..pick(&[5, 100, 600])).await;
        }
        let may_lead = self.trace != Trace::Nothing || !damages.contains(&Damage::OldestSegments);
        for _ in 0..if may_lead { draw(0..3) } else { 0 } {
            pause(0..pick(&[20, 300])).await;
            match once_in(2) {
                true => crash(cluster).await,
                false => prefer(cluster, id, pick(&repaired)).await,
            }
        }
        if self.is_compacted && !cluster.model().repairs(id).given_up.is_empty() {
            // Only some replicas may have removed the older records of a lost one's key.
            self.write_every_key().await;
        }
        self.until_complete(is_alone && self.trace != Trace::Nothing)
            .await;
        cluster.model().repairs(id).incomplete.clear();
        prefer(cluster, id, pick(&repaired)).await;
        cluster.model().repairs(id).unnoticed.clear();
    }

    /// Damages and repairs the logs below `end`, and tells the model what is gone.
    fn repair(&self, nodes: &[Node], end: Offset, is_alone: bool) -> Vec<Damage> {
        let (cluster, id, trace) = (self.cluster, self.id, self.trace);
        let mut kinds = vec![Damage::Batch, Damage::Segment];
        if is_alone || trace != Trace::Nothing {
            kinds.extend([Damage::OldestSegments, Damage::End]);
        }
        if trace != Trace::Mark && nodes.len() == cluster.plan.nodes {
            let spared = pick(&[Damage::OldestSegments, Damage::End]);
            kinds.retain(|it| *it != spared);
        }
        let (is_same, mut last, mut damages) = (once_in(3), None, Vec::new());
        let mut left = BTreeSet::new();
        for &node in nodes {
            let log = StoppedLog { cluster, node, id };
            let before = log.offsets();
            let offset = any(before.range(..end)).copied().unwrap_or_default();
            let same = last.filter(|(kind, _)| is_same && kinds.contains(kind));
            let (kind, offset) = *last.insert(same.unwrap_or((pick(&kinds), offset)));
            let damage = [kind, Damage::Batch]
                .into_iter()
                .find(|it| log.damage(*it, offset));
            cluster.check(log.repair(trace));
            let after = log.offsets();
            let lost = Vec::from_iter(before.difference(&after).map(|it| it.get()));
            cluster.log_event(
                node,
                format_args!("is repaired: {damage:?}, {trace:?}, without {lost:?}"),
            );
            left.extend(after);
            kinds.retain(|it| *it != Damage::End || kind != Damage::End);
            damages.extend(damage);
            let mut model = cluster.model();
            let repairs = model.repairs(id);
            repairs.incomplete.insert(node);
            repairs.has_rebuilt_epochs |= trace != Trace::Mark;
            repairs.has_rebuilt_markers |= damage == Some(Damage::Batch) && lost.is_empty();
            if trace == Trace::Nothing {
                repairs.unnoticed.extend(lost.into_iter().map(Offset::new));
            }
        }
        self.count(&damages);
        if nodes.len() == cluster.plan.nodes {
            self.give_up_all_but(&left);
        }
        damages
    }

    fn give_up_all_but(&self, left: &BTreeSet<Offset>) {
        let offsets = (0..left.last().unwrap().get()).map(Offset::new);
        let mut model = self.cluster.model();
        let repairs = model.repairs(self.id);
        repairs
            .given_up
            .extend(offsets.filter(|it| !left.contains(it)));
        match repairs.given_up.is_empty() {
            true => model.count("different holes in all replicas"),
            false => repairs.has_rebuilt_epochs = true,
        }
    }

    fn count(&self, damages: &[Damage]) {
        let mut model = self.cluster.model();
        for damage in damages {
            model.count(match damage {
                Damage::Batch => "lost batches",
                Damage::Segment => "lost segments",
                Damage::OldestSegments => "lost oldest segments",
                Damage::End => "lost ends",
            });
            if self.is_compacted {
                model.count("repairs of compacted logs");
            }
        }
    }

    /// Waits until all replicas are in sync and equal. With `at_once`, the first implies the second.
    async fn until_complete(&self, at_once: bool) {
        let (cluster, waits_for) = (self.cluster, RefCell::default());
        let mut client = Client::new(cluster);
        let compared = timeout(SETTLE_TIMEOUT, async {
            loop {
                inspector::until_healthy(&mut client, &waits_for).await;
                // A replica that wins a log comparison is in the ISR while it fills its hole.
                let leader = cluster.leader(self.id).unwrap();
                let is_filling = cluster
                    .model()
                    .repairs(self.id)
                    .incomplete
                    .contains(&leader);
                match compare_replicas(cluster, self.id, &waits_for).await {
                    Err(why) if !at_once || is_filling => drop(waits_for.replace(why)),
                    compared => return compared,
                }
                pause(100..300).await;
            }
        });
        let late = |_| Err(format!("long after a repair, {}", waits_for.take()));
        cluster.check(compared.await.unwrap_or_else(late));
    }
}

/// Produces one record with this key, and returns whether that was acknowledged.
async fn write(cluster: &Cluster, client: &mut Client, id: PartitionId, key: u8) -> bool {
    // A record's key follows from its number, so the numbers in between stay unused.
    while key_of(cluster.model().records.send(id, None) + 1) != key {}
    let batch = Batch::of_sizes(client, id, None, None, [VALUE_BYTES]);
    producer::send(client, 1, Target::Leader(id), &batch, Acks::All).await
}
