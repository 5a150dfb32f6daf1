//! The workload's topics, and the state that its clients share.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use corelog_metadata::command::{Command, NewTopic};
use corelog_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use corelog_protocol::{PartitionIndex, Timestamp, TopicId};
use corelog_runtime::{Notify, unix_millis};
use corelog_shard::Router;
use corelog_types::TopicPartition;

use super::super::clients::direct::DirectConnection;
use super::super::cluster::Cluster;
use super::super::model::ProcessRun;
use super::super::plan::Node;
use super::super::random::{draw, once_in, pause_micros, pick};
use super::member::group;
use super::model::Model;

/// The cluster's only node.
pub(super) const BROKER: Node = 0;
/// Partitions per topic.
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

pub(super) struct Workload {
    pub(super) cluster: Rc<Cluster>,
    model: RefCell<Model>,
    /// The jobs' group uses the classic protocol.
    pub(super) is_classic: bool,
    topic_ids: [TopicId; 3],
    /// The group's partition of `__consumer_offsets`.
    pub(super) offsets_partition: TopicPartition,
    end_sent: Notify,
}

impl Workload {
    /// Waits until the broker serves, and creates the topics.
    pub(super) async fn create(cluster: &Rc<Cluster>) -> Rc<Self> {
        let router = cluster.router(BROKER).await;
        let created = cluster.machine(BROKER).run(async move {
            let topic_ids = create_topics(&router).await;
            let coordinator = router.coordinator(&group()).await.unwrap();
            (topic_ids, coordinator.partition)
        });
        let (topic_ids, offsets_partition) = created.await.unwrap();
        Rc::new(Self {
            cluster: Rc::clone(cluster),
            model: RefCell::default(),
            is_classic: once_in(2),
            topic_ids,
            offsets_partition,
            end_sent: Notify::new(),
        })
    }

    pub(super) fn model(&self) -> RefMut<'_, Model> {
        self.model.borrow_mut()
    }

    pub(super) fn connect(&self) -> DirectConnection {
        DirectConnection::new(&self.cluster, BROKER)
    }

    pub(super) fn process_run(&self) -> ProcessRun {
        self.cluster.model().process_runs.now(BROKER)
    }

    /// The broker's wall clock. A client's is skewed by far more than `segment.ms`.
    pub(super) fn timestamp(&self) -> Timestamp {
        Timestamp::new(self.cluster.machine(BROKER).enter(unix_millis))
    }

    pub(super) fn id(&self, (topic, partition): PartitionId) -> TopicPartition {
        TopicPartition {
            topic_id: self.topic_ids[topic as usize],
            partition: PartitionIndex::new(partition),
        }
    }

    pub(super) fn notify_transaction_end(&self) {
        self.end_sent.notify_waiters();
    }

    /// Resolves after some transactions, in the middle of a commit or abort, when a crash does most
    /// harm.
    pub(super) async fn crash_point(&self) {
        for _ in 0..draw(3..30) {
            self.end_sent.notified().await;
        }
        pause_micros(0..1_500).await;
    }
}

/// Creates the internal topics too, to give them small, frequently compacted segments.
async fn create_topics(router: &Router) -> [TopicId; 3] {
    let topic = |name: &str, durabilities: &[&str], is_compacted: bool| {
        let mut configs = vec![
            ("durability", pick(durabilities)),
            ("segment.bytes", "16384"),
            ("segment.ms", pick(&["8", "30", "100000"])),
            ("file.delete.delay.ms", pick(&["0", "10"])),
        ];
        if is_compacted {
            configs.extend([
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "0.01"),
                ("delete.retention.ms", pick(&["1", "20", "100000"])),
            ]);
        }
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        NewTopic {
            name: name.to_owned(),
            partitions: Some(PARTITIONS),
            replication_factor: None,
            configs: configs.into_iter().map(owned).collect(),
            id: None,
            assignment: None,
        }
    };
    let any = ["sync", "written", "memory"];
    let external = Topic::ALL.map(|it| topic(it.name(), &any, it == Topic::Table));
    let internal = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].map(|name| topic(name, &["sync"], true));
    let command = Command::CreateTopics {
        topics: external.into_iter().chain(internal).collect(),
        validate_only: false,
    };
    let created = router.send_to_controller(command).await;
    let image = router.image();
    assert_eq!(image.topics().count(), 5, "{created:?}");
    Topic::ALL.map(|it| image.topic(it.name()).unwrap().id)
}
