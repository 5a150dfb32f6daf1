//! The state that the supervisor and the client threads share. Only atomics: clients read it for
//! every batch of records.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use serde::{Deserialize, Serialize};

const POLL: Duration = Duration::from_millis(10);
const NO_END: u64 = u64::MAX;

pub struct Controls {
    /// Set once all clients are ready. All times of a run count from it.
    pub start: OnceLock<Instant>,
    rate: AtomicU64,
    are_consumers_paused: AtomicBool,
    end_ns: AtomicU64,
    is_stopped: AtomicBool,
    /// The first error of a client.
    pub failure: OnceLock<Error>,
    pub(super) threads: Vec<Counters>,
}

/// What all shares are to do now.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Directive {
    /// Records a second of all producers.
    pub rate: u64,
    pub are_consumers_paused: bool,
    /// When producers stop; `None` until a backlog is drained.
    pub end: Option<Duration>,
}

/// One thread's [`Counts`], on cache lines of their own.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Counters {
    pub(super) ready_producers: AtomicU64,
    pub(super) finished_producers: AtomicU64,
    pub(super) assigned_members: AtomicU64,
    pub(super) assigned_partitions: AtomicU64,
    pub(super) sent: AtomicU64,
    pub(super) acknowledged: AtomicU64,
    pub(super) received: AtomicU64,
}

/// The progress of a thread, a share or a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub ready_producers: u64,
    /// Producers that have stopped, with all their records acknowledged.
    pub finished_producers: u64,
    /// Consumers that own a partition, and the partitions that they own.
    pub assigned_members: u64,
    pub assigned_partitions: u64,
    pub sent: u64,
    pub acknowledged: u64,
    pub received: u64,
}

impl Controls {
    pub fn new(threads: usize, first: Directive) -> Self {
        let controls = Self {
            start: OnceLock::new(),
            rate: AtomicU64::default(),
            are_consumers_paused: AtomicBool::default(),
            end_ns: AtomicU64::default(),
            is_stopped: AtomicBool::default(),
            failure: OnceLock::new(),
            threads: (0..threads).map(|_| Counters::default()).collect(),
        };
        controls.apply(first);
        controls
    }

    pub fn apply(&self, directive: Directive) {
        self.rate.store(directive.rate, Relaxed);
        self.are_consumers_paused
            .store(directive.are_consumers_paused, Relaxed);
        self.end_ns
            .store(directive.end.map_or(NO_END, nanos), Relaxed);
    }

    /// Ends all clients. An earlier end stands.
    pub fn stop(&self) {
        let now = self.start.get().map_or(Duration::ZERO, Instant::elapsed);
        self.end_ns.fetch_min(nanos(now), Relaxed);
        self.is_stopped.store(true, Release);
    }

    pub(super) fn rate(&self) -> u64 {
        self.rate.load(Relaxed)
    }

    pub(super) fn are_consumers_paused(&self) -> bool {
        self.are_consumers_paused.load(Relaxed)
    }

    pub fn end(&self) -> Option<Duration> {
        let end = self.end_ns.load(Relaxed);
        (end != NO_END).then(|| Duration::from_nanos(end))
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Acquire)
    }

    pub(super) async fn until(&self, is_so: impl Fn() -> bool) {
        while !is_so() && !self.is_stopped() {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Runs a client, and leaves its error for the supervisor.
    pub(super) async fn attend(&self, client: impl Future<Output = Result<()>>) {
        if let Err(error) = client.await {
            let _first = self.failure.set(error);
        }
    }

    pub fn counts(&self) -> Counts {
        // A finished producer's counts are final, so `finished_producers` is read first.
        let counts = self.threads.iter().map(|it| Counts {
            finished_producers: it.finished_producers.load(Acquire),
            ready_producers: it.ready_producers.load(Relaxed),
            assigned_members: it.assigned_members.load(Relaxed),
            assigned_partitions: it.assigned_partitions.load(Relaxed),
            sent: it.sent.load(Relaxed),
            acknowledged: it.acknowledged.load(Relaxed),
            received: it.received.load(Relaxed),
        });
        counts.fold(Counts::default(), Counts::plus)
    }
}

impl Counts {
    pub fn plus(self, other: Self) -> Self {
        Self {
            ready_producers: self.ready_producers + other.ready_producers,
            finished_producers: self.finished_producers + other.finished_producers,
            assigned_members: self.assigned_members + other.assigned_members,
            assigned_partitions: self.assigned_partitions + other.assigned_partitions,
            sent: self.sent + other.sent,
            acknowledged: self.acknowledged + other.acknowledged,
            received: self.received + other.received,
        }
    }

    /// Acknowledged records that a subscription has yet to receive, summed over all.
    pub fn unread(self, subscriptions_per_topic: usize) -> u64 {
        (self.acknowledged * subscriptions_per_topic as u64).saturating_sub(self.received)
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NO_END)
}
