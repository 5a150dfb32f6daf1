//! Compares the clients' latencies and the cluster's health with an [`Expectation`].
//!
//! Health *blames* a broker that DescribeCluster shows as fenced or with a trouble, which is what
//! `corelog cluster health` prints.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_runtime::sleep;

use super::super::clients::client::Client;
use super::super::clients::{inspector, operator};
use super::super::cluster::Cluster;
use super::super::model::ensure;
use super::super::plan::{Node, id_of, node_of};
use super::workload::p99;
use super::{Expectation, Workload};

const INTERVAL: Duration = Duration::from_millis(500);
/// Longer than the longest probation.
const RETURN_TIMEOUT: Duration = Duration::from_secs(240);
/// The default `min.insync.replicas` of three replicas.
const REPLICAS_MIN: usize = 2;

/// The blamed nodes, each with the reason.
type Blame = BTreeMap<Node, String>;

pub(super) struct Monitor<'a> {
    cluster: &'a Cluster,
    workload: &'a Workload,
    expectation: Expectation,
    client: Client,
    began: Duration,
}

impl<'a> Monitor<'a> {
    pub(super) fn new(
        cluster: &'a Rc<Cluster>,
        workload: &'a Workload,
        expectation: Expectation,
    ) -> Self {
        Self {
            cluster,
            workload,
            expectation,
            client: Client::persistent(cluster, 5_000),
            began: cluster.world.age(),
        }
    }

    pub(super) async fn until_met(&mut self) {
        let Expectation {
            window,
            deadline,
            length_min,
            ..
        } = self.expectation;
        loop {
            self.watch().await;
            if self.elapsed() < window.max(length_min) {
                continue;
            }
            let from = (self.elapsed() - window).min(deadline);
            match self.check(self.began + from, self.began).await {
                Ok(()) => {
                    return self
                        .cluster
                        .note(format_args!("all is met from {from:?} on"));
                }
                Err(why) if from == deadline => {
                    return self
                        .fail(format!("{deadline:?} into the fault, {why}"))
                        .await;
                }
                Err(_) => {}
            }
        }
    }

    /// Checks one window of this `length`. It begins at the deadline, or else now if the fault has
    /// lasted for 30 s.
    pub(super) async fn stays_met(&mut self, length: Duration) {
        let from = self
            .elapsed()
            .max(self.expectation.deadline.min(Duration::from_secs(30)));
        // Time for the rest of one transaction and all of the next. Each is seven replicated writes in a
        // row, and a write takes about half of `latency_max`.
        let length = length.max(12 * self.expectation.latency_max);
        while self.elapsed() < from + length {
            self.watch().await;
        }
        if let Err(why) = self.check(self.began + from, self.began + from).await {
            self.fail(format!("later in the fault, {why}")).await;
        }
    }

    pub(super) async fn until_all_return(mut self) {
        let deadline = self.elapsed() + RETURN_TIMEOUT;
        while let Err(why) = self.check_returned().await {
            if self.elapsed() > deadline {
                self.fail(format!("{RETURN_TIMEOUT:?} after the healing, {why}"))
                    .await;
            }
            sleep(INTERVAL / 2).await;
        }
        self.cluster.note("all brokers are back");
    }

    async fn check_returned(&mut self) -> Result<(), String> {
        let image = inspector::healthy_image(self.cluster)?;
        let nodes = Vec::from_iter(self.cluster.nodes());
        for state in partitions(&image) {
            let preferred = state.replicas[0];
            let is_back = state.leader == Some(preferred) || !nodes.contains(&node_of(preferred));
            ensure!(is_back, "broker {preferred} does not lead again");
        }
        check_not_blamed(&self.blame(nodes[0]).await?, &nodes)
    }

    /// Lets an interval pass, and checks the nodes that the fault must not affect.
    async fn watch(&mut self) {
        sleep(INTERVAL).await;
        let Some(&asked) = self.expectation.unaffected.first() else {
            return;
        };
        // There may be an election.
        let blame = self.blame(asked).await.unwrap_or_default();
        let (image, unaffected) = (self.cluster.image(), &self.expectation.unaffected);
        if let Err(why) = check_not_blamed(&blame, unaffected) {
            self.fail(why).await;
        }
        if let Some(node) = unaffected.iter().find(|it| is_out_of_sync(&image, **it)) {
            self.fail(format!("the sound broker {} has left an ISR", id_of(*node)))
                .await;
        }
    }

    /// Checks the produces after `since`, that a transaction has begun after `transacted_since` and
    /// committed, and the present health.
    async fn check(&mut self, since: Duration, transacted_since: Duration) -> Result<(), String> {
        if self.expectation.ends_repairs {
            self.check_repairs()
                .map_err(|why| format!("a repair does not end: {why}"))?;
        }
        let mut reasons = Vec::new();
        for majority in self.expectation.majorities.clone() {
            let checked = match self.check_clients(&majority, since, transacted_since) {
                Ok(()) => self.check_health(&majority).await,
                failed => failed,
            };
            let Err(why) = checked else { return Ok(()) };
            let ids = Vec::from_iter(majority.iter().map(|it| id_of(*it).get()));
            reasons.push(format!("{why} (majority {ids:?})"));
        }
        ensure!(reasons.is_empty(), "{}", reasons.join("; "));
        Ok(())
    }

