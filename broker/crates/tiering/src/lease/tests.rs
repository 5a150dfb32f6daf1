//! Controllers of a cluster and its copies on one simulated store, with the default intervals.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod stale_images;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_config::BrokerConfig;
use corelog_metadata::{
    BrokerDefaults, DroppedLog, LogId, MetadataImage, MetadataRecord, RemoteRecord,
    STORE_LEASE_LEVEL, SettingsOwner, StoreLease,
};
use corelog_objects::SimulatedStore;
use corelog_protocol::TopicId;
use corelog_remote::ClusterPrefix;
use corelog_runtime::sim::Simulator;
use corelog_runtime::{Task, now, random_u64, sleep, spawn};
use futures_util::FutureExt;

use super::LeaseKeeper;
use super::stored::lease_key;
use crate::{Limits, RemoteStore};

const TOPIC: TopicId = TopicId::from_bytes([1; 16]);
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone)]
struct Metadata(Rc<RefCell<MetadataImage>>);

impl Metadata {
    fn new() -> Self {
        let image = MetadataImage::empty(BrokerDefaults::default());
        let metadata = Self(Rc::new(RefCell::new(image)));
        let (cluster_id, level) = ("own".to_owned(), STORE_LEASE_LEVEL);
        metadata.apply(MetadataRecord::ClusterFormed { cluster_id });
        metadata.apply(MetadataRecord::FeatureLevelRaised { level });
        metadata.apply(MetadataRecord::Remote(RemoteRecord::Dropped(DroppedLog {
            topic_id: TOPIC,
            log_id: LogId::new(1),
            topic: "orders".to_owned(),
            dropped_at_ms: 0,
            emptied_at_ms: None,
        })));
        metadata
    }

    fn image(&self) -> MetadataImage {
        self.0.borrow().clone()
    }

    fn apply(&self, record: MetadataRecord) {
        self.0.replace(self.image().apply(&[record]).unwrap());
    }

    fn copy(&self) -> Self {
        Self(Rc::new(RefCell::new(self.image())))
    }
}

/// How far a node is behind the metadata.
#[derive(Default)]
struct Lag {
    /// The image with which each step begins, if not the latest.
    image: RefCell<Option<MetadataImage>>,
    is_cut_off: Cell<bool>,
}

/// A process, which crashes when this is dropped.
struct Node {
    metadata: Metadata,
    store: Rc<RemoteStore>,
    is_active: Rc<Cell<bool>>,
    lag: Rc<Lag>,
    _task: Task<()>,
}

impl Node {
    fn start(bucket: &SimulatedStore, metadata: &Metadata) -> Self {
        Self::start_as(bucket, metadata, true)
    }

    fn start_as(bucket: &SimulatedStore, metadata: &Metadata, is_active: bool) -> Self {
        let config = Arc::new(BrokerConfig::default());
        let limits = Limits::new(&config);
        let store = Rc::new(RemoteStore::with_objects(
            config,
            bucket.clone().into(),
            limits,
        ));
        let (metadata, is_active) = (metadata.clone(), Rc::new(Cell::new(is_active)));
        let lag = Rc::default();
        Self {
            _task: spawn(keep(
                Rc::clone(&store),
                metadata.clone(),
                Rc::clone(&is_active),
                Rc::clone(&lag),
            )),
            metadata,
            store,
            is_active,
            lag,
        }
    }

    async fn may_write(&self) -> bool {
        self.store.writable(&self.metadata.image()).await.is_ok()
    }

    async fn holds_deletions(&self) -> bool {
        self.store
            .holds_deletions(&self.metadata.image())
            .await
            .unwrap()
    }

    fn takeover_code(&self) -> Option<String> {
        let (message, _) = self.store.trouble()?;
        let (_, rest) = message.split_once("takeover=")?;
        Some(rest.split_once('`')?.0.to_owned())
    }

    async fn take_over(&self) {
        sleep(MINUTE).await;
        let name = "remote.log.lease.takeover".to_owned();
        self.metadata.apply(MetadataRecord::SettingsChanged {
            owner: SettingsOwner::AllBrokers,
            settings: [(name, self.takeover_code().unwrap())].into(),
        });
        sleep(MINUTE).await;
    }
}

async fn keep(store: Rc<RemoteStore>, metadata: Metadata, is_active: Rc<Cell<bool>>, lag: Rc<Lag>) {
    let record = async |lease: StoreLease| {
        pause(20).await;
        if !is_active.get()
            || lag.is_cut_off.get()
            || lease.revision != metadata.image().remote.lease().revision + 1
        {
            return Err("deposed".to_owned());
        }
        metadata.apply(RemoteRecord::Lease(lease).into());
        pause(20).await;
        Ok(())
    };
    let catch_up = || {
        let latest = pause(20).map(|()| match lag.is_cut_off.get() {
            true => Err("no controller".to_owned()),
            false => Ok(Arc::new(metadata.image())),
        });
        latest.boxed_local()
    };
    let image = || (lag.image.borrow().clone()).unwrap_or_else(|| metadata.image());
    while !store.supports_lease(&image()) {
        sleep(LeaseKeeper::check_level(&store, &catch_up).await).await;
    }
    let mut keeper = LeaseKeeper::new(&store, &image(), &catch_up);
    loop {
        let pause = match is_active.get() {
            true => keeper.keep(&image(), &record).await,
            false => keeper.follow(&image()).await,
        };
        sleep(pause).await;
    }
}

