//! Injects faults into the cluster. Each kind runs in its own loop, so faults overlap and sometimes
//! take down a majority. Apart from network faults, a broker has one at a time. Every fault is
//! undone before its loop ends.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_client::{BrokerId, Drain, Durability, Election, ElectionKind, PartitionInfo};
use futures_util::future::{try_join, try_join_all};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tokio::sync::MutexGuard;

use super::network::{Link, LinkFault};
use super::node::{self, Node};
use super::plan::Disturbance;
use super::{Cluster, Kill, REPLICAS};
use crate::CHECK_INTERVAL;
use crate::run::Run;
use crate::waiting::{self, ensure_not_interrupted};

/// Fault durations in seconds: `SHORT` stays below the broker session timeout, `LONG` reaches it.
const SHORT: std::ops::Range<f64> = 0.1..2.0;
const LONG: std::ops::Range<f64> = 3.0..10.0;
/// Seconds that a killed broker stays dead, unless it is started at once.
const DEAD: std::ops::Range<f64> = 0.0..2.0;
const DELAY_MS: std::ops::Range<u64> = 5..400;
/// One in this many kills hits all brokers at once.
const KILLS_FOR_ALL: u32 = 10;
/// Timeout for looking up the leaders before a kill.
const ASKING: Duration = Duration::from_millis(500);

impl Cluster {
    /// Disturbs until `until` completes. With several brokers, it goes on until each kind has happened
    /// once: of restarts, one for each broker.
    pub(crate) async fn disturb<W>(
        &self,
        run: &Run<W>,
        until: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let (kinds, is_over) = (self.plan.disturbances.iter(), Cell::new(false));
        let loops = kinds.map(|&(kind, every)| self.repeat(run, kind, every, &is_over));
        let ending = async { until.await.map(|()| is_over.set(true)) };
        tokio::select! {
            done = try_join(try_join_all(loops), ending) => done.map(drop),
            failure = self.watch() => failure,
        }
    }

