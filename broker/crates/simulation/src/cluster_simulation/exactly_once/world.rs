//! State shared by all clients of a run: randomness, the model, and the current broker.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use corelog_protocol::{PartitionIndex, TopicId};
use corelog_runtime::{Notify, oneshot, sleep, spawn};
use corelog_shard::Router;
use corelog_types::TopicPartition;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::model::Model;

/// Partitions per topic: one for each shard.
pub(super) const PARTITIONS: i32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Input,
    /// Compacted.
    Table,
    /// Also receives non-transactional records.
    Output,
}

/// A topic's partition.
pub(super) type PartitionId = (Topic, i32);

impl Topic {
    pub(super) const ALL: [Self; 3] = [Self::Input, Self::Table, Self::Output];

    pub(super) fn name(self) -> &'static str {
        ["input", "table", "output"][self as usize]
    }

    pub(super) fn partition_ids(self) -> impl Iterator<Item = PartitionId> {
        (0..PARTITIONS).map(move |partition| (self, partition))
    }
}

pub(super) fn all_partitions() -> impl Iterator<Item = PartitionId> {
    Topic::ALL.into_iter().flat_map(Topic::partition_ids)
}

pub(super) struct World {
    random: RefCell<StdRng>,
    model: RefCell<Model>,
    pub(super) first_epoch: i16,
    /// The jobs' group speaks the classic protocol.
    pub(super) is_classic: bool,
    pub(super) topic_ids: OnceCell<Vec<TopicId>>,
    /// Owned by a simulated task, so that a crash drops them.
    routers: RefCell<Weak<Vec<Router>>>,
    /// Counts the broker's starts.
    incarnation: Cell<u32>,
    are_faults_disabled: Cell<bool>,
    end_sent: Notify,
}

impl World {
    pub(super) fn new(seed: u64, first_epoch: i16) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        Self {
            is_classic: random.random(),
            random: RefCell::new(random),
            model: RefCell::default(),
            first_epoch,
            topic_ids: OnceCell::new(),
            routers: RefCell::default(),
            incarnation: Cell::new(0),
            are_faults_disabled: Cell::new(false),
            end_sent: Notify::new(),
        }
    }

    pub(super) fn model(&self) -> RefMut<'_, Model> {
        self.model.borrow_mut()
    }

    pub(super) fn draw(&self, range: Range<u64>) -> u64 {
        self.random.borrow_mut().random_range(range)
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.draw(0..choices.len() as u64) as usize]
    }

    pub(super) fn chance(&self, times: u64, of: u64) -> bool {
        self.draw(0..of) < times
    }

    /// True with probability `1 / once_in`, until faults are disabled.
    pub(super) fn should_inject_fault(&self, once_in: u64) -> bool {
        !self.are_faults_disabled.get() && self.chance(1, once_in)
    }

    pub(super) fn disable_faults(&self) {
        self.are_faults_disabled.set(true);
    }

    pub(super) fn incarnation(&self) -> u32 {
        self.incarnation.get()
    }

    pub(super) fn serve(&self, routers: Vec<Router>) {
        let routers = Rc::new(routers);
        self.routers.replace(Rc::downgrade(&routers));
        self.incarnation.set(self.incarnation.get() + 1);
        spawn(async move {
            let _held = routers;
            std::future::pending::<()>().await;
        })
        .detach();
    }

    /// A random shard's router, so that half of all requests cross the mesh.
    pub(super) fn router(&self) -> Router {
        let routers = self.routers.borrow().upgrade().unwrap();
        routers[self.draw(0..routers.len() as u64) as usize].clone()
    }

    pub(super) fn id(&self, (topic, partition): PartitionId) -> TopicPartition {
        TopicPartition {
            topic_id: self.topic_ids.get().unwrap()[topic as usize],
            partition: PartitionIndex::new(partition),
        }
    }

    /// Sleeps for a random number of microseconds, or until the broker stops.
    pub(super) async fn pause(&self, micros: Range<u64>) {
        let duration = Duration::from_micros(self.draw(micros));
        let (wake, woken) = oneshot::channel();
        spawn(async move {
            sleep(duration).await;
            let _ = wake.send(());
        })
        .detach();
        let _ = woken.await;
    }

    pub(super) fn notify_transaction_end(&self) {
        self.end_sent.notify_waiters();
    }

    /// Resolves after some transactions, in the middle of a commit or abort, when a crash does most
    /// harm.
    pub(super) async fn moment_to_stop(&self) {
        for _ in 0..self.draw(3..30) {
            self.end_sent.notified().await;
        }
        sleep(Duration::from_micros(self.draw(0..1_500))).await;
    }
}
