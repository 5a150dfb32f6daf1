//! The time between a shard's retention checks.
//!
//! A log exceeds its retention by what it adds between two checks, and replica placement reserves
//! no space for that. So the interval is shortened while the disk is full, or would be before long.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use corelog_runtime::{Instant, Notify, ShutdownSignal, now, sleep};
use futures_util::future::{Either, select};

use crate::routing::router::Router;

const SHORT_INTERVAL: Duration = Duration::from_secs(5);
/// Growth is averaged over this many short intervals, since files are preallocated in steps.
const SAMPLES: usize = 6;
/// Segments are removed up to this many intervals after they have passed their retention.
const INTERVALS_AHEAD: f64 = 2.0;

pub(crate) struct RetentionInterval<'a> {
    router: &'a Router,
    usual: Duration,
    stop: &'a ShutdownSignal,
    /// When the disk was last seen to fill too fast for the usual interval.
    filling_at: Cell<Option<Instant>>,
    filling: Notify,
}

impl<'a> RetentionInterval<'a> {
    pub(crate) fn new(router: &'a Router, usual: Duration, stop: &'a ShutdownSignal) -> Self {
        Self {
            router,
            usual,
            stop,
            filling_at: Cell::default(),
            filling: Notify::new(),
        }
    }

    /// Measures how fast the disk fills. Never returns.
    pub(crate) async fn watch_disk(&self) {
        let pressure = || self.router.shard.storage.log().disk_use().pressure();
        let window = SHORT_INTERVAL * SAMPLES as u32;
        let windows_ahead = INTERVALS_AHEAD * self.usual.div_duration_f64(window);
        if self.usual <= SHORT_INTERVAL {
            return std::future::pending().await;
        }
        let mut samples = [pressure(); SAMPLES];
        for oldest in (0..SAMPLES).cycle() {
            sleep(SHORT_INTERVAL).await;
            let present = pressure();
            let before = std::mem::replace(&mut samples[oldest], present);
            if present + (present - before) * windows_ahead >= 1.0 {
                self.filling_at.set(Some(now()));
                self.filling.notify_waiters();
            }
        }
    }

    /// Sleeps for a part of the interval. Returns false if stopped.
    pub(crate) async fn pause(&self, part: f64) -> bool {
        let shard = &self.router.shard;
        let short = pin!(async {
            let log = shard.storage.log();
            select(pin!(log.found_disk_full()), pin!(self.found_disk_filling())).await;
            shard.registered().await;
            sleep(SHORT_INTERVAL.mul_f64(part)).await;
        });
        let (usual, stopped) = (
            pin!(sleep(self.usual.mul_f64(part))),
            pin!(self.stop.wait()),
        );
        matches!(select(select(usual, short), stopped).await, Either::Left(_))
    }

    async fn found_disk_filling(&self) {
        if (self.filling_at.get()).is_none_or(|at| at.elapsed() >= self.usual) {
            self.filling.notified().await;
        }
    }
}
