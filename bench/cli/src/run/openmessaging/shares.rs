//! The processes that share a run's load exchange their status through a topic of the brokers under
//! test, so they need no daemon and no connection to each other.
//!
//! A status arrives after it was sent. So the time that it seems to take from A to B is at least the
//! lead of B's clock, and the smallest such time in each direction bounds the clocks' difference.
//! Clocks drift, so the bound of a run is the largest of its windows' bounds.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_bench_load::client::settings::ClientSettings;
use corelog_bench_load::client::{Receiver, Record, Sender};
use corelog_bench_load::openmessaging::controls::{Counts, Directive};
use corelog_bench_load::workload::session::Session;
use corelog_client::{Offset, PartitionIndex, TopicPartition};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Run;
use crate::results::openmessaging::Clocks;

const CLOCK_WINDOW: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    Running,
    Complete,
    Aborted,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) phase: Phase,
    pub(super) counts: Counts,
    /// Only share 1's is followed.
    pub(super) directive: Directive,
}

#[derive(Serialize, Deserialize)]
struct Message {
    share: usize,
    sent_unix_us: i64,
    status: Status,
}

/// What is known of another share.
pub(super) struct Peer {
    pub(super) number: usize,
    /// `None` until it has started.
    pub(super) status: Option<Status>,
    pub(super) heard: Instant,
    /// The shortest way of its status in the current window.
    fastest_us: Option<i64>,
}

pub(super) struct Shares {
    own: usize,
    topic: String,
    sender: Sender<'static>,
    receiver: Receiver,
    pub(super) peers: Vec<Peer>,
    window_start: Instant,
    /// Of the windows before.
    clocks: Clocks,
}

impl Shares {
    pub(super) async fn connect(run: &Run<'_>) -> Result<Self> {
        let (share, topic) = (run.plan.share, run.status_topic());
        // The user's settings are for the load alone.
        let mut options = run.base.session_options();
        options.settings = ClientSettings::default();
        let session = Session::new(options, run.session.servers().clone());
        let mut receiver = session.receiver().await?;
        let partition = TopicPartition::new(topic.as_str(), PartitionIndex::new(0));
        receiver.start_at(&[(partition, Offset::new(0))]).await?;
        let others = (1..=share.of).filter(|it| *it != share.number);
        let peers = others.map(|number| Peer {
            number,
            status: None,
            heard: Instant::now(),
            fastest_us: None,
        });
        Ok(Self {
            own: share.number,
            topic,
            sender: session.sender(16 << 10, 0, None).await?,
            receiver,
            peers: peers.collect(),
            window_start: Instant::now(),
            clocks: Clocks::default(),
        })
    }

    pub(super) async fn publish(&mut self, status: Status) -> Result<()> {
        let message = serde_json::to_vec(&Message {
            share: self.own,
            sent_unix_us: Timestamp::now().as_microsecond(),
            status,
        })?;
        self.sender.take_ready().await?;
        self.sender
            .send(&self.topic, Record::new(None, &message))
            .await
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        self.sender.flush().await
    }

    pub(super) async fn listen(&mut self, time: Duration) -> Result<()> {
        if self.window_start.elapsed() >= CLOCK_WINDOW {
            (self.clocks, self.window_start) = (self.clocks(), Instant::now());
            self.peers.iter_mut().for_each(|it| it.fastest_us = None);
        }
        let deadline = Instant::now() + time;
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            let mut messages = Vec::new();
            let polled = self.receiver.poll(left, |_, _, value| {
                messages.push(serde_json::from_slice(value))
            });
            polled.await?;
            let now_us = Timestamp::now().as_microsecond();
            for message in messages {
                let message: Message = message.context("another share runs another version")?;
                if let Some(peer) = self.peers.iter_mut().find(|it| it.number == message.share) {
                    let took_us = now_us.saturating_sub(message.sent_unix_us);
                    peer.fastest_us = Some(peer.fastest_us.map_or(took_us, |it| it.min(took_us)));
                    (peer.status, peer.heard) = (Some(message.status), Instant::now());
                }
            }
        }
        Ok(())
    }

    /// Bounds the lead of this share's clock. The merge takes the largest bounds of all shares.
    pub(super) fn clocks(&self) -> Clocks {
        let fastest = || self.peers.iter().filter_map(|it| it.fastest_us);
        self.clocks.max(Clocks {
            at_least_us: fastest().min().unwrap_or(0).min(0).unsigned_abs(),
            at_most_us: fastest().map(i64::unsigned_abs).max().unwrap_or(0),
        })
    }
}
