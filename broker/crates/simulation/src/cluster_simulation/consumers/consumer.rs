//! One consumer. It connects to a leader, tails its partitions, changes its assignment, vanishes,
//! and connects again with other parameters.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::timeout;

use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{Node, id_of};
use super::super::random::{any, draw, once_in, pause, pick, shuffled};
use super::ConsumerOptions;
use super::assignment::{AssignedPartition, Assignment};
use super::transport::{FetchParams, Transport};

/// With the smallest `max_bytes`, a partition waits a round trip for each of the others.
const MAX_PARTITIONS: usize = 64;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The last fetch offset of each partition.
type Positions = BTreeMap<PartitionId, Offset>;

pub(super) struct Consumer {
    cluster: Rc<Cluster>,
    options: Rc<ConsumerOptions>,
    /// Ends the seeks, so that the consumer catches up.
    is_finishing: Rc<Cell<bool>>,
    /// `None` between connections.
    assignment: RefCell<Option<Assignment>>,
}

impl Consumer {
    pub(super) fn new(
        cluster: &Rc<Cluster>,
        options: &Rc<ConsumerOptions>,
        is_finishing: &Rc<Cell<bool>>,
    ) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            options: Rc::clone(options),
            is_finishing: Rc::clone(is_finishing),
            assignment: RefCell::default(),
        }
    }

    pub(super) fn is_owed_a_response(&self) -> bool {
        self.assignment
            .borrow()
            .as_ref()
            .is_some_and(Assignment::is_owed_a_response)
    }

    pub(super) async fn run(self: Rc<Self>) {
        let (mut positions, mut backoff_ms) = (Positions::new(), 2);
        loop {
            if let Some((node, _)) = any(self.leaders()) {
                self.consume_from(node, &mut positions).await;
                self.assignment.take();
                backoff_ms = (2 * backoff_ms).min(500);
            }
            pause(1..backoff_ms).await;
        }
    }

    fn leaders(&self) -> Vec<(Node, PartitionId)> {
        let offsets = self.cluster.leader_offsets();
        let leaders = offsets.leaders().filter(|(node, (topic, _))| {
            self.options.topics.contains_key(topic) && self.cluster.serves(*node)
        });
        leaders.collect()
    }

    /// Returns when the connection is broken or given up.
    async fn consume_from(&self, node: Node, positions: &mut Positions) -> Option<()> {
        let mut params = FetchParams::draw();
        self.assignment.replace(Some(Assignment {
            cluster: Rc::clone(&self.cluster),
            options: Rc::clone(&self.options),
            broker: self.cluster.model().process_runs.now(node),
            params,
            partitions: Vec::new(),
        }));
        let mut transport =
            Transport::connect(&self.cluster, &self.options, node, params.mode).await?;
        self.add_partitions(pick(&[1, 2, MAX_PARTITIONS, MAX_PARTITIONS]), positions);
        while !self.assignment().partitions.is_empty() {
            params.draw_wait();
            self.assignment().params = params;
            let asked = Vec::from_iter(
                self.assignment()
                    .partitions
                    .iter()
                    .map(|it| (it.id, it.position)),
            );
            positions.extend(asked.iter().copied());
            tracing::debug!(?params, ?asked, "a consumer asks");
            transport.send(params, &asked).await?;
            let wait = self.wait_for_response(&mut transport).await?;
            let response = transport.receive().await?;
            self.check(|assignment| assignment.accept(&response, &wait))?;
            if !self.is_finishing.get() {
                self.change_assignment(positions);
            }
            // Partitions also change while no request waits.
            if once_in(4) {
                pause(0..10).await;
            }
        }
        Some(())
    }

    async fn wait_for_response(&self, transport: &mut Transport<'_>) -> Option<Range<Duration>> {
        let (world, vanishes) = (&self.cluster.world, once_in(12));
        let sent_at = world.age();
        let interval = match vanishes {
            true => Duration::from_micros(draw(0..pick(&[200, 5_000]))),
            false => CHECK_INTERVAL,
        };
        loop {
            if let Ok(readable) = timeout(interval, transport.readable()).await {
                return readable.map(|()| sent_at..world.age());
            }
            if vanishes {
                self.cluster.model().count("consumers that vanish");
                return None;
            }
            self.check(|assignment| assignment.check_wait(&(sent_at..world.age())))?;
        }
    }

    fn change_assignment(&self, positions: &Positions) {
        if once_in(4) {
            self.add_partitions(pick(&[1, MAX_PARTITIONS]), positions);
        }
        let partitions = &mut self.assignment().partitions;
        let Some(index) = any(0..partitions.len()) else {
            return;
        };
        let AssignedPartition { id, position, .. } = partitions[index];
        let seek_to = match draw(0..24) {
            0..3 => {
                partitions.remove(index);
                return;
            }
            // Discards the response. A session's next request then does not name the partition.
            3..5 => positions.get(&id).copied().unwrap_or_default(),
            5 => Offset::new((position.get() - draw(1..5) as i64).max(0)),
            _ => return,
        };
        partitions[index].position = seek_to;
    }

    fn add_partitions(&self, count: usize, positions: &Positions) {
        let Assignment {
            broker, partitions, ..
        } = &mut *self.assignment();
        let mut others = self.leaders();
        others
            .retain(|(node, id)| *node == broker.node && partitions.iter().all(|it| it.id != *id));
        let count = count.min(MAX_PARTITIONS - partitions.len());
        for (_, id) in shuffled(others).into_iter().take(count) {
            let position = positions.get(&id).copied().unwrap_or_default();
            partitions.push(AssignedPartition::new(id, position));
        }
    }

    /// Returns `None` after a violation, or without a check if the broker no longer serves.
    fn check(&self, check: impl FnOnce(&mut Assignment) -> Result<(), String>) -> Option<()> {
        let (cluster, mut assignment) = (&self.cluster, self.assignment());
        let Assignment { broker, params, .. } = *assignment;
        if !cluster.serves(broker.node) || cluster.model().process_runs.now(broker.node) != broker {
            return None;
        }
        let fail = |why| cluster.fail(format!("broker {} {why}: {params:?}", id_of(broker.node)));
        check(&mut assignment).map_err(fail).ok()
    }

    fn assignment(&self) -> RefMut<'_, Assignment> {
        RefMut::map(self.assignment.borrow_mut(), |it| it.as_mut().unwrap())
    }
}