async fn pause(millis_max: u64) {
    sleep(Duration::from_millis(random_u64() % millis_max)).await;
}

/// Runs `test` with a cluster that has had the lease for a while, on stores that obey, ignore and
/// refuse conditions.
fn simulate(test: impl AsyncFn(SimulatedStore, Node)) {
    for seed in 0..12 {
        println!("seed {seed}");
        Simulator::new(seed).run(async {
            let bucket = SimulatedStore::new(seed);
            bucket.change_faults(|it| {
                it.latency = Duration::ZERO..=Duration::from_millis(50);
                (it.ignores_conditions, it.refuses_conditions) = (seed % 3 == 1, seed % 3 == 2);
            });
            let marker = ClusterPrefix::new("own").owner_marker(TOPIC);
            bucket.change_objects(|it| drop(it.insert(marker, Bytes::new())));
            let (production, began) = (Node::start(&bucket, &Metadata::new()), now());
            assert!(production.may_write().await);
            assert!(began.elapsed() < production.store.limits.lease_interval);
            pause(30_000).await;
            test(bucket, production).await;
        });
    }
}

#[test]
fn a_copy_only_reads_also_after_production_has_stopped() {
    simulate(async |bucket, production| {
        let metadata = production.metadata.copy();
        let copies = [true, false].map(|it| Node::start_as(&bucket, &metadata, it));
        assert!(!copies[1].may_write().await);
        assert!(production.may_write().await);
        drop(production);
        let objects = bucket.objects();
        sleep(10 * MINUTE).await;
        for copy in copies {
            assert!(!copy.may_write().await && copy.takeover_code().is_some());
        }
        assert_eq!(bucket.objects(), objects);
    });
}

#[test]
fn production_wins_after_an_outage_that_has_swallowed_its_calls() {
    simulate(async |bucket, production| {
        bucket.change_faults(|it| it.is_away = true);
        let early = Node::start(&bucket, &production.metadata.copy());
        pause(600_000).await;
        bucket.change_faults(|it| it.is_away = false);
        let late = Node::start(&bucket, &production.metadata.copy());
        sleep(2 * MINUTE).await;
        assert!(!early.may_write().await && !late.may_write().await);
        assert!(production.may_write().await);
    });
}

#[test]
fn one_of_two_copies_that_start_together_wins() {
    simulate(async |bucket, production| {
        let [one, other] = [(); 2].map(|()| Node::start(&bucket, &production.metadata.copy()));
        drop(production);
        assert_ne!(one.may_write().await, other.may_write().await);
    });
}

#[test]
fn a_new_controller_renews_before_a_copy_has_ended_its_watch() {
    simulate(async |bucket, deposed| {
        let next = Node::start_as(&bucket, &deposed.metadata, false);
        assert!(next.may_write().await);
        deposed.is_active.set(false);
        let copy = Node::start(&bucket, &deposed.metadata.copy());
        pause(10_000).await;
        next.is_active.set(true);
        assert!(!copy.may_write().await);
        assert!(next.may_write().await && deposed.may_write().await);
    });
}

#[test]
fn crashes_lost_answers_and_late_puts_never_lock_a_cluster_out() {
    simulate(async |bucket, mut node| {
        bucket.change_faults(|it| {
            it.latency = Duration::ZERO..=Duration::from_secs(2);
            (it.lost_answer_chance, it.late_put_chance) = (0.1, 0.3);
            it.bit_flip_chance = 0.1;
        });
        for _ in 0..80 {
            pause(120_000).await;
            assert_eq!(node.takeover_code(), None);
            node = Node::start(&bucket, &node.metadata);
        }
        bucket.heal();
        sleep(MINUTE).await;
        assert!(node.may_write().await);
    });
}

#[test]
fn a_lease_that_is_old_damaged_or_missing_is_claimed_again() {
    simulate(async |bucket, mut node| {
        let key = lease_key(&node.metadata.image());
        let old = bucket.objects().remove(&key);
        // More restarts than the metadata remembers holders.
        for bytes in [old, Some(Bytes::new()), None].iter().cycle().take(40) {
            node = Node::start(&bucket, &node.metadata);
            bucket.change_objects(|it| {
                it.remove(&key);
                it.extend(bytes.clone().map(|bytes| (key.clone(), bytes)));
            });
            assert!(node.may_write().await);
        }
    });
}

