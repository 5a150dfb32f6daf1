//! Random events on one partition: no committed record is lost unless the partition is marked
//! recovering.
//!
//! A replica's log is modelled as the number of committed records that it has. The leader commits
//! whenever it may. Every other seed runs at feature level 3, where live replicas report that
//! number.

use corelog_metadata::{ShutdownKind, decode_record, encode_record};
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::brokers::started;
use super::fixture::{Fixture, id, log};
use super::*;

const BROKERS: [i32; 4] = [1, 2, 3, 4];

struct Model {
    fixture: Fixture,
    random: StdRng,
    committed: u64,
    has: BTreeMap<BrokerId, u64>,
    /// The last unclean election that was seen.
    recovered: Option<LeaderEpoch>,
    /// No replica was known to be complete. Losses of a single-replica partition are not marked.
    may_lose: bool,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let durability = *["sync", "written"].choose(&mut random).unwrap();
        let fixture = Fixture::on(&some_brokers(&mut random), &[("durability", durability)]);
        Self {
            fixture: if seed.is_multiple_of(2) {
                fixture.comparing()
            } else {
                fixture
            },
            random,
            committed: 0,
            has: BTreeMap::new(),
            recovered: None,
            may_lose: false,
        }
    }

    fn step(&mut self) {
        let broker = *BROKERS.choose(&mut self.random).unwrap();
        let fixture = &mut self.fixture;
        let is_last = fixture.partition().isr_and_elr().all(|it| it == id(broker));
        match self.random.random_range(0..30) {
            0..=2 => fixture.fence(broker),
            3..=5 => fixture.unfence(broker),
            6 => fixture.restart(broker, ShutdownKind::Killed),
            7 => {
                fixture
                    .register(broker, Some(ShutdownKind::PowerLost))
                    .unwrap();
                if fixture.image.topic("t").unwrap().configs["durability"] != "sync" {
                    self.may_lose |= is_last;
                    self.lose(broker);
                }
            }
            8 if fixture.register(broker, None).is_ok() => self.lose(broker),
            9 if fixture.damage(broker).is_ok() => self.lose(broker),
            10..=13 => self.catch_up(broker),
            14 => _ = fixture.propose(fixture.proposal(&[], &[broker])),
            15 | 16 => _ = fixture.transfer_leader_as(fixture.seen()),
            17 => drop(fixture.reassign(Some(&some_brokers(&mut self.random)))),
            18 => drop(fixture.reassign(None)),
            19 => {
                let start = Drain::ForStop(fixture.image.brokers[&id(broker)].incarnation);
                let drains = [
                    Drain::Undo,
                    Drain::Undo,
                    Drain::Leaders,
                    Drain::Replicas,
                    start,
                ];
                drop(fixture.drain(broker, *drains.choose(&mut self.random).unwrap()));
            }
            20 => {
                let minimums = [None, Some("1"), Some("2"), Some("3")];
                fixture.set(
                    "min.insync.replicas",
                    *minimums.choose(&mut self.random).unwrap(),
                );
            }
            21 if self.random.random_bool(0.3) => {
                self.may_lose |= fixture.elect(true, None).is_ok()
            }
            21 => drop(fixture.elect(false, None)),
            22 => {
                if let Ok(abandoned) = fixture.remove(broker, self.random.random_bool(0.5)) {
                    fixture.add(started(broker, fixture.image.offset as u64));
                    self.may_lose |= abandoned > 0;
                    self.lose(broker);
                }
            }
            23..=26 => self.report(broker),
            27 => fixture.fence_together(&some_brokers(&mut self.random)),
            28 => fixture.elect_by_majority(),
            _ => {}
        }
    }

    fn report(&mut self, broker: i32) {
        let has = self.has.get(&id(broker)).copied().unwrap_or(0);
        self.fixture
            .report(broker, Some(log(&[(0, 0)], has as i64)));
    }

    fn lose(&mut self, broker: i32) {
        self.has.remove(&id(broker));
    }

    fn catch_up(&mut self, broker: i32) {
        let proposal = self.fixture.proposal(&[broker], &[]);
        if self.fixture.propose(proposal).is_ok() {
            self.has.insert(id(broker), self.committed);
        }
    }

    fn check_and_commit(&mut self) {
        let partition = self.fixture.partition().clone();
        self.has
            .retain(|broker, _| partition.replicas.contains(broker));
        let is_marked = partition.recovering_since > self.recovered;
        assert!(
            self.may_lose || !is_marked,
            "an unclean election without need"
        );
        if is_marked || self.may_lose && partition.replicas.len() == 1 {
            self.recovered = self.recovered.max(partition.recovering_since);
            (self.committed, self.may_lose) = (0, false);
            self.has.clear();
        }
        let state = self.fixture.state();
        for holder in partition.isr_and_elr() {
            let has = self.has.get(&holder).copied().unwrap_or(0);
            assert_eq!(has, self.committed, "{holder} lacks records: {state}");
        }
        let minimum = self
            .fixture
            .image
            .topic("t")
            .unwrap()
            .min_in_sync(&partition);
        check_shape(&self.fixture, minimum);
        if partition.leader.is_some() && partition.in_sync_replicas.len() >= minimum {
            self.committed += 1;
            self.has.extend(
                partition
                    .in_sync_replicas
                    .iter()
                    .map(|it| (*it, self.committed)),
            );
        }
    }

    /// Restarts all brokers and lets all followers catch up. The partition must recover without an
    /// operator.
    fn heal(&mut self) {
        for broker in BROKERS {
            self.fixture.restart(broker, ShutdownKind::Killed);
            self.check_and_commit();
            self.fixture.drain(broker, Drain::Undo).unwrap();
        }
        for broker in BROKERS {
            self.report(broker);
            self.check_and_commit();
        }
        for broker in BROKERS.into_iter().chain(BROKERS) {
            self.catch_up(broker);
            self.fixture.apply(&rebalance(&self.fixture.image, &[]));
            let _ = self.fixture.transfer_leader_as(self.fixture.seen());
            self.check_and_commit();
        }
        self.fixture
            .apply(&end_single_replica_recoveries(&self.fixture.image));
        let (it, state) = (self.fixture.partition(), self.fixture.state());
        assert_eq!(it.leader, Some(it.replicas[0]), "{state}");
        assert_eq!(it.in_sync_replicas.len(), it.replicas.len(), "{state}");
        assert!(
            !it.is_reassigning() && it.recovering_since.is_none(),
            "{state}"
        );
    }
}