    /// Ends when a broker has ended by itself, or at Ctrl-C.
    async fn watch(&self) -> Result<()> {
        loop {
            ensure_not_interrupted()?;
            self.ensure_alive()?;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn repeat<W>(
        &self,
        run: &Run<W>,
        kind: Disturbance,
        every: Duration,
        is_over: &Cell<bool>,
    ) -> Result<()> {
        let random = &mut StdRng::seed_from_u64(self.seed ^ (kind as u64 + 1) << 32);
        let least = match kind {
            _ if self.nodes.len() == 1 => 0,
            Disturbance::Restart => self.nodes.len(),
            _ => 1,
        };
        for round in 0.. {
            let pause = every.mul_f64(random.random_range(0.5..1.5));
            waiting::until(pause, || is_over.get()).await;
            ensure_not_interrupted()?;
            if round >= least && is_over.get() {
                break;
            }
            match kind {
                Disturbance::Kill if self.nodes.len() == 1 => self.kill_one(run).await?,
                Disturbance::Kill => self.kill(random).await?,
                Disturbance::Pause => self.pause(random).await?,
                Disturbance::Cut => self.cut(random).await,
                Disturbance::Stall => self.stall(random).await?,
                Disturbance::Fill => self.fill(random).await?,
                Disturbance::Restart => self.restart(round % self.nodes.len()).await?,
                Disturbance::Drain => self.drain(random).await?,
                Disturbance::Damage => self.damage(random).await?,
                Disturbance::RollBack => self.roll_back(random).await?,
                Disturbance::PauseStore => self.pause_store(random).await?,
            }
            *self.diary().counts.entry(kind).or_default() += 1;
        }
        Ok(())
    }

    /// Whether the topic has `memory` durability, so that one complete replica must always stay
    /// alive.
    pub(super) fn is_fragile(&self) -> bool {
        self.durability == Some(Durability::Memory)
    }

    async fn kill(&self, random: &mut StdRng) -> Result<()> {
        let is_fragile = self.is_fragile();
        let _one_at_a_time = match is_fragile {
            true => Some(self.losing_data.lock().await),
            false => None,
        };
        if is_fragile {
            self.wait_until_in_sync().await?;
        }
        let mut victims = Vec::new();
        if !is_fragile && self.diary().kills.len() > 1 && random.random_ratio(1, KILLS_FOR_ALL) {
            for node in &self.nodes {
                victims.push(node.lock().await);
            }
        } else {
            victims.push(self.any_node(random).await);
        }
        let ids: Vec<i32> = victims.iter().map(|it| it.id).collect();
        let dead = match random.random() {
            true => Duration::ZERO,
            false => Duration::from_secs_f64(random.random_range(DEAD)),
        };
        let led = tokio::time::timeout(ASKING, self.led_by(&ids)).await;
        self.note(&format!("kill of {ids:?} for {dead:.1?}"));
        self.diary().kills.push(Kill {
            at: self.epoch.elapsed(),
            led: led.unwrap_or_default(),
        });
        for victim in &mut victims {
            victim.kill().await?;
        }
        for victim in &mut victims {
            victim.wait().await?;
        }
        tokio::time::sleep(dead).await;
        for victim in &mut victims {
            victim.start(&self.network)?;
        }
        if is_fragile {
            // Until the broker is ready, the metadata may still count the data that it lost.
            drop(victims);
            self.wait_until_ready(usize::try_from(ids[0] - 1)?).await?;
        }
        Ok(())
    }

    async fn pause(&self, random: &mut StdRng) -> Result<()> {
        let mut node = self.any_node(random).await;
        node.process()?.signal(Signal::STOP)?;
        self.last(random, &format!("pause of {}", node.id)).await;
        node.process()?.signal(Signal::CONT)
    }

    async fn cut(&self, random: &mut StdRng) {
        let ids: Vec<i32> = (1..).take(self.nodes.len()).collect();
        let one = ids[random.random_range(0..ids.len())];
        let others: Vec<i32> = ids.into_iter().filter(|id| *id != one).collect();
        // Partition the broker from all peers, or from just one.
        let count = if random.random() { others.len() } else { 1 };
        let others = others.sample(random, count);
        let (outwards, inwards): (Vec<Link>, Vec<Link>) =
            others.map(|&other| ((one, other), (other, one))).unzip();
        let links = match random.random_range(0..4) {
            0 => outwards,
            1 => inwards,
            _ => [outwards, inwards].concat(),
        };
        let trouble = match random.random_range(0..5) {
            0 => LinkFault::Closed,
            1 => LinkFault::Delayed(Duration::from_millis(random.random_range(DELAY_MS))),
            _ => LinkFault::Held,
        };
        self.network.inject_fault(&links, trouble);
        self.last(random, &format!("links {links:?} {trouble:?}"))
            .await;
        self.network.heal();
    }

    async fn stall(&self, random: &mut StdRng) -> Result<()> {
        let node = self.any_node(random).await;
        let stalled = node.disk.as_ref().context("no disk")?.stall().await?;
        self.last(random, &format!("stalled disk of {}", node.id))
            .await;
        drop(stalled);
        Ok(())
    }

    async fn fill(&self, random: &mut StdRng) -> Result<()> {
        let node = loop {
            let node = self.any_node(random).await;
            let http = node.http();
            // A starting broker may exit if its disk is full.
            if node::is_ready(http).await {
                break node;
            }
            drop(node);
            self.wait_until("a broker is ready", async || node::is_ready(http).await)
                .await?;
        };
        let disk = node.disk.as_ref().context("no disk")?;
        disk.fill()?;
        self.last(random, &format!("full disk of {}", node.id))
            .await;
        disk.free_space()
    }

    async fn restart(&self, place: usize) -> Result<()> {
        let mut node = self.nodes[place].lock().await;
        let id = node.id;
        self.note(&format!("stop of {id}"));
        node.process()?.stop()?;
        node.wait().await?;
        self.note(&format!("start of {id}"));
        node.start(&self.network)?;
        drop(node);
        self.wait_until_ready(place).await
    }

    async fn drain(&self, random: &mut StdRng) -> Result<()> {
        let id = BrokerId::new(self.any_node(random).await.id);
        let what = match self.nodes.len() > REPLICAS {
            true => Drain::Replicas,
            false => Drain::Leaders,
        };
        let is_left = |it: &PartitionInfo| match what {
            Drain::Replicas => it.replicas.contains(&id),
            Drain::Leaders => it.leader == Some(id),
        };
        self.note(&format!("drain of {id}: {what:?}"));
        // While other brokers are away, the controller may refuse, or be missing.
        let drain = async || self.admin.drain_broker(id, what).await.is_ok();
        self.wait_until(&format!("broker {id} may drain"), drain)
            .await?;
        self.wait_until(&format!("broker {id} is drained"), async || {
            let partitions = self.partitions(true).await;
            partitions.is_ok_and(|all| !all.iter().any(|(_, it)| is_left(it)))
        })
        .await?;
        self.note(&format!("undrain of {id}"));
        let undrain = async || self.admin.undrain_broker(id).await.is_ok();
        self.wait_until(&format!("broker {id} takes work again"), undrain)
            .await?;
        let partitions = self.partitions(true).await.unwrap_or_default();
        let elections = partitions.into_iter().map(|(topic, it)| Election {
            topic,
            partition: it.partition,
            leader: None,
        });
        let elections: Vec<_> = elections.collect();
        // Partitions that do not move back now will after a later drain.
        let _moved = self
            .admin
            .elect_leaders(ElectionKind::Preferred, &elections)
            .await;
        Ok(())
    }

    async fn any_node(&self, random: &mut StdRng) -> MutexGuard<'_, Node> {
        let place = random.random_range(0..self.nodes.len());
        self.nodes[place].lock().await
    }

    /// Logs the fault and sleeps for its duration, which is at most half of the run.
    pub(super) async fn last(&self, random: &mut StdRng, what: &str) {
        let seconds = if random.random() { SHORT } else { LONG };
        let length = Duration::from_secs_f64(random.random_range(seconds)).min(self.duration / 2);
        self.note(&format!("{what} for {length:.1?}"));
        tokio::time::sleep(length).await;
    }
}
