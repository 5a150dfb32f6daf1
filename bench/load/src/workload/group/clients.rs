//! Starts the members of a group, and the producers beside them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_testbed::payload::Payloads;

use super::GroupRun;
use super::change::{Change, conduct};
use super::load::{Sent, send};
use super::member::Member;
use crate::workload::clients;
use crate::workload::consume::{Consumed, OffsetRange};
use crate::workload::produce::LINGER_MS;
use crate::workload::session::Session;
use crate::workload::tracker::RecordTracker;

/// The load comes in small batches to every partition.
const LOAD_BATCH: usize = 64 << 10;

pub struct GroupClients<'a> {
    pub session: &'a Session,
    /// A group that nobody has used.
    pub group: String,
    pub topic: &'a str,
    pub members: usize,
    pub payloads: Payloads,
    /// Counts the bytes read.
    pub progress: &'a AtomicU64,
}

/// The result of one client task.
pub enum Outcome {
    Sent(Sent),
    Read(RecordTracker),
    Changed(Option<Change>),
}

impl GroupClients<'_> {
    /// Reads the ranges once, and returns what each member has read.
    pub fn read(&self, stretches: &[OffsetRange]) -> Result<Vec<(Consumed, RecordTracker)>> {
        let gathering = &GroupRun::new(self.members, stretches, 0);
        clients::run(&self.session.options.cores, self.members, |number| {
            let attendance = gathering.attendance();
            async move {
                let read = self.read_as(number, gathering).await?;
                attendance.done();
                Ok(read)
            }
        })
    }

    /// The member after the last one is the one that joins and leaves.
    async fn read_as(
        &self,
        number: usize,
        gathering: &Arc<GroupRun>,
    ) -> Result<(Consumed, RecordTracker)> {
        let consumer = self.session.group_consumer(&self.group).await?;
        let member = Member::new(consumer, number, gathering, &self.payloads, self.progress);
        match number < self.members {
            true => member.attend(self.topic).await,
            false => member.come_and_go(self.topic).await,
        }
    }

    /// Sends `rate` records a second after `ends`, while one more member joins for `stretch`.
    ///
    /// Task order: producers (so that their numbers start at zero), members, the extra member, and
    /// the task that makes it join and leave.
    pub fn rebalance(
        &self,
        ends: &[OffsetRange],
        rate: u64,
        stretch: Duration,
    ) -> Result<Vec<Outcome>> {
        let (session, topic, members) = (self.session, self.topic, self.members);
        let producers = session.options.producers;
        let gathering = &GroupRun::new(members, ends, producers);
        let rate = rate as f64 / producers as f64;
        let linger_ms = session.options.linger_ms.unwrap_or(LINGER_MS);
        clients::run(&session.options.cores, producers + members + 2, |task| {
            let attendance = gathering.attendance();
            async move {
                let outcome = if task < producers {
                    let sender = session.sender(LOAD_BATCH, linger_ms, None);
                    let mut sender = sender.await?;
                    let number = u32::try_from(task).context("fewer producers than 2^32")?;
                    let mut payloads = self.payloads.clone();
                    let sent =
                        send(&mut sender, topic, number, rate, &mut payloads, gathering).await?;
                    sender.close().await?;
                    Outcome::Sent(sent)
                } else if task <= producers + members {
                    Outcome::Read(self.read_as(task - producers, gathering).await?.1)
                } else {
                    Outcome::Changed(conduct(gathering, stretch).await?)
                };
                attendance.done();
                Ok(outcome)
            }
        })
    }
}
