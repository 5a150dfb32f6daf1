//! A producer that sends on time, however late its acknowledgements are.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::Offset;
use corelog_runtime::{Instant, now, queue, sleep_until, spawn, unix_millis};
use futures_util::future::join_all;

use super::load::Load;
use crate::PartitionLog;
use crate::testing::rig::{EPOCH, batch};
use crate::tests::shared_disk::append;

/// The network and the request's processing, which are part of each latency.
pub(super) const ROUND_TRIP: Duration = Duration::from_micros(250);
/// Requests that have queued up reach the logs at this interval.
const MIN_INTERVAL: Duration = Duration::from_micros(100);
const MAX_IN_FLIGHT: usize = 10_000;
/// The headers of a batch and its one record.
const BATCH_OVERHEAD: usize = 70;

struct Request {
    due: Instant,
    ends: Vec<(Rc<PartitionLog>, Offset)>,
}

/// Produces until `is_done`. Returns each request's time from when it was due to the
/// acknowledgement of its last batch.
pub(super) async fn produce(
    load: &Load,
    logs: &[Rc<PartitionLog>],
    is_done: &Cell<bool>,
) -> Vec<Duration> {
    let (sender, mut in_flight) = queue::bounded::<Request>(MAX_IN_FLIGHT);
    let durability = load.durability;
    let latencies = spawn(async move {
        let mut latencies = Vec::new();
        while let Some(request) = in_flight.recv().await {
            for (log, end) in request.ends {
                while log.end_offset_at(durability) < end {
                    log.changed().await;
                }
                log.set_high_watermark(end);
                log.note_acknowledged(end);
            }
            latencies.push(request.due.elapsed() + ROUND_TRIP);
        }
        latencies
    });
    let (batches, bytes) = load.request();
    let batch = batch(&[vec![7; bytes - BATCH_OVERHEAD]], 1);
    let logs_of = |connection| {
        logs.iter()
            .skip(connection)
            .step_by(load.connections)
            .cycle()
    };
    let mut connections: Vec<_> = (0..load.connections).map(logs_of).collect();
    let (mut due, mut end) = (now(), None);
    while end.is_none_or(|end| due < end) {
        let (mut ends, mut waiting) = (Vec::with_capacity(batches), Vec::new());
        let now_ms = unix_millis();
        connections.rotate_left(1);
        for log in connections[0].by_ref().take(batches) {
            ends.push((Rc::clone(log), Offset::new(log.log_end_offset().get() + 1)));
            if !log.try_append(&batch, EPOCH, None, now_ms).unwrap() {
                waiting.push(append(log, &batch));
            }
        }
        join_all(waiting).await;
        ends.iter().for_each(|(log, _)| log.time_append());
        assert!(sender.send(Request { due, ends }).await.is_ok());
        due += load.interval;
        sleep_until(due.max(now() + MIN_INTERVAL)).await;
        end = end.or_else(|| is_done.get().then(now));
    }
    drop(sender);
    latencies.await
}
