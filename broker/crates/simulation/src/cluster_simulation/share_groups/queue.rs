//! The topics and the share group of a run, and the check at its end.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::native::ShareStartOffset;
use corelog_protocol::{Acks, ErrorCode, Offset, PartitionIndex};
use corelog_runtime::{Notify, Task, timeout};

use super::super::clients::client::{Client, UNLIMITED_TRIES};
use super::super::clients::{admin, inspector, share, transactions};
use super::super::cluster::Cluster;
use super::super::faults;
use super::super::model::{FetchedRecord, PartitionId, TransactionStatus, key_of};
use super::super::plan::Node;
use super::super::random::{draw, pause};
use super::super::waiting::within;
use super::member;
use super::model::{Reset, ShareModel};
use super::settings::{DEAD_LETTERS, JOBS, OTHER_JOBS, ShareSettings, Special};

/// Below the default duration of a lock, so that a closed session must release its records.
const EMPTYING_TIMEOUT: Duration = Duration::from_secs(25);
const RESET_TRIES: usize = 10;

pub(super) struct Queue {
    pub(super) cluster: Rc<Cluster>,
    pub(super) settings: ShareSettings,
    /// What the members subscribe to.
    pub(super) topics: Vec<&'static str>,
    pub(super) partition_ids: Vec<PartitionId>,
    model: RefCell<ShareModel>,
    /// The broker that was last sent acknowledgements, and the waiters for the next.
    last_acknowledged: Cell<Node>,
    acknowledged: Notify,
}

impl Queue {
    pub(super) async fn create(cluster: &Rc<Cluster>) -> Rc<Self> {
        let (settings, mut client) = (cluster.plan.share_settings.unwrap(), Client::new(cluster));
        let creation = async {
            let topics = settings.topics(cluster.brokers().count().min(3));
            admin::create(&mut client, UNLIMITED_TRIES, topics).await;
            share::configure(&mut client, &settings.of_group()).await;
            inspector::until_healthy(&mut client, &RefCell::default()).await
        };
        let image = within(cluster, "the topics and the group's settings", creation).await;
        let (mut topics, mut partition_ids) = (Vec::new(), Vec::new());
        for name in [JOBS, OTHER_JOBS] {
            if let Some(topic) = image.topic(name) {
                topics.push(name);
                partition_ids.extend(topic.indexed_partitions().map(|it| (topic.id, it.0)));
            }
        }
        let queue = Self {
            cluster: Rc::clone(cluster),
            settings,
            topics,
            partition_ids,
            model: RefCell::new(ShareModel::new(cluster)),
            last_acknowledged: Cell::new(0),
            acknowledged: Notify::new(),
        };
        if settings.special == Some(Special::Expiring) {
            let expiring = queue.first_partition(OTHER_JOBS);
            cluster.model().partitions.retains(expiring, 0);
        }
        Rc::new(queue)
    }