#[test]
fn a_takeover_needs_the_holder_stopped_and_no_later_copy_inherits_it() {
    simulate(async |bucket, production| {
        let copy = Node::start(&bucket, &production.metadata.copy());
        copy.take_over().await;
        assert!(!copy.may_write().await && production.may_write().await);
        production.is_active.set(false);
        copy.take_over().await;
        assert!(copy.may_write().await && !production.may_write().await);
        let backup = copy.metadata.copy();
        sleep(MINUTE).await;
        drop(copy);
        assert!(!Node::start(&bucket, &backup).may_write().await);
    });
}

#[test]
fn an_empty_store_gets_no_lease() {
    simulate(async |_, production| {
        let empty = SimulatedStore::new(0);
        let node = Node::start(&empty, &production.metadata.copy());
        sleep(MINUTE).await;
        assert!(!node.may_write().await);
        assert_eq!(empty.counts().puts, 0);
    });
}

#[test]
fn a_store_that_refuses_all_puts_can_be_emptied_after_a_restart() {
    simulate(async |bucket, mut node| {
        bucket.change_faults(|it| it.refuses_puts = true);
        // The second time the store has no lease.
        for _ in 0..2 {
            node = Node::start(&bucket, &node.metadata);
            sleep(6 * MINUTE).await;
            let image = node.metadata.image();
            assert!(node.store.for_deleting(&image).await.is_ok());
            assert!(!node.may_write().await);
            bucket.change_objects(|it| drop(it.remove(&lease_key(&image))));
        }
    });
}

#[test]
fn an_idle_cluster_makes_two_gets_and_one_put_in_ten_seconds() {
    simulate(async |bucket, production| {
        let _follower = Node::start_as(&bucket, &production.metadata, false);
        sleep(MINUTE).await;
        let before = bucket.counts();
        sleep(10 * MINUTE).await;
        let after = bucket.counts();
        assert!((59..=61).contains(&(after.puts - before.puts)));
        assert!(after.gets - before.gets <= 2 * 61);
        assert_eq!(after.lists, before.lists);
    });
}

#[test]
fn a_copy_gains_nothing_from_a_damaged_lease() {
    simulate(async |bucket, production| {
        let key = lease_key(&production.metadata.image());
        let damage = || bucket.change_objects(|it| drop(it.insert(key.clone(), Bytes::new())));
        damage();
        let copy = Node::start(&bucket, &production.metadata.copy());
        assert!(!copy.may_write().await && production.may_write().await);
        drop(production);
        damage();
        sleep(10 * MINUTE).await;
        assert!(!copy.may_write().await);
        copy.take_over().await;
        assert!(copy.may_write().await);
    });
}

#[test]
fn below_the_level_a_cluster_writes_unless_the_store_has_a_lease() {
    simulate(async |bucket, _production| {
        let backup = Metadata::new();
        backup.0.borrow_mut().feature_level = STORE_LEASE_LEVEL - 1;
        let copy = Node::start_as(&bucket, &backup, false);
        assert!(!copy.may_write().await);
        assert!(copy.store.trouble().unwrap().0.contains("from a backup"));
        assert!(
            Node::start_as(&SimulatedStore::new(0), &backup, false)
                .may_write()
                .await
        );
    });
}

#[test]
fn deletions_wait_for_an_hour_after_a_start_across_a_failover_and_in_a_full_store() {
    simulate(async |bucket, mut node| {
        assert!(!node.holds_deletions().await);
        node = Node::start(&bucket, &node.metadata);
        let next = Node::start_as(&bucket, &node.metadata, false);
        assert!(node.holds_deletions().await && next.holds_deletions().await);
        sleep(30 * MINUTE).await;
        drop(node);
        next.is_active.set(true);
        sleep(25 * MINUTE).await;
        bucket.change_faults(|it| it.refuses_puts = true);
        assert!(next.holds_deletions().await);
        sleep(10 * MINUTE).await;
        assert!(!next.holds_deletions().await);
    });
}

#[test]
fn a_copy_with_the_lease_deletes_nothing_while_production_runs() {
    simulate(async |bucket, production| {
        let metadata = production.metadata.clone();
        drop(production);
        let copy = Node::start(&bucket, &metadata.copy());
        sleep(50 * MINUTE).await;
        let production = Node::start(&bucket, &metadata);
        sleep(70 * MINUTE).await;
        assert!(copy.holds_deletions().await);
        assert!(copy.store.trouble().unwrap().0.contains("a second cluster"));
        drop(copy);
        production.take_over().await;
        assert!(!production.holds_deletions().await);
    });
}

#[test]
fn a_copy_that_is_older_or_has_stopped_holds_no_deletions() {
    simulate(async |bucket, mut production| {
        let older = production.metadata.copy();
        sleep(MINUTE).await;
        let equal = production.metadata.copy();
        production = Node::start(&bucket, &production.metadata);
        sleep(MINUTE).await;
        let [_older, equal] = [older, equal].map(|it| Node::start(&bucket, &it));
        sleep(5 * MINUTE).await;
        drop(equal);
        sleep(62 * MINUTE).await;
        assert!(!production.holds_deletions().await);
        assert_eq!(production.store.trouble(), None);
    });
}
