//! Some or all disks run full. Metadata changes, offset commits, the end of a transaction and
//! restarts must still work. Then one [`Remedy`] must bring every replica back, without a restart.

use std::pin::pin;
use std::rc::Rc;

use corelog_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::TransactionOutcome;
use corelog_runtime::spawn;
use futures_util::future::{join, join_all, select};

use super::super::clients::client::Client;
use super::super::clients::producer::{self, Sequences};
use super::super::clients::{admin, inspector, reader, transactions};
use super::super::cluster::Cluster;
use super::super::model::{ExitKind, PartitionId, Transaction};
use super::super::plan::Node;
use super::super::random::{draw, once_in, pause, pick, shuffled};
use super::super::waiting::{poll, within};
use super::disks::Disks;
use super::until_healthy;
use super::workload::{self, BATCH_BYTES, BULK, Group};

/// A topic with few records, none of which may be deleted.
const QUIET: &str = "quiet";
/// A small disk has space for between one and one and a half times this many batches.
const SMALL_DISK_BATCHES: u64 = 18;
/// Batches of this size go through the journal, and take what the large ones leave.
const SMALL_BATCH_BYTES: u64 = 20 << 10;

pub(super) const COVERAGE: &[&str] = &[
    "clusters with all disks full",
    "clusters with some disks full",
    "disks filled by another program",
    "disks filled by records",
    "markers on full disks",
    "starts on full disks",
];

/// What `broker/docs/full_disk.md` advises for a full disk.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Remedy {
    DeleteTopic,
    DeleteRecords,
    LowerRetention,
    LargerVolumes,
    MoreBrokers,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Cause {
    Records,
    /// Another program takes all free space once.
    OtherFile,
    /// Until the remedy, it also takes whatever becomes free.
    GrowingFile,
}

pub(super) async fn run(cluster: &Rc<Cluster>, disks: &Disks, remedy: Remedy) {
    let (client, group) = (&mut Client::new(cluster), Group::default());
    let brokers = cluster.plan.founders;
    let topics = vec![
        workload::topic(BULK, brokers.max(2) as u64, brokers.min(3), None),
        workload::topic(QUIET, 1, brokers.min(3), None),
    ];
    admin::set_up(client, topics).await;
    let (bulk, quiet) = (cluster.partitions_of(BULK), cluster.partitions_of(QUIET)[0]);
    within(cluster, "the first commit", group.commit(client, quiet)).await;
    let spans_bulk = once_in(3);
    let spanned = [&[quiet][..], if spans_bulk { &bulk[..] } else { &[] }].concat();
    let transaction = within(
        cluster,
        "a transaction",
        OpenTransaction::begin(cluster, &spanned),
    )
    .await;

    // A full disk closes these logs' segments, to compact them.
    for id in [OFFSETS_TOPIC, TRANSACTIONS_TOPIC]
        .into_iter()
        .flat_map(|it| cluster.partitions_of(it))
    {
        cluster.model().partitions.set_compacted(id);
    }

    let mut small = shuffled(cluster.nodes());
    small.truncate(pick(&[1, 2, brokers, brokers]));
    let cause = pick(&[
        Cause::Records,
        Cause::Records,
        Cause::OtherFile,
        Cause::GrowingFile,
    ]);
    fill(cluster, disks, &small, cause).await;

    let rounds = draw(if once_in(8) { 40..80 } else { 1..4 });
    let ending = spawn(transaction.end());
    let while_full = async {
        change_and_commit(cluster, &group, quiet, rounds).await;
        // In the bulk topic, a marker may follow records for which too many followers lack space.
        if !spans_bulk {
            within(
                cluster,
                "a marker on full disks",
                inspector::read(client, quiet),
            )
            .await;
            cluster.model().count("markers on full disks");
        }
        if once_in(3) {
            restart(cluster, &small[..pick(&[1, small.len()])]).await;
            change_and_commit(cluster, &group, quiet, 2).await;
        }
    };
    match cause {
        Cause::GrowingFile => {
            select(pin!(while_full), pin!(keep_full(disks, &small))).await;
        }
        Cause::Records | Cause::OtherFile => while_full.await,
    }

    cluster.note(format_args!("the remedy begins, with {disks}"));
    let applied = within(
        cluster,
        "the remedy to be accepted",
        apply(cluster, disks, remedy),
    );
    join(
        applied,
        workload::offer(cluster, &bulk, draw(0..2), SMALL_BATCH_BYTES),
    )
    .await;
    until_healthy(cluster, disks, "after the remedy").await;
    within(cluster, "the end of the transaction", ending).await;
    let left = [cluster.partitions_of(BULK), vec![quiet]].concat();
    workload::write(cluster, &left, 1).await;
    until_healthy(cluster, disks, "after the remedy and more records").await;
}

