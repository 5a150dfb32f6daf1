//! Members that join, leave, crash and stall.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;
use tokio::task::JoinHandle;

use super::Groups;
use super::members::{self, Group, MemberControl};
use crate::records::Run;

/// How long a member may take to leave.
const LEAVING: Duration = Duration::from_secs(60);

/// Counts of membership events.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Churn {
    pub(crate) joined: u64,
    pub(crate) left: u64,
    pub(crate) crashed: u64,
    pub(crate) stalled: u64,
}

/// The members of one group.
pub(super) struct Members {
    groups: Arc<Groups>,
    group: Group,
    random: StdRng,
    running: Vec<Member>,
    leaving: Vec<JoinHandle<Result<()>>>,
}

struct Member {
    orders: Arc<MemberControl>,
    task: JoinHandle<Result<()>>,
}

/// Changes the members of either group until the load ends.
pub(super) async fn run(run: &Run, groups: &mut [Members; 2]) -> Churn {
    let (mut churn, mut random) = (Churn::default(), StdRng::seed_from_u64(run.plan.seed));
    while let Some(every) = run.plan.churn_every {
        let pause = every.mul_f64(random.random_range(0.5..1.5));
        run.sleep_unless_over(pause).await;
        if run.is_over() {
            break;
        }
        groups[random.random_range(0..2)].stir(&mut churn);
    }
    churn
}

impl Members {
    pub(super) fn new(groups: &Arc<Groups>, group: Group) -> Self {
        let plan = &groups.run.plan;
        let mut members = Self {
            groups: Arc::clone(groups),
            group,
            random: StdRng::seed_from_u64(plan.seed ^ group as u64),
            running: Vec::new(),
            leaving: Vec::new(),
        };
        for _ in 0..plan.group {
            members.join();
        }
        members
    }

    fn join(&mut self) {
        let orders = Arc::new(MemberControl::default());
        let member = members::run(Arc::clone(&self.groups), self.group, Arc::clone(&orders));
        let task = tokio::spawn(member);
        self.running.push(Member { orders, task });
    }

    /// Does something to a random member, or adds one. One is always left, and there are never more
    /// than twice as many as at first.
    fn stir(&mut self, churn: &mut Churn) {
        let (count, at_first) = (self.running.len(), self.groups.run.plan.group);
        let (least, most) = (1.max(at_first / 2), 2 * at_first);
        let choice = self.random.random_range(0..4);
        if count <= least || (choice == 0 && count < most) {
            churn.joined += 1;
            self.join();
            return;
        }
        let chosen = self.random.random_range(0..count);
        match choice {
            1 => {
                churn.stalled += 1;
                self.running[chosen]
                    .orders
                    .stall
                    .store(true, Ordering::Relaxed);
            }
            2 => {
                churn.crashed += 1;
                // Aborting the task simulates a crash: the member does not leave the group.
                self.running.swap_remove(chosen).task.abort();
            }
            _ => {
                churn.left += 1;
                let leaver = self.running.swap_remove(chosen);
                leaver.orders.leave.store(true, Ordering::Relaxed);
                self.leaving.push(leaver.task);
            }
        }
    }

    /// Has everybody leave.
    pub(super) async fn end(mut self) -> Result<()> {
        for member in self.running.drain(..) {
            member.orders.leave.store(true, Ordering::Relaxed);
            self.leaving.push(member.task);
        }
        for task in self.leaving {
            let ended = tokio::time::timeout(LEAVING, task).await;
            ended
                .context("a consumer does not end")?
                .context("a consumer panicked")??;
        }
        Ok(())
    }
}