    fn check_clients(
        &self,
        majority: &[Node],
        since: Duration,
        transacted_since: Duration,
    ) -> Result<(), String> {
        let can_be_served = |state: &PartitionImage| {
            let replicas = state
                .replicas
                .iter()
                .filter(|it| majority.contains(&node_of(**it)));
            replicas.count() >= REPLICAS_MIN.min(state.replicas.len())
        };
        let mut all = Vec::new();
        for partition_id in self.workload.partitions() {
            if can_be_served(&self.cluster.state(partition_id).unwrap()) {
                let latencies = self.workload.latencies(partition_id, since);
                let (index, longest) = (partition_id.1, *latencies.iter().max().unwrap());
                ensure!(
                    longest <= self.expectation.latency_max,
                    "a produce to partition {index} waits for {longest:?}"
                );
                all.extend(latencies);
            }
        }
        self.check_p99(all)?;
        ensure!(
            self.workload.has_committed_since(transacted_since)
                || !partitions(&self.cluster.image()).all(can_be_served),
            "no transaction commits"
        );
        Ok(())
    }

    fn check_p99(&self, latencies: Vec<Duration>) -> Result<(), String> {
        let Some(usual) = self.workload.usual_p99 else {
            return Ok(());
        };
        // One produce of each partition may queue behind the same write, up to three in a hundred.
        let tolerated = self.workload.partitions().count().min(latencies.len() / 30);
        let slow = latencies.iter().filter(|it| **it > 2 * usual).count();
        if slow > tolerated
            && let Some(now) = p99(latencies)
        {
            ensure!(now <= 2 * usual, "the p99 is {now:?}, and was {usual:?}");
        }
        Ok(())
    }

    async fn check_health(&mut self, majority: &[Node]) -> Result<(), String> {
        let blame = self.blame(majority[0]).await?;
        for &node in &self.expectation.culprits {
            ensure!(
                blame.contains_key(&node),
                "health does not blame broker {}",
                id_of(node)
            );
        }
        check_not_blamed(&blame, majority)
    }

    fn check_repairs(&self) -> Result<(), String> {
        inspector::healthy_image(self.cluster)?;
        let mut files = self
            .cluster
            .servers
            .iter()
            .flat_map(|it| it.machine.disk().files());
        let kept = files.find(|(path, _)| path.starts_with("quarantine"));
        kept.map_or(Ok(()), |(path, _)| Err(format!("{path:?} is kept")))
    }

    async fn blame(&mut self, asked: Node) -> Result<Blame, String> {
        let status = operator::cluster_status(&mut self.client, asked).await;
        let status = status.filter(|it| it.controller == Some(it.seen_by));
        let status =
            status.ok_or_else(|| format!("broker {} reaches no controller", id_of(asked)))?;
        let fenced = status.brokers.iter().filter(|it| it.fenced);
        let fenced = fenced.map(|it| (node_of(it.id), "it is fenced".to_owned()));
        let troubled = status
            .members
            .iter()
            .filter_map(|it| Some((node_of(it.id), it.trouble.clone()?)));
        Ok(fenced.chain(troubled).collect())
    }

    fn elapsed(&self) -> Duration {
        self.cluster.world.age() - self.began
    }

    /// Fails the run, with the state of every partition. Never returns.
    async fn fail(&self, mut why: String) {
        let (image, controller) = (
            self.cluster.image(),
            self.cluster.model().metadata.controller(),
        );
        write!(why, "\nthe last controller is {:?}", controller.map(id_of)).unwrap();
        for topic in image.topics() {
            for (index, state) in topic.indexed_partitions() {
                write!(why, "\n{}-{index}: {state:?}", topic.name).unwrap();
            }
        }
        self.cluster.fail(why);
        pending().await
    }
}

fn partitions(image: &MetadataImage) -> impl Iterator<Item = &PartitionImage> {
    image.topics().flat_map(|it| &it.partitions)
}

fn is_out_of_sync(image: &MetadataImage, node: Node) -> bool {
    let id = id_of(node);
    partitions(image).any(|it| it.replicas.contains(&id) && !it.in_sync_replicas.contains(&id))
}

fn check_not_blamed(blame: &Blame, nodes: &[Node]) -> Result<(), String> {
    match blame.iter().find(|(node, _)| nodes.contains(node)) {
        Some((node, why)) => Err(format!(
            "health blames the sound broker {}: {why}",
            id_of(*node)
        )),
        None => Ok(()),
    }
}
