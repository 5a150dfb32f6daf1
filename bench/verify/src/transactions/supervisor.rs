//! Supervises the successive clients of one transactional id, and injects faults into them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use corelog_testbed::interrupt;
use rand::RngExt;
use rand::rngs::StdRng;

use super::client::{Client, ClientCommand, ClientControl, ClientExit};
use super::history::Owner;
use super::{CHECK_INTERVAL, PROGRESS_TIMEOUT, Run, TIMEOUT, appender, job};
use crate::faults::FaultKind;
use crate::waiting::until;

/// Longer than the transaction and session timeouts.
const STALL: Duration = TIMEOUT.saturating_add(Duration::from_secs(1));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Appender,
    Job,
}

#[derive(Clone, Copy, Debug)]
enum ClientFault {
    /// Paused until a successor is running, then resumed.
    Zombie,
    /// Paused past its transaction and session timeouts, then resumed without a successor.
    Stall,
    Crash,
    CrashInCommit,
}

impl Role {
    /// Applied in rotation, from a different start for each id, so that a short run covers all of
    /// them.
    fn mishaps(self) -> &'static [ClientFault] {
        use ClientFault::{Crash, CrashInCommit, Stall, Zombie};
        match self {
            // A stall holds up all readers, and so is rare.
            Self::Appender => &[Zombie, CrashInCommit, Stall, Crash, Zombie, CrashInCommit],
            Self::Job => &[Zombie, Crash, Stall],
        }
    }

    pub(super) fn transactional_id(self, index: usize) -> String {
        match self {
            Self::Appender => format!("appender-{index}"),
            Self::Job => format!("job-{index}"),
        }
    }
}

struct Supervisor {
    run: Arc<Run>,
    role: Role,
    /// The next client to be started.
    next: Owner,
    random: StdRng,
}

/// Keeps a client at work under one transactional id, until the run has no more use for it.
pub(super) async fn keep(run: Arc<Run>, role: Role, index: usize) -> Result<()> {
    let next = Owner {
        id: index,
        generation: 0,
    };
    let random = run.random(&role.transactional_id(index));
    let mut supervisor = Supervisor {
        run,
        role,
        next,
        random,
    };
    let kept = supervisor.keep().await;
    supervisor.run.end_on_error(kept)
}

impl Supervisor {
    async fn keep(&mut self) -> Result<()> {
        let run = Arc::clone(&self.run);
        let mut client = self.start().await?;
        let seats = (run.plan.producers + run.plan.group) as f64;
        let mut mishaps = self.role.mishaps().iter().cycle().skip(self.next.id);
        let mut spread = 0.0..1.0;
        while let (Some(every), Some(&mishap)) = (run.plan.churn_every, mishaps.next()) {
            let due = Instant::now() + every.mul_f64(seats * self.random.random_range(spread));
            spread = 0.5..1.5;
            let is_due = || run.is_over() || Instant::now() >= due;
            client = self.watch(client, is_due).await?;
            if run.is_over() {
                break;
            }
            client = self.befall(client, mishap).await?;
        }
        let role = self.role;
        let is_done = || match role {
            Role::Appender => run.is_over(),
            Role::Job => run.caught_up.load(Ordering::Relaxed) || interrupt::requested(),
        };
        let client = self.watch(client, is_done).await?;
        // One transaction is left to its timeout.
        client.order(match (self.role, self.next.id) {
            (Role::Appender, 0) => ClientCommand::Abandon,
            _ => ClientCommand::Finish,
        });
        self.bury(client).await
    }

    fn name(&self) -> String {
        self.role.transactional_id(self.next.id)
    }

    /// A new client, once it has the id.
    async fn start(&mut self) -> Result<Client> {
        let began = Instant::now();
        loop {
            let (run, role, owner) = (Arc::clone(&self.run), self.role, self.next);
            self.next.generation += 1;
            let client =
                Client::start(self.name(), async move |link: &ClientControl| match role {
                    Role::Appender => appender::work(&run, owner, link).await,
                    Role::Job => job::work(&run, owner, link).await,
                })?;
            until(PROGRESS_TIMEOUT, || {
                client.has_its_id() || client.has_ended()
            })
            .await;
            if client.has_its_id() {
                return Ok(client);
            }
            ensure!(
                began.elapsed() < PROGRESS_TIMEOUT && !interrupt::requested(),
                "no client could initialize the transactional id {} within {} s",
                self.name(),
                PROGRESS_TIMEOUT.as_secs()
            );
            self.bury(client).await?;
        }
    }

    /// Waits for something, and replaces clients that end meanwhile.
    async fn watch(&mut self, mut client: Client, is_done: impl Fn() -> bool) -> Result<Client> {
        while !is_done() {
            if client.has_ended() {
                client = self.replace(client).await?;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(client)
    }

    async fn befall(&mut self, client: Client, mishap: ClientFault) -> Result<Client> {
        match mishap {
            ClientFault::Crash => client.crash(),
            ClientFault::CrashInCommit => client.order(ClientCommand::CrashInCommit),
            ClientFault::Stall => {
                let stopped = client.stop().await;
                self.run.sleep_unless_over(STALL).await;
                drop(stopped);
                self.run.events().of(self.role).stalls += 1;
                return Ok(client);
            }
            ClientFault::Zombie => {
                let stopped = client.stop().await;
                let successor = self.start().await?;
                // Mostly short, so that it meets the successor's first transactions; at times as
                // long as a stall.
                let beside = STALL.mul_f64(self.random.random::<f64>().powi(3));
                self.run.sleep_unless_over(beside).await;
                drop(stopped);
                self.run.events().of(self.role).zombies += 1;
                self.await_fence(client).await?;
                return Ok(successor);
            }
        }
        self.replace(client).await
    }

    /// A job learns that it is fenced only when it has something to write, which it may not have
    /// after the load.
    async fn await_fence(&self, zombie: Client) -> Result<()> {
        let is_done = || zombie.has_ended() || self.run.is_over();
        if !until(PROGRESS_TIMEOUT, is_done).await {
            self.run.fault(FaultKind::NotFenced, || {
                let (name, seconds) = (self.name(), PROGRESS_TIMEOUT.as_secs());
                format!("a zombie of {name} is at work {seconds} s after its successor began")
            });
        }
        zombie.order(ClientCommand::Finish);
        if self.ending_of(zombie).await? == Some(ClientExit::Fenced) {
            self.run.events().of(self.role).zombies_fenced += 1;
        }
        Ok(())
    }

    async fn replace(&mut self, client: Client) -> Result<Client> {
        self.bury(client).await?;
        self.start().await
    }

    /// Records the exit of a client that has no successor yet.
    async fn bury(&self, client: Client) -> Result<()> {
        match self.ending_of(client).await? {
            Some(ClientExit::Crashed) => self.run.events().of(self.role).crashes += 1,
            Some(ClientExit::Fenced) => self.run.events().fenced_without_successor += 1,
            Some(ClientExit::Finished) | None => {}
        }
        Ok(())
    }

    /// `None` if it has failed, which is noted as a fault.
    async fn ending_of(&self, client: Client) -> Result<Option<ClientExit>> {
        ensure!(
            until(PROGRESS_TIMEOUT, || client.has_ended()).await,
            "a client of {} has made no progress for {} s",
            self.name(),
            PROGRESS_TIMEOUT.as_secs()
        );
        let failed = |error: &anyhow::Error| {
            let what = || format!("{}: {error:#}", self.name());
            self.run.fault(FaultKind::ProducerFailed, what);
        };
        Ok(client.ending().inspect_err(failed).ok())
    }
}
