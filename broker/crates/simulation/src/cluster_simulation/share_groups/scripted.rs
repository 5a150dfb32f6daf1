//! Scripted sessions on one partition. In the end its leader is killed, and ordinary members empty
//! the queue, so that the model sees what was stored.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::ByteSize;
use corelog_coordinator::share::canary::{Canary, plant};
use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::native::ShareStartOffset;
use corelog_protocol::{Acks, ErrorCode, Offset};
use corelog_runtime::sleep;
use futures_util::future::join;

use super::super::clients::client::Client;
use super::super::clients::{admin, inspector, moves, share};
use super::super::cluster::Cluster;
use super::super::model::{ExitKind, PartitionId};
use super::super::plan::{Node, Plan, id_of, node_of};
use super::super::random::pause;
use super::super::runner::run_scenario;
use super::super::waiting::within;
use super::super::{catch, run_seeds_with};
use super::connection::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use super::connection::{Acknowledgements, Fetch, Request};
use super::member;
use super::model::Reset;
use super::queue::Queue;
use super::session::Session;
use super::settings::{DEAD_LETTERS, JOBS, ShareSettings};

/// The brokers of [`three_brokers`].
const A: Node = 3;
const B: Node = 4;
const C: Node = 5;
const RECORDS: usize = 7;
const CANARY_SEEDS: u64 = 10;
/// How long the network holds a write back. A longer delay would get the coordinator demoted.
const DELAY: Duration = Duration::from_secs(2);

fn one_broker() -> Plan {
    Plan::bucket(1).with_share_group(ShareSettings::PLAIN)
}

fn three_brokers() -> Plan {
    Plan::dedicated_controllers().with_share_group(ShareSettings::PLAIN)
}

fn least_memory() -> Plan {
    let mut plan = three_brokers().with_share_group(ShareSettings {
        max_locks: 4_000,
        ..ShareSettings::PLAIN
    });
    plan.memory = ByteSize::mib(16);
    plan
}

/// Declares a test for each scenario, with its canary and a fragment of the expected failure.
macro_rules! scenarios {
    ($($test:ident: $scenario:ident, $plan:ident $(, $canary:ident => $words:literal)?;)+) => {$(
        #[test]
        fn $test() {
            let run = |seed| run_scenario(seed, $plan, |cluster| Box::pin(async {
                let script = Script::begin(cluster).await;
                $scenario(&script).await;
                script.end().await;
            }));
            run_seeds_with(1, &run, 1, &[]);
            $(catch(plant, Canary::$canary, $words, CANARY_SEEDS, &run);)?
        }
    )+};
}

scenarios! {
    an_answer_waits_for_its_write: power_fails_before_the_write, one_broker,
        AnsweredBeforeWrite => "returns after its acknowledgement";
    a_former_leader_overwrites_nothing: a_write_outlives_its_leadership, three_brokers,
        TokenNotChecked => "returns after its acknowledgement";
    a_late_write_overwrites_nothing: a_write_is_overtaken, three_brokers,
        SequenceNotChecked => "returns after its acknowledgement";
    delivery_counts_survive_the_leader: records_are_released, one_broker,
        CountLostAtLoad => "loses its delivery count";
    the_start_offset_waits_for_a_locked_record: the_first_record_stays_locked, one_broker,
        StartPassesLockedRecord => "is skipped";
    a_busy_worker_keeps_the_records_that_it_renews: a_worker_is_busy_for_minutes, one_broker;
    dead_letters_survive_failovers: the_dead_letter_topic_is_offline, three_brokers;
    an_acknowledgement_fails_without_its_coordinator: the_coordinator_is_down, three_brokers;
    an_unclean_election_skips_no_new_record: accepted_records_are_lost, three_brokers;
    a_diverged_leader_skips_none_of_its_records: the_first_leader_returns, three_brokers;
    a_reset_skips_no_record_of_an_unclean_leader: records_below_a_reset_are_lost, three_brokers;
    a_reset_survives_a_clean_election: the_leader_changes_around_a_reset, three_brokers;
    a_queue_survives_kills_at_the_limit_of_stored_state: the_coordinator_is_full, least_memory;
}

/// The broker's locks are half as long as the model believes.
#[test]
fn a_record_that_is_locked_twice_is_caught() {
    let result = run_scenario(0, one_broker, |cluster| {
        Box::pin(async {
            let script = Script::begin(cluster).await;
            let shorter = [("share.record.lock.duration.ms", "15000")];
            share::configure(&mut Client::new(cluster), &shorter).await;
            let mut first = script.acquire(RECORDS).await;
            sleep(Duration::from_secs(20)).await;
            let mut second = Session::dial(&script.queue, 0, "other").await.unwrap();
            script.fetch(&mut second).await;
            script.fetch(&mut second).await;
            script.fetch(&mut first).await;
        })
    });
    assert!(result.unwrap_err().contains("is locked twice"));
}