    pub(super) fn model(&self) -> RefMut<'_, ShareModel> {
        self.model.borrow_mut()
    }

    pub(super) fn first_partition(&self, topic: &str) -> PartitionId {
        let image = self.cluster.model().metadata.newest().unwrap();
        (image.topic(topic).unwrap().id, PartitionIndex::ZERO)
    }

    pub(super) fn start_producers(&self) -> Vec<Task<()>> {
        let has_transactions = self.settings.has_transactions;
        share::start(&self.cluster, self.partition_ids.clone(), has_transactions)
    }

    pub(super) fn note_acknowledgement(&self, node: Node) {
        self.last_acknowledged.set(node);
        self.acknowledged.notify_waiters();
    }

    /// Waits until a member sends acknowledgements, and returns their broker.
    pub(super) async fn next_acknowledgement(&self) -> Node {
        self.acknowledged.notified().await;
        self.last_acknowledged.get()
    }

    /// Fails the run on an error that is neither retriable nor `possible`.
    pub(super) fn expect(&self, what: &str, error: ErrorCode, possible: &[ErrorCode]) {
        let is_group_lost = error == ErrorCode::GroupIdNotFound
            && self.cluster.model().has_lost_some_of(OFFSETS_TOPIC);
        if error.is_error() && !error.is_retriable() && !possible.contains(&error) && !is_group_lost
        {
            self.cluster.fail(format!("{what} fails with {error:?}"));
        }
    }

    /// Tries for a while to move one start offset, in either direction. No member may be running.
    pub(super) async fn reset(&self) {
        let (cluster, id) = (&self.cluster, self.first_partition(JOBS));
        let mut client = Client::new(cluster);
        member::leave_all(self, &mut client).await;
        let end = cluster.model().partitions.committed_end(id);
        let offset = Offset::new(draw(0..end.get() as u64 + 1) as i64);
        let offsets = [ShareStartOffset::new(JOBS.to_owned(), id.1, offset)];
        let (mut done_at, mut are_all_answered) = (None, true);
        for _ in 0..RESET_TRIES {
            let result = share::reset(&mut client, &offsets).await;
            cluster.note(format_args!("the reset to {offset} gets {result:?}"));
            are_all_answered &= result.is_some();
            if result == Some(ErrorCode::None) {
                done_at = are_all_answered.then(|| cluster.world.age());
                break;
            }
            pause(20..100).await;
        }
        cluster
            .model()
            .count(done_at.map_or("resets in doubt", |_| "resets"));
        self.model().resets.insert(id, Reset { offset, done_at });
    }

    /// Heals all faults, lets the running members empty the queue, and checks every record.
    pub(super) async fn finish(&self) {
        let (cluster, mut client) = (&self.cluster, Client::new(&self.cluster));
        faults::heal(cluster);
        let waits_for = RefCell::default();
        let healthy = inspector::until_healthy(&mut client, &waits_for);
        self.in_time(&waits_for, healthy).await;
        // Only now is no power cut pending, which a long fetch would not notice.
        cluster.has_client_faults.set(false);
        if self.settings.has_transactions {
            within(cluster, "an abort", transactions::take_over(&mut client)).await;
        }
        self.until_empty().await;
        // The inspector knows only the records of producers.
        let image = || cluster.model().metadata.newest().unwrap();
        let deletion = async {
            while image().topic(DEAD_LETTERS).is_some() {
                admin::delete(&mut client, DEAD_LETTERS).await;
            }
        };
        within(cluster, "the deletion of the dead letters", deletion).await;
    }

    /// Adds a record to each partition, waits until the group has no lag, and checks every record.
    pub(super) async fn until_empty(&self) {
        let mut client = Client::new(&self.cluster);
        let waits_for = RefCell::new("a description, a produce or a read fails".to_owned());
        let emptied = async {
            let mut stored = Vec::new();
            let before = share::describe(&mut client).await;
            for &id in &self.partition_ids {
                // After a permitted loss, the start offset is too high until the next load.
                let old = before.iter().find(|it| (it.topic_id, it.partition) == id);
                let end = self.cluster.model().partitions.committed_end(id);
                let lost = old.map_or(0, |it| (it.start_offset.get() - end.get()).max(0));
                while !share::produce(&mut client, id, lost as usize + 1, Acks::All).await {}
                stored.extend(inspector::read(&mut client, id).await);
            }
            self.keep_readable(&mut stored);
            waits_for.replace("the group is not described".to_owned());
            while let Err(why) = self.check_no_lag(&mut client, &stored).await {
                waits_for.replace(why);
                pause(30..150).await;
            }
            waits_for.replace("the dead letters are not read".to_owned());
            let letters = match self.settings.has_dead_letters {
                true => {
                    share::read_dead_letters(&mut client, self.first_partition(DEAD_LETTERS)).await
                }
                false => Vec::new(),
            };
            self.keep_undeleted(&mut client, &mut stored).await;
            self.model().check_done(&stored, &letters);
        };
        self.in_time(&waits_for, emptied).await;
    }

    /// A transaction may hang after a permitted loss, and then hides all later records.
    fn keep_readable(&self, stored: &mut Vec<FetchedRecord>) {
        let is_open = |it: &&FetchedRecord| it.status == TransactionStatus::Open;
        while self.settings.is_read_committed
            && let Some(&open) = stored.iter().find(is_open)
        {
            stored.retain(|it| it.partition_id != open.partition_id || it.offset < open.offset);
        }
    }

    /// Retention may have deleted a record since it was read. Each replica is compacted by itself,
    /// so an earlier leader may have lacked any record but the last of its key.
    async fn keep_undeleted(&self, client: &mut Client, stored: &mut Vec<FetchedRecord>) {
        let mut remaining = BTreeMap::new();
        for &id in &self.partition_ids {
            let is_compacted = self.cluster.model().partitions.is_compacted(id);
            for FetchedRecord { value, .. } in inspector::read(client, id).await {
                let key = if is_compacted {
                    key_of(value).into()
                } else {
                    value
                };
                remaining.insert((id, key), value);
            }
        }
        stored.retain(|record| remaining.values().any(|it| *it == record.value));
    }

    async fn check_no_lag(
        &self,
        client: &mut Client,
        stored: &[FetchedRecord],
    ) -> Result<(), String> {
        let described = share::describe(client).await;
        let model = self.cluster.model();
        for &id in &self.partition_ids {
            let last = stored
                .iter()
                .rfind(|it| it.partition_id == id)
                .map(|it| it.offset);
            let found = described
                .iter()
                .find(|it| (it.topic_id, it.partition) == id);
            let is_done = found.is_some_and(|it| {
                Some(it.start_offset) > last && (it.lag == Some(0) || model.may_hang(id))
            });
            if !is_done {
                let name = model.name_of(id);
                return Err(format!(
                    "the group does not pass {last:?} of {name}: {found:?}"
                ));
            }
        }
        Ok(())
    }

    async fn in_time(&self, waits_for: &RefCell<String>, step: impl Future) {
        if timeout(EMPTYING_TIMEOUT, Box::pin(step)).await.is_err() {
            let what = waits_for.take();
            self.cluster
                .fail(format!("after {EMPTYING_TIMEOUT:?}, {what}"));
            pending().await
        }
    }
}
