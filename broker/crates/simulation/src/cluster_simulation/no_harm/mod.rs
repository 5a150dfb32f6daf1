//! What the cluster does by itself must not be worse than doing nothing.
//!
//! The seed gives a [`Script`] of loads and outages, on links of finite bandwidth. It runs twice:
//! with automatic actions off, and then with them on.
//!
//! - In both runs, a record that a leader has appended may be lost only if an outage hits the
//!   partition's leader before the record is committed.
//! - At each [probe](script::Step::Probe), the partitions that took a record in the first run must
//!   take one in the second.
//! - In the first run, nothing may move by itself. In the second, moves must come to rest, with
//!   voters and replicas in as many zones as possible.
//!
//! A probe has 8 s in the first run, and 16 s in the second. Load alone must demote no broker, and
//! a dead broker must be replaced within 16 s.
//!
//! An hour of `balance.backoff.ms` takes 0.8 s here. The periods over which the controller averages
//! traffic have no setting, so only the planner's own tests cover real hours.
//!
//! Not compared: clusters of two zones, brokers that join, full disks, and a second outage before a
//! replaced zone has got its replicas back. Nor is acks=all compared while a link is overloaded.

mod canaries;
mod changes;
mod commands;
mod run;
mod script;
mod setup;
mod traffic;

use std::rc::Rc;

use corelog_runtime::sim::World;

use super::plan::Plan;
use super::runner::{self, RunReport};
use run::{Automation, Outcome, Run};
use script::{Script, Story};
pub(super) use setup::Setup;

#[test]
fn automation_does_no_harm() {
    let expected = [
        "backlog fetches",
        "batches of bursts",
        "demotions",
        "moves of preferred leaders",
        "moves of replicas",
        "moves of votes",
        "partitions compared",
        "records appended at acks=0",
        "records lost at acks=1",
        "rests",
        "shifts of the load",
        "throttled moves",
        "zones cut off",
    ];
    super::run_seeds_with(Story::ALL.len() as u64, &run_seed, 1, &expected);
}

fn run_seed(seed: u64) -> Result<RunReport, String> {
    // A world of its own draws the script, because the two runs use up random numbers differently.
    let script = World::run(seed, async |_| Script::draw(Story::of(seed)));
    let outcome = Rc::default();
    let first = run_script(seed, &script, script.baseline, &outcome)?;
    let mut report = run_script(seed, &script, Automation::On, &outcome)?;
    for what in ["steps", "virtual ms"] {
        *report.counts.entry(what).or_default() += first.counts[what];
    }
    Ok(report)
}

fn run_script(
    seed: u64,
    script: &Script,
    automation: Automation,
    outcome: &Rc<Outcome>,
) -> Result<RunReport, String> {
    let (setup, steps, outcome) = (script.setup, script.steps.clone(), Rc::clone(outcome));
    let plan = move || Plan::no_harm(setup, automation != Automation::Off);
    let result = runner::simulate(seed, plan, |cluster| {
        setup.limit_links(cluster);
        Box::pin(async move {
            let scenario = async {
                let run = Run::start(cluster, setup, automation, Rc::clone(&outcome)).await;
                run.follow(&steps).await;
            };
            runner::await_and_verify(cluster, Box::pin(scenario)).await;
            if let Some(fault) = outcome.deferred_fault.get() {
                cluster.fail(fault.clone());
            }
        })
    });
    result.map_err(|fault| format!("{:?}, automation {automation:?}: {fault}", Story::of(seed)))
}