async fn fill(cluster: &Rc<Cluster>, disks: &Disks, small: &[Node], cause: Cause) {
    let (bulk, least) = (
        cluster.partitions_of(BULK),
        SMALL_DISK_BATCHES * BATCH_BYTES,
    );
    for &node in small {
        disks.resize(node, disks.used(node) + draw(least..least * 3 / 2));
    }
    cluster.note(format_args!("{cause:?} will fill {disks}"));
    let share = SMALL_DISK_BATCHES / bulk.len().min(3) as u64;
    let (batches, counted) = match cause {
        Cause::Records => (share * 3 / 2 + 1, "disks filled by records"),
        Cause::OtherFile | Cause::GrowingFile => {
            workload::offer(cluster, &bulk, share, BATCH_BYTES).await;
            small.iter().for_each(|node| disks.fill(*node, 100));
            (1, "disks filled by another program")
        }
    };
    workload::offer(cluster, &bulk, batches, BATCH_BYTES).await;
    workload::offer(cluster, &bulk, pick(&[0, 3]), SMALL_BATCH_BYTES).await;
    cluster.note(format_args!("the producers pause, with {disks}"));
    let full = small.iter().filter(|it| disks.has_run_full(**it)).count();
    if full > 0 {
        cluster.model().count(counted);
        cluster.model().count(match full == cluster.plan.founders {
            true => "clusters with all disks full",
            false => "clusters with some disks full",
        });
    }
}

async fn keep_full(disks: &Disks, nodes: &[Node]) {
    loop {
        pause(20..200).await;
        nodes.iter().for_each(|node| disks.fill(*node, 100));
    }
}

/// Changes the metadata and commits two offsets, this many `times`.
async fn change_and_commit(
    cluster: &Rc<Cluster>,
    group: &Group,
    partition_id: PartitionId,
    times: u64,
) {
    let client = &mut Client::new(cluster);
    for _ in 0..times {
        cluster.model().count("unpaced requests");
        let longer_than_any_run = draw(1 << 30..1 << 31);
        let change = set(client, QUIET, "retention.ms", longer_than_any_run);
        within(cluster, "a change of metadata on full disks", change).await;
        for _ in 0..2 {
            let commit = group.commit(client, partition_id);
            within(cluster, "an offset commit on full disks", commit).await;
        }
    }
}

async fn restart(cluster: &Rc<Cluster>, nodes: &[Node]) {
    for &node in nodes {
        cluster.end(node, pick(&[ExitKind::Kill, ExitKind::PowerCut]));
    }
    pause(1..200).await;
    nodes.iter().for_each(|node| cluster.start(*node));
    let have_started = || cluster.have_all_started();
    within(
        cluster,
        "a start on a full disk",
        poll(10..20, &have_started),
    )
    .await;
    cluster.model().count("starts on full disks");
}

async fn apply(cluster: &Rc<Cluster>, disks: &Disks, remedy: Remedy) {
    let client = &mut Client::new(cluster);
    match remedy {
        Remedy::DeleteTopic => {
            while !cluster.partitions_of(BULK).is_empty() {
                admin::delete(client, BULK).await;
            }
        }
        Remedy::DeleteRecords => {
            let deletions = cluster.partitions_of(BULK).into_iter().map(async |id| {
                let client = &mut Client::new(cluster);
                let end = || cluster.model().partitions.committed_end(id);
                while !reader::delete_below(client, id, end()).await {
                    pause(10..50).await;
                }
            });
            join_all(deletions).await;
        }
        Remedy::LowerRetention => {
            let (key, value, batches) =
                pick(&[("retention.bytes", 1, 1), ("retention.ms", 100, 0)]);
            workload::allow_retention(cluster, BULK, batches);
            for id in cluster.partitions_of(BULK) {
                cluster.model().partitions.expires_on_full_disks(id);
            }
            set(client, BULK, key, value).await;
        }
        Remedy::LargerVolumes => cluster.nodes().for_each(|node| disks.enlarge(node)),
        Remedy::MoreBrokers => {
            for node in cluster.plan.founders..cluster.plan.nodes {
                cluster.put_in_service(node);
            }
        }
    }
}

async fn set(client: &mut Client, topic: &str, key: &str, value: u64) {
    while !admin::configure(client, topic, &[(key, &value.to_string())]).await {}
}

/// A transaction that does not time out during the run.
struct OpenTransaction {
    client: Client,
    producer: Sequences,
    number: Transaction,
}

impl OpenTransaction {
    async fn begin(cluster: &Rc<Cluster>, partitions: &[PartitionId]) -> Self {
        let mut client = Client::persistent(cluster, 500);
        let mut producer = transactions::take_over(&mut client).await;
        let number = cluster.model().transactions.begin();
        for &id in partitions {
            let transaction = Some((transactions::ID, number));
            assert!(producer::produce(&mut client, id, Some(&mut producer), transaction).await);
        }
        transactions::commit_offset(&mut client, &producer, partitions[0].0, number)
            .await
            .unwrap();
        Self {
            client,
            producer,
            number,
        }
    }

    async fn end(mut self) {
        let outcome = pick(&[TransactionOutcome::Commit, TransactionOutcome::Abort]);
        let ended = transactions::end(&mut self.client, &self.producer, self.number, outcome);
        if ended.await.is_none() {
            // The coordinator demands an abort.
            transactions::take_over(&mut self.client).await;
        }
    }
}