async fn power_fails_before_the_write(script: &Script) {
    let mut session = script.acquire(RECORDS).await;
    script.cluster.machine(0).disk().stall();
    try_acknowledge(&mut session, RECORDS, Accept).await;
    script.cluster.end(0, ExitKind::PowerCut);
}

/// The late write has a higher sequence than the next leader's last.
async fn a_write_outlives_its_leadership(script: &Script) {
    script.place(JOBS, &[A, B]).await;
    script.place(OFFSETS_TOPIC, &[C]).await;
    let mut old = script.acquire(RECORDS).await;
    for _ in 2..RECORDS {
        script.acknowledge(&mut old, 1, Accept).await;
    }
    script.cluster.slow_link(A, C, DELAY);
    old.connection.timeout = DELAY / 20;
    let failover = async {
        try_acknowledge(&mut old, 1, Accept).await;
        script.place(JOBS, &[B, A]).await;
        let mut new = script.acquire(2).await;
        script.acknowledge(&mut new, 2, Accept).await;
    };
    join(failover, sleep(DELAY * 11 / 10)).await;
}

/// The coordinator moves away and back, while a write to it is in the network.
async fn a_write_is_overtaken(script: &Script) {
    script.place(JOBS, &[A]).await;
    script.place(OFFSETS_TOPIC, &[C, B]).await;
    let mut session = script.acquire(RECORDS).await;
    script.cluster.slow_link(A, C, DELAY);
    let moves = async {
        let first = script.acknowledge(&mut session, 1, Accept);
        let away = async {
            pause(50..100).await;
            script.place(OFFSETS_TOPIC, &[B, C]).await;
        };
        join(first, away).await;
        script.acknowledge(&mut session, RECORDS - 1, Accept).await;
        script.place(OFFSETS_TOPIC, &[C, B]).await;
    };
    join(moves, sleep(DELAY * 11 / 10)).await;
}

async fn records_are_released(script: &Script) {
    let mut session = script.acquire(RECORDS).await;
    script.acknowledge(&mut session, RECORDS, Release).await;
}

async fn the_first_record_stays_locked(script: &Script) {
    let mut session = script.acquire(RECORDS).await;
    let second = [(session.held()[1], Accept)].into();
    session.send(Request::Acknowledge, second).await.unwrap();
}

/// The worker renews two of its locks, and sends no heartbeat. Another gets the remaining records.
async fn a_worker_is_busy_for_minutes(script: &Script) {
    let mut busy = script.acquire(RECORDS).await;
    let mut other = Session::dial(&script.queue, 0, "other").await.unwrap();
    for round in 0..8 {
        sleep(script.queue.settings.lock_duration * 2 / 3).await;
        script.acknowledge(&mut busy, 2, Renew).await;
        script.fetch(&mut other).await;
        let expired = if round == 1 { RECORDS - 2 } else { 0 };
        assert_eq!(other.held().len(), expired, "in round {round}");
        if expired > 0 {
            script.acknowledge(&mut other, expired, Accept).await;
        }
    }
    script.acknowledge(&mut busy, 2, Accept).await;
    let late = try_acknowledge(&mut busy, RECORDS - 2, Accept).await;
    assert_eq!(late, Some(ErrorCode::InvalidRecordState));
}

/// The leader and the coordinator die while the dead letters wait.
async fn the_dead_letter_topic_is_offline(script: &Script) {
    script.place(JOBS, &[A, B]).await;
    script.place(OFFSETS_TOPIC, &[B, A]).await;
    script.place(DEAD_LETTERS, &[C]).await;
    let mut session = script.acquire(RECORDS).await;
    script.cluster.end(C, ExitKind::Kill);
    script.acknowledge(&mut session, RECORDS, Reject).await;
    pause(1..7_000).await;
    script.cluster.end(B, ExitKind::PowerCut);
}

/// The leader gives up its write, and must not make the member wait for ever.
async fn the_coordinator_is_down(script: &Script) {
    script.place(JOBS, &[A]).await;
    script.place(OFFSETS_TOPIC, &[C]).await;
    let mut session = script.acquire(RECORDS).await;
    script.acknowledge(&mut session, 1, Accept).await;
    script.cluster.end(C, ExitKind::PowerCut);
    session.connection.timeout = Duration::from_secs(15);
    let result = try_acknowledge(&mut session, 1, Accept).await;
    assert!(result.is_some_and(ErrorCode::is_retriable), "{result:?}");
}

