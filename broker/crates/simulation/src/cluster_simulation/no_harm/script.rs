//! Generates from the seed the loads and outages of two runs: one with automatic actions, and one
//! without.
//!
//! Only one zone is away at a time. Which partitions survive the loss of two depends on where
//! their replicas happen to be, so the runs could differ without anybody's fault.

use std::ops::Range;
use std::time::Duration;

use corelog_protocol::Acks;
use corelog_runtime::sim::Bandwidth;

use super::super::model::ExitKind;
use super::super::plan::Node;
use super::super::random::{any, draw, once_in, pick, shuffled};
use super::run::Automation;
use super::setup::{DEAD_AFTER, HOUR, INTERVAL, Setup};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Story {
    /// A producer sends more than the leader's link can replicate.
    Burst,
    /// Readers of old records fill the leader's link, beside a producer.
    Backlog,
    /// A leader becomes slow, and may be busy too. It still works, so it must lose nothing.
    SlowLeader,
    /// A zone leaves and returns while links are full.
    BusyOutage,
    /// A zone of a new cluster leaves and returns, sometimes right after a broker's replacement.
    ZoneOutage,
    /// A zone returns after others have got its replicas and its vote. Then another leaves.
    ReplacedZone,
    /// A broker dies while an operator's moves are throttled.
    Throttle,
    SteadyLoad,
    /// Other partitions are busy in each hour, in a cycle.
    ShiftingLoad,
}

pub(super) struct Script {
    pub(super) setup: Setup,
    /// How the first run turns automatic actions off.
    pub(super) baseline: Automation,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Wait(Duration),
    /// Produces this share of a link's bandwidth to the first partition, with acks=1.
    Produce {
        percent: u64,
    },
    /// Reads the first partition's backlog again and again, as fast as possible.
    ReadBacklog {
        readers: u64,
    },
    /// Reads at a fixed rate from the partitions that are listed for each hour of a cycle.
    ReadByTheHour(Vec<Vec<usize>>),
    /// Ends the three loads above.
    EndLoad,
    /// Delays what the first partition's leader sends to other brokers.
    SlowLinks(Duration),
    /// Delays the fsyncs of the first partition's leader.
    SlowDisk(Duration),
    /// These nodes of one zone leave.
    Leave(Vec<Node>, Outage),
    /// They return, and their replicas catch up.
    Return,
    /// Finds the partitions that take a record.
    Probe(Acks),
    /// With automation on, waits until all is spread and nothing has moved for this long.
    Rest(Duration),
    /// Begins moves from the second broker to the fourth, which a throttle holds up.
    Throttle,
    /// With automation on, waits until the nodes that have left hold no replica.
    AwaitReplacement,
    LiftThrottle,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Outage {
    Crash(ExitKind),
    /// Clients still reach the zone.
    Cut,
}

impl Story {
    pub(super) const ALL: [Self; 9] = [
        Self::Burst,
        Self::Backlog,
        Self::SlowLeader,
        Self::BusyOutage,
        Self::ZoneOutage,
        Self::ReplacedZone,
        Self::Throttle,
        Self::SteadyLoad,
        Self::ShiftingLoad,
    ];

