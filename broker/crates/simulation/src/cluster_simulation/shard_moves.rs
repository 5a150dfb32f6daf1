//! Runs other tests' workloads on brokers with two to four shards, whose partitions keep moving
//! between those. Where faults are random, brokers also crash or lose power at the steps of a move.
//! The workloads' own checks apply.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use corelog_log::{LogOptions, Recovered};
use corelog_metadata::command::{Command, NamedPartition, Outcome, ShardMove};
use corelog_protocol::ShardId;
use corelog_runtime::{BufferPool, Notify, spawn};
use corelog_server::broker::shard_thread::ShardHooks;
use corelog_shard::observer::{MoveStep, ObservedEvent};
use corelog_shard::{Router, Shard, ShardParts};

use super::cluster::Cluster;
use super::model::{ExitKind, PartitionId};
use super::plan::{Node, Plan};
use super::random::{any, draw, pause, pause_micros, pick};
use super::runner::{self, RunReport};
use super::{caught, exactly_once, faults, run_seeds_with};
use super::{share_groups, stalled_consumers, tiered};

const STEPS: [(MoveStep, &str); 5] = [
    (MoveStep::Held, "crashes after a hold"),
    (MoveStep::Released, "crashes after a release"),
    (MoveStep::Accepted, "crashes after an acceptance"),
    (MoveStep::Forgotten, "crashes before an opening"),
    (MoveStep::Opened, "crashes after an opening"),
];

const WORKLOADS: [fn(u64) -> Result<RunReport, String>; 7] = [
    |seed| runner::run(seed, Plan::cluster),
    |seed| runner::run(seed, Plan::single_broker),
    |seed| runner::run(seed, Plan::planned_only),
    |seed| exactly_once::run_seed(seed, 0),
    share_groups::run_seed,
    tiered::run,
    stalled_consumers::run,
];

thread_local! {
    static IS_ON: Cell<bool> = const { Cell::new(false) };
}

#[test]
fn moves_between_shards_lose_nothing() {
    let mut expected = Vec::from_iter(STEPS.map(|it| it.1));
    expected.push("slots changed");
    run_seeds_with(WORKLOADS.len() as u64, &run, 1, &expected);
}

caught! {
    a_moved_log_that_no_checkpoint_lists_is_caught:
        corelog_log::MovedLogNotListed, "", |it| with_moves(|| runner::run(it, Plan::single_broker));
}

fn run(seed: u64) -> Result<RunReport, String> {
    // Some workloads choose their story by the seed's remainder.
    let (count, workload) = (WORKLOADS.len() as u64, seed as usize % WORKLOADS.len());
    with_moves(|| WORKLOADS[workload](seed / count))
}

pub(super) fn with_moves<T>(run: impl FnOnce() -> T) -> T {
    IS_ON.set(true);
    let result = run();
    IS_ON.set(false);
    result
}

pub(super) fn vary(mut plan: Plan) -> Plan {
    if IS_ON.get() {
        (plan.moves_shards, plan.shard_counts) = (true, &[2, 2, 3, 3, 4]);
    }
    plan
}

#[derive(Default)]
pub(super) struct ShardMoves {
    has_ended: Cell<bool>,
    awaited: Cell<Option<MoveStep>>,
    reached_on: Cell<Node>,
    reached: Notify,
    closings: RefCell<BTreeMap<(Node, PartitionId), u32>>,
}

impl ShardMoves {
    pub(super) fn observe(&self, node: Node, event: &ObservedEvent) {
        match *event {
            ObservedEvent::Move(step) if self.awaited.get() == Some(step) => {
                self.awaited.set(None);
                self.reached_on.set(node);
                self.reached.notify_waiters();
            }
            ObservedEvent::Role(id, None) => {
                let mut closings = self.closings.borrow_mut();
                *closings
                    .entry((node, (id.topic_id, id.partition)))
                    .or_default() += 1;
            }
            _ => {}
        }
    }

    /// How often the node has closed its replica, which each move does.
    pub(super) fn closings(&self, node: Node, id: PartitionId) -> u32 {
        self.closings
            .borrow()
            .get(&(node, id))
            .copied()
            .unwrap_or(0)
    }

    pub(super) fn end(&self) {
        self.has_ended.set(true);
    }
}

pub(super) async fn crash_at_steps(cluster: Rc<Cluster>) {
    let moves = &cluster.shard_moves;
    loop {
        pause(100..900).await;
        let (step, counted) = pick(&STEPS);
        moves.awaited.set(Some(step));
        moves.reached.notified().await;
        let node = moves.reached_on.get();
        pause_micros(0..pick(&[1, 100, 2_000])).await;
        cluster.model().count(counted);
        let exit_kind = pick(&[ExitKind::Kill, ExitKind::PowerCut]);
        faults::take_down(&cluster, &[node], exit_kind).await;
    }
}

/// Adds to `hooks` that each broker asks for moves.
pub(super) fn add_hooks(
    cluster: &Rc<Cluster>,
    hooks: Option<Rc<dyn ShardHooks>>,
) -> Option<Rc<dyn ShardHooks>> {
    match cluster.plan.moves_shards {
        true => Some(Rc::new(MovingHooks(Rc::downgrade(cluster), hooks))),
        false => hooks,
    }
}

struct MovingHooks(Weak<Cluster>, Option<Rc<dyn ShardHooks>>);

impl ShardHooks for MovingHooks {
    fn before_log(&self, recovered: &Recovered, options: &mut LogOptions, pool: &mut BufferPool) {
        if let Some(hooks) = &self.1 {
            hooks.before_log(recovered, options, pool);
        }
    }

    fn before_shard(&self, parts: &mut ShardParts) {
        if let Some(hooks) = &self.1 {
            hooks.before_shard(parts);
        }
    }

    fn after_start(&self, shard: &Shard) {
        if let Some(hooks) = &self.1 {
            hooks.after_start(shard);
        }
        let router = shard.router();
        if let Some(cluster) = self.0.upgrade().filter(|_| router.shard_id().get() == 0) {
            spawn(ask_for_moves(cluster, router)).detach();
        }
    }
}

async fn ask_for_moves(cluster: Rc<Cluster>, router: Router) {
    let longest_pause = pick(&[20, 100, 400]) * cluster.plan.nodes as u64;
    loop {
        pause(1..longest_pause).await;
        if cluster.shard_moves.has_ended.get() {
            return;
        }
        let image = router.image();
        let any_move = |_| {
            let topic = any(image.topics().filter(|it| !it.internal))?;
            let (partition, state) = any(topic.indexed_partitions())?;
            let shards = image.brokers.get(&state.leader?)?.shards;
            Some(ShardMove {
                partition: NamedPartition {
                    topic: topic.name.to_string(),
                    partition,
                },
                shard: ShardId::new(draw(0..shards.into()) as u16),
            })
        };
        let command = Command::MoveToShards {
            partitions: (0..pick(&[1, 1, 4])).filter_map(any_move).collect(),
            validate_only: false,
        };
        if let Ok(Outcome::MoveToShards(results)) = router.send_to_controller(command).await
            && results.iter().any(Result::is_ok)
        {
            cluster.model().count("slots changed");
        }
    }
}