/// Other records take the offsets of accepted ones, before the next leader loads the state.
async fn accepted_records_are_lost(script: &Script) {
    let cluster = &script.cluster;
    script.allow_unclean_elections().await;
    cluster.end(B, ExitKind::Kill);
    script.produce().await;
    let mut session = script.acquire(2 * RECORDS).await;
    script.acknowledge(&mut session, 2 * RECORDS, Accept).await;
    cluster.end(A, ExitKind::Kill);
    cluster.start(B);
    script.produce().await;
    script.produce().await;
    script.expect_lag(2 * RECORDS).await;
    let lost = cluster.model().first_lost_offset(script.partition_id, 0);
    assert_eq!(lost, Some(Offset::new(RECORDS as i64)));
}

/// Its log has records that nobody has fetched, at offsets that the next leader has delivered.
async fn the_first_leader_returns(script: &Script) {
    script.allow_unclean_elections().await;
    for (old, new) in [(B, A), (A, B)] {
        script.cluster.end(old, ExitKind::Kill);
        script.cluster.start(new);
        script.produce().await;
    }
    let mut session = script.acquire(2 * RECORDS).await;
    script.acknowledge(&mut session, 2 * RECORDS, Accept).await;
    script.cluster.end(B, ExitKind::Kill);
    script.cluster.start(A);
    script.produce().await;
    script.cluster.start(B);
    let mut session = script.acquire(2 * RECORDS).await;
    script.acknowledge(&mut session, 2 * RECORDS, Accept).await;
}

/// New records take offsets below that of the reset, before any leader has loaded the state.
async fn records_below_a_reset_are_lost(script: &Script) {
    script.allow_unclean_elections().await;
    script.cluster.end(B, ExitKind::Kill);
    script.produce().await;
    script.reset(2 * RECORDS).await;
    script.cluster.end(A, ExitKind::Kill);
    script.cluster.start(B);
    script.produce().await;
    script.produce().await;
    script.expect_start(RECORDS, 2 * RECORDS).await;
}

async fn the_leader_changes_around_a_reset(script: &Script) {
    script.place(JOBS, &[A, B]).await;
    script.place(JOBS, &[B, A]).await;
    script.produce().await;
    script.reset(2 * RECORDS).await;
    script.place(JOBS, &[A, B]).await;
    script.produce().await;
    script.expect_start(2 * RECORDS, RECORDS).await;
}

/// The state of many locked records is refused. They then come in parts whose state always fits.
async fn the_coordinator_is_full(script: &Script) {
    const TOTAL: usize = RECORDS + 3_000;
    let (cluster, mut client) = (&script.cluster, Client::new(&script.cluster));
    script.place(JOBS, &[A, B, C]).await;
    script.place(OFFSETS_TOPIC, &[C, B, A]).await;
    for _ in (RECORDS..TOTAL).step_by(100) {
        script.produce_batch(100).await;
    }
    let mut session = script.acquire(TOTAL).await;
    let start = ShareStartOffset::new(JOBS.to_owned(), script.partition_id.1, Offset::ZERO);
    share::fill_coordinator(&mut client, &[start]).await;
    session.connection.timeout = Duration::from_secs(15);
    let result = try_acknowledge(&mut session, 1, Accept).await;
    assert!(result.is_some_and(ErrorCode::is_retriable), "{result:?}");
    let mut accepted = 0;
    for (killed, goal) in [(C, TOTAL / 2), (A, TOTAL)] {
        cluster.end(killed, ExitKind::Kill);
        cluster.start(killed);
        let waits_for = RefCell::default();
        sleep(DELAY).await;
        within(
            cluster,
            "a restart",
            inspector::until_healthy(&mut client, &waits_for),
        )
        .await;
        while accepted < goal {
            let mut session = script.acquire(1).await;
            let held = session.held();
            assert_eq!(held[0].offset, Offset::new(accepted as i64));
            assert!(held.len() <= 128);
            for part in held.chunks(50) {
                script.acknowledge(&mut session, part.len(), Accept).await;
            }
            accepted += held.len();
        }
    }
}

pub(super) struct Script {
    cluster: Rc<Cluster>,
    queue: Rc<Queue>,
    partition_id: PartitionId,
}

impl Script {
    /// Creates the group without members, and produces a batch.
    pub(super) async fn begin(cluster: &Rc<Cluster>) -> Self {
        let queue = Queue::create(cluster).await;
        let partition_id = queue.first_partition(JOBS);
        let script = Self {
            cluster: Rc::clone(cluster),
            queue,
            partition_id,
        };
        script.reset(0).await;
        script.produce().await;
        script
    }