    pub(super) fn of(seed: u64) -> Self {
        Self::ALL[(seed % Self::ALL.len() as u64) as usize]
    }
}

impl Script {
    pub(super) fn draw(story: Story) -> Self {
        let setup = draw_setup(story);
        let steps = match story {
            Story::Burst => busy(burst()),
            Story::Backlog => busy(backlog()),
            Story::SlowLeader => slow_leader(),
            Story::BusyOutage => busy_outage(&setup),
            Story::ZoneOutage => zone_outage(&setup),
            Story::ReplacedZone => replaced_zone(&setup),
            Story::Throttle => throttle(),
            Story::SteadyLoad => cyclic_load(&setup, 1),
            Story::ShiftingLoad => cyclic_load(&setup, pick(&[2, 2, 3])),
        };
        // Paused brokers go on probing their links, which makes a run longer.
        let baseline = if once_in(4) {
            Automation::Paused
        } else {
            Automation::Off
        };
        Self {
            setup,
            baseline,
            steps,
        }
    }
}

/// Small clusters are the most likely, because the steps of a run grow with the pairs of nodes.
fn draw_setup(story: Story) -> Setup {
    let zones = match story {
        Story::ZoneOutage | Story::ReplacedZone if once_in(8) => {
            pick(&["aabbc", "abcab", "aabbcc", "abcabc"])
        }
        Story::ZoneOutage => pick(&["aabc", "abac", "abca"]),
        Story::ReplacedZone => pick(&["aabc", "abca", "abca", "abca"]),
        Story::Throttle => "abcd",
        _ if once_in(12) => "abcd",
        _ => "abc",
    };
    let is_busy = matches!(
        story,
        Story::Burst | Story::Backlog | Story::SlowLeader | Story::BusyOutage
    );
    let is_cyclic = matches!(story, Story::SteadyLoad | Story::ShiftingLoad);
    let has_racks = matches!(story, Story::ZoneOutage | Story::ReplacedZone)
        || story != Story::Throttle && once_in(2);
    // A broker's probes take 20 kB/s for each peer.
    let for_each_peer = if is_busy {
        draw(150_000..250_000)
    } else {
        draw(500_000..2_000_000)
    };
    Setup {
        zones,
        has_racks,
        shard_counts: if once_in(16) { &[2] } else { &[1] },
        session_ms: if is_busy {
            pick(&[1_500, 1_500, 3_000])
        } else {
            1_000
        },
        lag_ms: if is_busy {
            pick(&[5_000, 30_000, 30_000])
        } else {
            1_500
        },
        link: Bandwidth {
            bytes_per_second: for_each_peer * (zones.len() as u64 - 1),
            queue: Duration::from_millis(draw(60..200)),
        },
        partitions: draw(if is_cyclic { 4..7 } else { 1..3 }) as usize,
        balance_interval: if is_busy { INTERVAL * 5 } else { INTERVAL },
        replaces_racks: story == Story::ReplacedZone,
        copies_max: if story == Story::Throttle {
            1
        } else {
            pick(&[1, 4])
        },
    }
}

/// Two followers double it.
fn burst() -> Vec<Step> {
    vec![Step::Produce {
        percent: draw(52..66),
    }]
}

fn backlog() -> Vec<Step> {
    vec![
        Step::ReadBacklog {
            readers: draw(5..10),
        },
        Step::Produce {
            percent: draw(12..22),
        },
    ]
}

/// A demotion takes about nine seconds to be forced. Some loads last long enough for several.
fn busy(mut steps: Vec<Step>) -> Vec<Step> {
    const USUAL_LOAD_MS: Range<u64> = 8_500..10_000;
    let millis = if once_in(25) {
        draw(12_000..35_000)
    } else {
        draw(USUAL_LOAD_MS)
    };
    // Links are compared with their past.
    steps.insert(0, wait(draw(500..1_000)));
    steps.extend([wait(millis), Step::Probe(Acks::Leader), Step::EndLoad]);
    // The link takes up to half a burst's length to send its backlog. Meanwhile it is too slow for
    // the ISR of any partition that has moved there. The probe allows for the usual length only.
    if millis > USUAL_LOAD_MS.end {
        steps.push(wait((millis - USUAL_LOAD_MS.end) / 2));
    }
    steps.push(Step::Probe(Acks::All));
    steps
}

fn slow_leader() -> Vec<Step> {
    let delay = Duration::from_millis(draw(80..200));
    let mut steps = pick(&[burst(), backlog(), vec![Step::Produce { percent: 10 }]]);
    steps.push(pick(&[Step::SlowLinks(delay), Step::SlowDisk(delay)]));
    busy(steps)
}

fn busy_outage(setup: &Setup) -> Vec<Step> {
    let mut steps = pick(&[burst(), backlog()]);
    steps.extend([
        wait(draw(300..2_000)),
        leave(setup.nodes_in(pick(&['a', 'b', 'c']))),
        Step::Probe(Acks::Leader),
        wait(draw(0..2_000)),
        Step::EndLoad,
        Step::Probe(Acks::All),
        Step::ReadBacklog {
            readers: draw(0..3),
        },
        Step::Return,
    ]);
    // Leaderships return to the zone under load.
    steps.extend(pick(&[burst(), backlog()]));
    steps.extend([wait(draw(500..2_000)), Step::Probe(Acks::Leader)]);
    steps
}

fn zone_outage(setup: &Setup) -> Vec<Step> {
    let mut steps = vec![rest()];
    if once_in(3) {
        let node = pick(&setup.nodes_in('a'));
        steps.extend([
            leave(vec![node]),
            Step::AwaitReplacement,
            wait(draw(0..1_000)),
            Step::Return,
            wait(draw(0..800)),
        ]);
    }
    steps.extend([
        leave(setup.nodes_in(pick(&['a', 'b', 'c']))),
        Step::Probe(Acks::All),
        wait(draw(0..1_200)),
        Step::Return,
    ]);
    steps
}

fn replaced_zone(setup: &Setup) -> Vec<Step> {
    // The controller replaces at most a third of the brokers.
    let is_small = |zone: &char| setup.nodes_in(*zone).len() * 3 <= setup.zones.len();
    vec![
        leave(setup.nodes_in(any(['b', 'c'].into_iter().filter(is_small)).unwrap())),
        Step::Probe(Acks::All),
        // Sometimes the zone returns in the middle of its replacement.
        match once_in(4) {
            true => Step::Wait(DEAD_AFTER),
            false => Step::AwaitReplacement,
        },
        wait(draw(0..500)),
        Step::Return,
        rest(),
        leave(setup.nodes_in(pick(&['a', 'a', 'a', 'a', 'b', 'c']))),
        Step::Probe(Acks::All),
        Step::Return,
    ]
}

fn throttle() -> Vec<Step> {
    vec![
        Step::Throttle,
        leave(vec![2]),
        Step::Probe(Acks::All),
        Step::AwaitReplacement,
        Step::LiftThrottle,
        Step::Return,
    ]
}

/// The load goes on during the rest, which lasts for more than a whole cycle.
fn cyclic_load(setup: &Setup, hours: u32) -> Vec<Step> {
    let busy_partitions = |_| {
        let all = shuffled(0..setup.partitions).into_iter();
        Vec::from_iter(all.take(draw(2..5) as usize))
    };
    vec![
        Step::ReadByTheHour((0..hours).map(busy_partitions).collect()),
        Step::Wait(HOUR * hours),
        Step::Rest(HOUR * (hours + 2)),
        Step::Probe(Acks::All),
    ]
}

fn wait(millis: u64) -> Step {
    Step::Wait(Duration::from_millis(millis))
}

fn leave(nodes: Vec<Node>) -> Step {
    let outages = [
        Outage::Crash(ExitKind::Kill),
        Outage::Crash(ExitKind::PowerCut),
        Outage::Cut,
    ];
    Step::Leave(nodes, pick(&outages))
}

/// Outlasts a partition's backoff and the round after it.
fn rest() -> Step {
    Step::Rest(HOUR + INTERVAL * 2)
}
