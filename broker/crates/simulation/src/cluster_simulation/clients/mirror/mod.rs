//! The clients of [mirrors](super::super::mirrors): two copiers, an operator, and the source's users.

mod copier;
mod operator;
mod source;
mod users;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::TopicImage;
use corelog_protocol::native::{MirrorReversal, NewTopic};
use corelog_protocol::{LeaderEpoch, TopicId};
use corelog_runtime::{Task, spawn};

use super::super::cluster::Cluster;
use super::super::comparison::compare_replicas;
use super::super::model::PartitionId;
use super::super::random::{pause, pick};
use super::client::Client;
use super::{inspector, moves};
use source::Source;

const GROUP: &str = "moving";
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch::new(1_000_007);

pub(in super::super) struct Mirrors {
    cluster: Rc<Cluster>,
    topics: Vec<TopicId>,
    sources: RefCell<BTreeMap<PartitionId, Source>>,
    /// The group's offset in the source, and the least that it may have here.
    source_offset: Cell<i64>,
    least_offset: Cell<Option<i64>>,
    /// The last step of each topic's only reversal, and the epoch in which it was promoted before.
    reversals: RefCell<BTreeMap<TopicId, (LeaderEpoch, MirrorReversal)>>,
}

impl Mirrors {
    pub(in super::super) async fn create(cluster: &Rc<Cluster>, topics: Vec<NewTopic>) -> Rc<Self> {
        Rc::new(Self {
            cluster: Rc::clone(cluster),
            topics: operator::create(&mut Client::new(cluster), topics).await,
            sources: RefCell::default(),
            source_offset: Cell::new(0),
            least_offset: Cell::new(None),
            reversals: RefCell::default(),
        })
    }

    /// The clients run until they are dropped.
    pub(in super::super) fn start(self: &Rc<Self>) -> Vec<Task<()>> {
        let (this, client) = (|| Rc::clone(self), || Client::new(&self.cluster));
        let mut clients = vec![
            spawn(this().change_sources()),
            spawn(operator::run(this(), client())),
            spawn(users::read_and_write(this(), client())),
            spawn(users::move_group(this(), client())),
        ];
        for _ in 0..2 {
            let copy = |topic: &TopicId| spawn(copier::copy_records(this(), client(), *topic));
            clients.extend(self.topics.iter().map(copy));
            clients.push(spawn(copier::copy_offsets(this(), client())));
        }
        if self.cluster.plan.has_moves {
            clients.push(spawn(moves::run(client())));
        }
        clients
    }

    /// Completes the move on a healed cluster, and checks all records.
    pub(in super::super) async fn finish(&self, waits_for: &RefCell<String>) {
        let (cluster, client) = (&self.cluster, &mut Client::new(&self.cluster));
        inspector::until_healthy(client, waits_for).await;
        for &id in &self.topics {
            waits_for.replace("a reversal does not end".to_owned());
            operator::finish_reversal(self, client, id).await;
        }
        let partitions = self.partitions();
        for &id in &partitions {
            waits_for.replace(format!("{} does not catch up", self.name(id)));
            copier::catch_up(self, client, id).await;
        }
        waits_for.replace("the mirrors are not promoted".to_owned());
        while !operator::promote(client, &self.topics).await {}
        for id in partitions {
            let name = self.name(id);
            waits_for.replace(format!(
                "{name} cannot be written or read after its promotion"
            ));
            users::check_promoted(self, client, id).await;
            cluster.check(compare_replicas(cluster, id, waits_for).await);
        }
        waits_for.replace("the group has no coordinator".to_owned());
        while !users::check_group(self, client).await {}
    }

    async fn change_sources(self: Rc<Self>) {
        loop {
            let id = pick(&self.partitions());
            (0..pick(&[1, 2, 6])).for_each(|_| self.source(id).change());
            self.source_offset.update(|it| it + 1);
            pause(1..50).await;
        }
    }

    fn partitions(&self) -> Vec<PartitionId> {
        let image = self.cluster.image();
        let topics = self.topics.iter().map(|id| image.topic_by_id(*id).unwrap());
        topics
            .flat_map(|it| it.indexed_partitions().map(|(index, _)| (it.id, index)))
            .collect()
    }

    fn source(&self, id: PartitionId) -> RefMut<'_, Source> {
        RefMut::map(self.sources.borrow_mut(), |all| all.entry(id).or_default())
    }

    fn image_of(&self, id: TopicId) -> Arc<TopicImage> {
        let image = self.cluster.image();
        Arc::clone(image.topic_by_id(id).unwrap())
    }

    fn is_being_reversed(&self, id: TopicId) -> bool {
        self.reversals.borrow().contains_key(&id)
            && self
                .image_of(id)
                .mirror
                .as_ref()
                .unwrap()
                .reversed_ends
                .is_empty()
    }

    fn promoted_epoch(&self, id: PartitionId) -> Option<LeaderEpoch> {
        let image = self.cluster.model().metadata.newest()?;
        image.topic_by_id(id.0)?.mirror_epochs()?.promoted
    }

    /// Whether no leader has lost committed records, as reversals, unclean elections and weak durabilities may.
    fn is_lossless(&self, id: PartitionId) -> bool {
        self.cluster.model().breaks(id) == 0 && !self.reversals.borrow().contains_key(&id.0)
    }

    fn name(&self, id: PartitionId) -> String {
        self.cluster.model().name_of(id).to_owned()
    }

    fn fail(&self, id: PartitionId, fault: String) {
        self.cluster.fail(format!("{} {fault}", self.name(id)));
    }
}