    async fn reset(&self, offset: usize) {
        let (mut client, offset) = (Client::new(&self.cluster), Offset::new(offset as i64));
        let offsets = [ShareStartOffset::new(
            JOBS.to_owned(),
            self.partition_id.1,
            offset,
        )];
        within(&self.cluster, "a reset", async {
            while share::reset(&mut client, &offsets).await != Some(ErrorCode::None) {}
        })
        .await;
    }

    async fn expect_lag(&self, records: usize) {
        let mut client = Client::new(&self.cluster);
        let lag = within(&self.cluster, "the lag", async {
            loop {
                let described = share::describe(&mut client).await;
                if let Some(lag) = described.first().and_then(|it| it.lag) {
                    return lag;
                }
                pause(10..30).await;
            }
        });
        assert_eq!(lag.await, records as u64);
    }

    /// After a reset, checks that a member gets that many `records` from `offset` on.
    async fn expect_start(&self, offset: usize, records: usize) {
        let (offset, done_at) = (Offset::new(offset as i64), Some(self.cluster.world.age()));
        let reset = Reset { offset, done_at };
        self.queue.model().resets.insert(self.partition_id, reset);
        self.expect_lag(records).await;
        let mut session = self.acquire(records).await;
        assert_eq!(session.held()[0].offset, offset);
        self.acknowledge(&mut session, records, Accept).await;
    }

    async fn end(self) {
        if self.cluster.is_running(self.leader()) {
            self.cluster.end(self.leader(), ExitKind::Kill);
        }
        let _members = member::start_all(&self.queue);
        self.queue.finish().await;
    }

    fn leader(&self) -> Node {
        node_of(
            self.cluster
                .state(self.partition_id)
                .unwrap()
                .leader
                .unwrap(),
        )
    }

    async fn produce(&self) {
        self.produce_batch(RECORDS).await;
    }

    async fn produce_batch(&self, records: usize) {
        let mut client = Client::new(&self.cluster);
        within(&self.cluster, "an acknowledged produce", async {
            while !share::produce(&mut client, self.partition_id, records, Acks::All).await {}
        })
        .await;
    }

    /// Moves the topic's partition to `nodes`, and makes the first of them its leader.
    async fn place(&self, topic: &str, nodes: &[Node]) {
        let (mut client, id) = (
            Client::new(&self.cluster),
            self.queue.first_partition(topic),
        );
        let state = || self.cluster.state(id).unwrap();
        within(&self.cluster, "a reassignment", async {
            while !state()
                .replicas
                .iter()
                .map(|it| node_of(*it))
                .eq(nodes.iter().copied())
            {
                moves::reassign(&mut client, id, Some(nodes.to_vec())).await;
                pause(20..50).await;
            }
            while state().leader != Some(id_of(nodes[0])) {
                moves::elect_preferred(&mut client, id).await;
                pause(20..50).await;
            }
        })
        .await;
    }

    async fn allow_unclean_elections(&self) {
        self.place(JOBS, &[A, B]).await;
        self.place(OFFSETS_TOPIC, &[C]).await;
        let configs = [
            ("unclean.leader.election.enable", "true"),
            ("min.insync.replicas", "1"),
        ];
        while !admin::configure(&mut Client::new(&self.cluster), JOBS, &configs).await {}
    }

    /// Opens a session with the leader, and fetches until it holds that many `records`.
    pub(super) async fn acquire(&self, records: usize) -> Session {
        let mut session = Session::dial(&self.queue, self.leader(), "scripted")
            .await
            .unwrap();
        within(&self.cluster, "the records", async {
            while session.held().len() < records {
                pause(10..30).await;
                self.fetch(&mut session).await;
            }
        })
        .await;
        session
    }

    async fn fetch(&self, session: &mut Session) {
        let request = Request::Fetch(Fetch::all_of(self.partition_id));
        let response = session.send(request, Acknowledgements::new()).await;
        response.expect("a fetch is answered in time");
    }

    pub(super) async fn acknowledge(
        &self,
        session: &mut Session,
        records: usize,
        decision: AcknowledgeType,
    ) {
        let result = try_acknowledge(session, records, decision).await;
        if result != Some(ErrorCode::None) {
            self.cluster.fail(format!("{decision:?} gets {result:?}"));
        }
    }
}

/// Acknowledges the first `records` that the session holds.
async fn try_acknowledge(
    session: &mut Session,
    records: usize,
    decision: AcknowledgeType,
) -> Option<ErrorCode> {
    let decisions = session.held()[..records]
        .iter()
        .map(|it| (*it, decision))
        .collect();
    let response = session.send(Request::Acknowledge, decisions).await?;
    response.acknowledge_results.into_values().next()
}
