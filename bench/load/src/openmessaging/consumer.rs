//! One member of a subscription, which is a consumer group of one topic.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::{ClientThread, ShareRun};

const POLL: Duration = Duration::from_millis(50);

/// `number` counts the consumers of all shares.
pub(super) async fn run(run: &ShareRun<'_>, thread: ClientThread<'_>, number: usize) -> Result<()> {
    let (load, controls, counters) = (run.load, run.controls, thread.counters);
    let group = number / load.consumers_per_subscription;
    let (topic, subscription) = (
        group / load.subscriptions_per_topic,
        group % load.subscriptions_per_topic,
    );
    let name = &run.topics[topic];
    let mut member = run.session.group_member(&run.groups[group], name).await?;
    let mut assigned = 0;
    while !controls.is_stopped() {
        if controls.are_consumers_paused() {
            member.set_paused(true)?;
            controls.until(|| !controls.are_consumers_paused()).await;
            member.set_paused(false)?;
        }
        // All records of a poll share one arrival time.
        let (mut arrived, mut received) = (None, 0);
        let polled = member.poll(POLL, |partition, offset, value| {
            let since_start = || {
                controls
                    .start
                    .get()
                    .map_or(Duration::ZERO, Instant::elapsed)
            };
            let now = *arrived.get_or_insert_with(since_start);
            let stamp = run.payloads.check_copy(value);
            let place = (subscription, topic, partition.get());
            thread.recorder.borrow_mut().received(
                place,
                offset.get().unsigned_abs(),
                stamp,
                now,
                controls.end(),
            );
            received += 1;
        });
        polled.await?;
        counters.received.fetch_add(received, Relaxed);
        if controls
            .start
            .get()
            .is_none_or(|start| Instant::now() < *start)
        {
            let before = std::mem::replace(&mut assigned, member.assigned() as u64);
            counters
                .assigned_partitions
                .fetch_add(assigned.wrapping_sub(before), Relaxed);
            counters
                .assigned_members
                .fetch_add(assigned.min(1).wrapping_sub(before.min(1)), Relaxed);
        }
        // A poll that finds records does not yield.
        tokio::task::yield_now().await;
    }
    member.close().await
}
