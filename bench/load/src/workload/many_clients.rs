//! Many producers on one thread. Each sends a record when its last one is acknowledged.
//!
//! They share one pool of values and one histogram, or the load would measure its own cache misses.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_protocol::PartitionIndex;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Payloads, Stamp};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::task::coop::unconstrained;

use super::clients;
use super::session::{Session, SessionOptions, Topic};
use super::start_barrier::{BarrierGuard, StartBarrier};
use crate::SLICE_BYTES;
use crate::client::{Record, Sender};

/// Producers that connect at a time: the default listen backlog of Kafka.
const AT_A_TIME: usize = 50;

const BATCH: usize = 1 << 10;

/// Shares the session's producers out to `threads`, each of which waits at `line` after the warm-up.
pub fn run(
    session: &Session,
    topic: &Topic,
    threads: usize,
    warm_up: Duration,
    measured: Duration,
    line: &StartBarrier<'_>,
    progress: &AtomicU64,
) -> Result<Vec<Requests>> {
    let options = &session.options;
    let first_of = |thread: usize| thread * options.producers / threads;
    clients::run(&options.cores, threads, |thread| {
        let (numbers, place) = (first_of(thread)..first_of(thread + 1), line.place());
        async move {
            let load = ManyClients {
                options,
                topic,
                warm_up,
                measured,
                payloads: RefCell::new(Payloads::new(options.record_size)),
                latencies: RefCell::new(Latencies::new()),
            };
            load.run(session, numbers, place, progress).await
        }
    })
}

/// What the producers of one thread share.
struct ManyClients<'a> {
    options: &'a SessionOptions,
    topic: &'a Topic,
    warm_up: Duration,
    measured: Duration,
    payloads: RefCell<Payloads>,
    latencies: RefCell<Latencies>,
}

/// The results of one thread.
pub struct Requests {
    /// By producer, with the warm-up. All were acknowledged.
    pub sent: Vec<u64>,
    pub started: Instant,
    pub ended: Instant,
    /// Of every request after the warm-up.
    pub latencies: Latencies,
}

struct Client<'a> {
    sender: Sender<'a>,
    number: u32,
    partition: PartitionIndex,
    value: Vec<u8>,
}

impl ManyClients<'_> {
    /// Connects the producers of these numbers, warms up, waits at `place` and measures.
    async fn run(
        &self,
        session: &Session,
        numbers: Range<usize>,
        place: BarrierGuard<'_>,
        progress: &AtomicU64,
    ) -> Result<Requests> {
        let mut clients: Vec<Client<'_>> = stream::iter(numbers)
            .map(|number| self.connect(session, number, progress))
            .buffered(AT_A_TIME)
            .try_collect()
            .await?;
        self.load(&mut clients, self.warm_up).await?;
        let started = place.ready().await;
        let latencies = self.load(&mut clients, self.measured).await?;
        let ended = Instant::now();
        let sent: Vec<u64> = clients.iter().map(|it| it.sender.sent()).collect();
        try_join_all(clients.into_iter().map(|client| client.sender.close())).await?;
        Ok(Requests {
            sent,
            started,
            ended,
            latencies,
        })
    }

    async fn connect<'p>(
        &self,
        session: &Session,
        number: usize,
        progress: &'p AtomicU64,
    ) -> Result<Client<'p>> {
        let context = || format!("producer {number} of {}", self.options.producers);
        let sender = session.sender(BATCH, 0, Some(progress)).await;
        let mut client = Client {
            sender: sender.with_context(context)?,
            number: u32::try_from(number)?,
            partition: PartitionIndex::new(i32::try_from(number)? % self.topic.partitions),
            value: vec![0; self.options.record_size],
        };
        // The first record opens the connection to the leader.
        self.request(&mut client).await.with_context(context)?;
        Ok(client)
    }

    async fn load(&self, clients: &mut [Client<'_>], time: Duration) -> Result<Latencies> {
        let until = Instant::now() + time;
        let all = clients.iter_mut().map(|it| self.send_until(it, until));
        // They are one task to tokio, whose budget would let few of them proceed in each poll.
        unconstrained(try_join_all(all)).await?;
        Ok(self.latencies.replace(Latencies::new()))
    }

    /// Sends at least one record, and at most the client's share of [`SLICE_BYTES`].
    async fn send_until(&self, client: &mut Client<'_>, until: Instant) -> Result<()> {
        let share =
            SLICE_BYTES.div_ceil((self.options.record_size * self.options.producers) as u64);
        let mut sent_at = Instant::now();
        for _ in 0..share {
            self.request(client).await?;
            let now = Instant::now();
            self.latencies.borrow_mut().record(now - sent_at);
            if now >= until || interrupt::requested() {
                break;
            }
            sent_at = now;
        }
        Ok(())
    }

    async fn request(&self, client: &mut Client<'_>) -> Result<()> {
        let stamp = Stamp {
            producer: client.number,
            sequence: client.sender.sent(),
            due: Duration::ZERO,
        };
        let value = &mut client.value;
        value.copy_from_slice(self.payloads.borrow_mut().stamped(stamp));
        let record = Record::new(Some(client.partition), value);
        client.sender.send(&self.topic.name, record).await?;
        client.sender.take_all().await
    }
}
