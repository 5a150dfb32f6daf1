//! `--sweep-cores`: measures a new embedded broker at each step.

use std::fs;
use std::io::{IsTerminal, stderr};

use anyhow::{Context, Result, ensure};
use corelog_testbed::interrupt;
use corelog_testbed::scratch::Scratch;

use super::{BROKER_DIR, create_scratch, measure_embedded};
use crate::plan::Plan;
use crate::results::Report;
use crate::results::core_sweep::CoreSweep;
use crate::results::outcome::{Outcome, Status};

/// After an interrupt or a failure, reports the completed steps.
pub(crate) fn run(steps: &[Plan]) -> Result<CoreSweep> {
    let scratch = create_scratch(&steps[0])?;
    let (mut reports, mut ending) = (Vec::new(), Outcome::default());
    for (index, plan) in steps.iter().enumerate() {
        if stderr().is_terminal() {
            eprintln!("Step {} of {}: {}", index + 1, steps.len(), plan.cores);
        }
        let report = measure(plan, &scratch).with_context(|| plan.cores.to_string());
        if interrupt::requested() {
            ending.add_early_end(&format!("{index} of {} steps were completed", steps.len()));
            break;
        }
        match report {
            Ok(report) => reports.push(report),
            Err(error) if index == 0 => return Err(error),
            Err(error) => {
                ending.add(Status::Failed, format!("{error:#}"));
                break;
            }
        }
    }
    ensure!(
        !reports.is_empty(),
        "the run ended before one step was completed"
    );
    Ok(CoreSweep::new(reports, ending))
}

fn measure(plan: &Plan, scratch: &Scratch) -> Result<Report> {
    let report = measure_embedded(plan, scratch)?;
    let dir = scratch.join(BROKER_DIR);
    fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    scratch.settle()?;
    Ok(report)
}