fn some_brokers(random: &mut StdRng) -> Vec<i32> {
    let mut brokers = BROKERS.to_vec();
    brokers.shuffle(random);
    brokers.truncate(*[1, 2, 3, 3, 3].choose(random).unwrap());
    brokers
}

fn check_shape(fixture: &Fixture, minimum: usize) {
    let (it, state) = (fixture.partition(), fixture.state());
    let isr_and_elr: Vec<_> = it.isr_and_elr().collect();
    let is_electable =
        |broker: &BrokerId| fixture.image.is_live(*broker) && !it.unverified.contains(broker);
    for list in [
        &it.replicas[..],
        &isr_and_elr,
        &it.adding,
        &it.removing,
        &it.unverified,
        &[&isr_and_elr[..], &it.last_known_eligible].concat(),
        it.last_known_leader.as_slice(),
    ] {
        let fits = |at: usize| it.replicas.contains(&list[at]) && !list[..at].contains(&list[at]);
        assert!((0..list.len()).all(fits), "{state}");
    }
    for broker in it.leader.iter().chain(&it.successor) {
        assert!(
            it.in_sync_replicas.contains(broker) && fixture.image.is_live(*broker),
            "{state}"
        );
    }
    assert!(
        it.replication_factor() > 0 && it.target().next().is_some(),
        "{state}"
    );
    assert!(
        it.eligible.is_empty() || it.in_sync_replicas.len() < minimum,
        "{state}"
    );
    assert!(
        it.leader.is_some() || !isr_and_elr.iter().any(is_electable),
        "{state}"
    );
    assert!(
        !isr_and_elr.is_empty() || it.last_known_leader.is_some(),
        "nobody will lead: {state}"
    );
}

/// A snapshot, read by another broker, gives the same partition.
fn check_snapshot(fixture: &Fixture) {
    let records = fixture.image.to_records().into_iter().map(|record| {
        let mut bytes = Vec::new();
        encode_record(&record, &mut bytes);
        decode_record(&bytes).unwrap().0
    });
    let (image, records) = (&fixture.image, records.collect::<Vec<_>>());
    let read = MetadataImage::from_records(
        image.offset,
        image.epoch,
        &records,
        BrokerDefaults::default(),
    );
    assert_eq!(read.unwrap(), *image);
}

#[test]
fn isr_and_elr_hold_all_that_is_committed() {
    for seed in seeds(40) {
        let mut model = Model::new(seed);
        for step in 0..200 {
            model.check_and_commit();
            model.step();
            if step % 20 == 0 {
                check_snapshot(&model.fixture);
            }
        }
        model.check_and_commit();
        model.heal();
    }
}
