//! Logs move between three shards while they are appended to, truncated and deleted from. The machine
//! stops at a random moment, so the checkpoints may list a log once or twice, and several journals and
//! rings have its entries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::Durability::{self, Sync, Written};
use corelog_protocol::ShardId;
use corelog_runtime::testing::seeds;
use corelog_runtime::{BufferPool, Simulator, Storage, sleep, spawn};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::canary::Canary;
use crate::testing::model::Model;
use crate::testing::rig::{known, partition, small_options, storage};
use crate::testing::workload::{acknowledge, pick, rearrange, try_append_one};
use crate::{LogConfig, PartitionLog, Recovered, ShardLog, recover};

const SHARDS: u16 = 3;
const PARTITIONS: i32 = 3;
const ROUNDS: usize = 3;

#[test]
fn no_crash_in_a_move_takes_an_acknowledged_record() {
    let mut steps = BTreeMap::new();
    let seeds = seeds(12);
    let count = seeds.len();
    seeds.for_each(|seed| run(seed, &mut steps));
    println!("{count} seeds stopped at {steps:?}");
    assert!(count < 100 || steps.len() == 5, "{steps:?}");
}

#[test]
fn a_move_that_skips_the_new_checkpoint_is_caught() {
    let run = |seed| catch_unwind(|| run(seed, &mut BTreeMap::new()));
    Canary::MovedLogNotListed.assert_is_caught(200, run, |_| true);
}

/// One partition, and the step that it is at.
struct Mover {
    index: i32,
    config: LogConfig,
    level: Durability,
    model: Rc<RefCell<Model>>,
    step: RefCell<&'static str>,
}

/// Counts the `steps` at which the machine has stopped.
fn run(seed: u64, steps: &mut BTreeMap<&'static str, u32>) {
    let (mut simulator, mut random) = (Simulator::new(seed), StdRng::seed_from_u64(seed));
    let (storage, level) = (storage(&simulator), *pick(&mut random, &[Sync, Written]));
    simulator.disk().set_limits(200_000_000, 10_000);
    let movers = Vec::from_iter((0..PARTITIONS).map(|index| {
        Rc::new(Mover {
            index,
            config: LogConfig {
                durability: level,
                segment_bytes: *pick(&mut random, &[100 << 10, 4 << 20]),
                ..LogConfig::default()
            },
            level,
            model: Rc::default(),
            step: RefCell::default(),
        })
    }));
    for round in 0..=ROUNDS {
        simulator.run(async {
            let recovered = recover(&storage, &known(PARTITIONS)).await.unwrap();
            assert_eq!(recovered.suspects, [], "seed {seed}, round {round}");
            let shards = start_shards(&storage, &recovered).await;
            let mut opened = Vec::new();
            for mover in &movers {
                let owner = random.random_range(0..shards.len());
                let start = recovered.partitions.get(&partition(mover.index)).cloned();
                let log = mover.open(&shards[owner], start).await;
                let (mut model, context) =
                    (mover.model.take(), format!("seed {seed}, round {round}"));
                model.check(&log, &context).await.unwrap();
                mover.model.replace(model);
                opened.push((Rc::clone(mover), owner, log));
            }
            if round == ROUNDS {
                return;
            }
            for (mover, owner, log) in opened {
                let random = StdRng::seed_from_u64(random.random());
                spawn(mover.run(shards.clone(), owner, log, random)).detach();
            }
            sleep(Duration::from_micros(random.random_range(1..400_000))).await;
            for mover in &movers {
                *steps.entry(*mover.step.borrow()).or_default() += 1;
            }
        });
        match level == Sync && random.random_ratio(3, 4) {
            true => simulator.crash(),
            false => simulator.kill(),
        }
    }
}

async fn start_shards(storage: &Storage, recovered: &Recovered) -> Vec<ShardLog> {
    let (options, directories, mut shards) = (small_options(), Arc::default(), Vec::new());
    for id in (0..SHARDS).map(ShardId::new) {
        let shard = ShardLog::start_sharing(
            storage.clone(),
            BufferPool::new(8 << 20),
            options.clone(),
            id,
            recovered.generation,
            Arc::clone(&directories),
        );
        let shard = shard.await.unwrap();
        shard.keep_manifests();
        shard.use_cache_ring();
        shard.let_cache_ring_grow();
        shards.push(shard);
    }
    shards
}

impl Mover {
    async fn open(
        &self,
        shard: &ShardLog,
        start: Option<crate::PartitionStart>,
    ) -> Rc<PartitionLog> {
        let dir = format!("topic-{}", self.index);
        let opened = shard.load_log(partition(self.index), &dir, self.config.clone(), start);
        opened.await.unwrap()
    }

    async fn run(
        self: Rc<Self>,
        shards: Vec<ShardLog>,
        mut owner: usize,
        mut log: Rc<PartitionLog>,
        mut random: StdRng,
    ) {
        let ids = [partition(self.index)];
        loop {
            self.step.replace("appending");
            let acknowledging = spawn(acknowledge(
                Rc::clone(&log),
                Rc::clone(&self.model),
                self.level,
            ));
            for _ in 0..random.random_range(0..8) {
                try_append_one(&log, &self.model, &mut random, 0)
                    .await
                    .unwrap();
                match random.random_range(0..30) {
                    0..2 => rearrange(&log, &self.model, &mut random).await,
                    2 => shards[owner].checkpoint_now().await.unwrap(),
                    _ => sleep(Duration::from_micros(random.random_range(0..2_000))).await,
                }
            }
            let next = (owner + random.random_range(1..shards.len())) % shards.len();
            self.step.replace("releasing");
            let mut moved = shards[owner].release_logs(&ids).await.unwrap();
            drop(acknowledging);
            self.step.replace("accepting");
            shards[next].accept_logs(&mut moved).await.unwrap();
            self.step.replace("forgetting");
            shards[owner].forget_logs(&moved).await.unwrap();
            self.step.replace("opening");
            let end = log.log_end_offset();
            log = self.open(&shards[next], moved.remove(0).into_start()).await;
            assert_eq!(log.log_end_offset(), end, "a move keeps every record");
            owner = next;
        }
    }
}
