//! `corelog mirror promote` and `failover`, which make mirrors writable.
//!
//! A topic's promotion is one metadata record. What precedes and follows it can be repeated, so an
//! interrupted command is completed by running it again.

mod promotion;
mod readiness;

use std::io;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use corelog_cli_core::mirror::groups::GroupCopy;
use corelog_cli_core::mirror::offsets::copied_ends;
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::state::AbortedTransaction;
use corelog_cli_core::mirror::state_topic::StateTopic;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_cli_core::mirror::{Millis, partitions_of, some_of, time_of};
use corelog_client::{Admin, Mirror};
use serde::Serialize;
use tokio::time::timeout;

use super::arguments::{FailoverArguments, PromoteArguments};
use super::comparison::{Comparison, Differences, is_complete, shortfall};
use super::status::{Status, choose, describe_moved};
use crate::admin::connect;
use crate::args::{Format, Global, UsageError};
use crate::confirmation;
use crate::output::{self, TextWriter};
use promotion::make_writable;

const OLD_SOURCE: &str = "it may lack records of acks=1 that the source has not replicated, which \
    Corelog below feature level 4 may not reveal: keep `corelog mirror run` running until all of the \
    source's replicas are in sync, and then check `corelog mirror status`";

/// What happened to one topic.
#[derive(Default, Serialize)]
struct Outcome {
    topic: String,
    promoted: bool,
    already_promoted: bool,
    /// The last known number of offsets that the topic lacks.
    lag: Option<u64>,
    /// The topic has all that the source had at this time, in milliseconds since 1970.
    complete_as_of: Option<Millis>,
    moved_groups: Vec<String>,
    /// They have copied offsets here, and none at the source.
    stale_groups: Vec<String>,
    warning: Option<String>,
    aborted_transactions: Vec<AbortedTransaction>,
    error: Option<String>,
    /// Of the two clusters. Only the first topic has any.
    differences: Differences,
}

pub(super) async fn promote(
    arguments: &PromoteArguments,
    global: &Global,
) -> anyhow::Result<ExitCode> {
    if arguments.timeout <= arguments.idle {
        bail!(UsageError(format!(
            "--timeout must be longer than --idle, which is {:?}",
            arguments.idle
        )));
    }
    let source = arguments.source.open()?;
    let admin = connect(global).await?;
    let snapshot = choose(&admin, &arguments.chosen.topics).await?;
    let state = StateTopic::connect(&admin, global).await?;
    let ready = readiness::wait(&source, &admin, &state, &snapshot, arguments, global.format).await;
    let mut remarks = ready.context("nothing was promoted")?;
    let mut outcomes = make_writable(&admin, &state, &snapshot, &|_| false).await?;
    for (outcome, mirror) in outcomes
        .iter_mut()
        .zip(&snapshot.mirrors)
        .filter(|it| !it.0.already_promoted)
    {
        outcome.moved_groups = remarks
            .moved
            .remove(mirror.name.as_str())
            .unwrap_or_default();
        outcome.stale_groups = remarks
            .stale
            .remove(mirror.name.as_str())
            .unwrap_or_default();
        if let Some((_, problem)) = snapshot.problem_of(mirror) {
            outcome.warn(format!("its status had a finding: {}", problem.what));
        }
        if let Some(error) = remarks.uncompared.remove(&mirror.name) {
            outcome.warn(error);
        }
        if remarks.may_lack_unreplicated {
            outcome.warn(OLD_SOURCE.to_owned());
        }
    }
    let checked = timeout(
        arguments.timeout,
        check_promoted(&source, &admin, &state, arguments, &mut outcomes),
    )
    .await;
    let differences = checked
        .unwrap_or_else(|_| Err(anyhow!("the timeout of {:?} has passed", arguments.timeout)));
    match differences {
        // They concern the clusters, and JSON has only a list of topics.
        Ok(differences) => {
            let mut problems = differences.0.iter().filter(|it| it.is_problem);
            if let Some(it) = problems.find(|it| matches!(it.kind, "group_offsets" | "unknown")) {
                outcomes[0].error.get_or_insert(format!(
                    "it is writable, but {}: {}",
                    it.what,
                    some_of(&it.items)
                ));
            }
            outcomes[0].differences = differences;
        }
        Err(error) => {
            let error = format!(
                "it is writable, but the clusters cannot be compared, so run the command again: {error:#}"
            );
            for outcome in outcomes.iter_mut().filter(|it| it.promoted) {
                outcome.error.get_or_insert_with(|| error.clone());
            }
        }
    }
    print(&outcomes, global.format)
}

/// An application that has written a promoted topic may read any other mirror. So this copies the
/// groups of all mirrors once more, and then compares the clusters.
async fn check_promoted(
    source: &Source,
    admin: &Admin,
    state: &StateTopic,
    arguments: &PromoteArguments,
    outcomes: &mut [Outcome],
) -> anyhow::Result<Differences> {
    source
        .metadata(Some(&[]))
        .await
        .context("cannot read the source")?;
    let Snapshot {
        mut mirrors,
        state: stored,
        ..
    } = Snapshot::take(admin, None).await?;
    let is_chosen = |mirror: &Mirror| {
        outcomes
            .iter()
            .any(|it| it.promoted && it.topic == mirror.name)
    };
    let is_copied = |it: &Mirror| {
        it.source_cluster_id == source.cluster_id()
            && it.promoted_epoch.is_none()
            && stored.stop(it.id).is_none()
    };
    mirrors.retain(|it| is_chosen(it) || is_copied(it));
    let excluded_groups = &arguments.source.excluded_groups;
    let comparison = Comparison {
        source,
        admin,
        mirrors: &mirrors,
        state: &stored,
        excluded_groups,
    };
    let ends = comparison.ends_of_same_topics().await?;
    let mut inputs = Vec::new();
    for (mirror, found) in mirrors.iter().zip(&ends.topics) {
        if let Some(outcome) = outcomes
            .iter_mut()
            .find(|it| it.promoted && it.topic == mirror.name)
        {
            let shortfall = shortfall(mirror, found);
            (outcome.lag, outcome.complete_as_of) =
                (found.lag(), is_complete(mirror, found).then_some(ends.at));
            outcome.error = outcome.error.take().or(shortfall);
        } else if found.lag().is_some() {
            inputs.push(mirror.clone());
        }
    }

    let copied = copied_ends(admin, &inputs).await;
    let inputs = inputs.into_iter().map(|it| {
        let ends = partitions_of(&it)
            .map(|it| copied[&it].clone().ok())
            .collect();
        (it.name.as_str().into(), (it, ends))
    });
    let copy = GroupCopy {
        source,
        admin,
        state,
        mirrors: inputs.collect(),
        excluded: excluded_groups,
        require_stable: true,
    };
    let groups = source.groups().await.groups;
    // The comparison shows what has failed.
    if state.refresh().await.is_ok() {
        drop(copy.copy_settings(&groups).await);
        if !copy.mirrors.is_empty() {
            copy.run(groups).await;
        }
    }
    Ok(comparison.all_else(&ends).await)
}

pub(super) async fn fail_over(
    arguments: &FailoverArguments,
    global: &Global,
) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let snapshot = choose(&admin, &arguments.chosen.topics).await?;
    let status = Status::of(&admin, &snapshot, arguments.source.as_ref()).await?;
    if !arguments.yes
        && snapshot
            .mirrors
            .iter()
            .any(|it| it.promoted_epoch.is_none())
    {
        status.write(&mut output::stderr())?;
        output::print_stderr(
            "These topics will become writable, and will never get the records that they lack. \
                 LAG omits those that the source got after it was last reached.",
        );
        confirmation::ask()?;
    }
    let state = StateTopic::connect(&admin, global).await?;
    let has_stopped = |it: &Mirror| status.finding_of(&it.name).is_some_and(|it| it.1);
    let mut outcomes = make_writable(&admin, &state, &snapshot, &has_stopped).await?;
    for (outcome, row) in outcomes.iter_mut().zip(&status.mirrors) {
        (outcome.lag, outcome.complete_as_of) = (row.lag, row.complete_as_of);
        match status
            .finding_of(&outcome.topic)
            .filter(|_| !outcome.already_promoted)
        {
            // Whoever names a stopped mirror has chosen to keep its records.
            Some((what, true)) if arguments.chosen.topics.is_empty() => {
                outcome
                    .error
                    .get_or_insert(format!("it is writable, but copying had stopped: {what}"));
            }
            Some((what, true)) => outcome.warn(format!("copying had stopped: {what}")),
            Some((what, false)) => outcome.warn(what.to_owned()),
            None => {}
        }
    }
    print(&outcomes, global.format)
}

impl Outcome {
    fn warn(&mut self, warning: String) {
        self.warning = Some(match self.warning.take() {
            Some(first) => format!("{first}; {warning}"),
            None => warning,
        });
    }

    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let topic = &self.topic;
        match self.lag {
            _ if !self.promoted => writeln!(out, "{topic} was not promoted")?,
            _ if self.already_promoted => writeln!(out, "{topic} was promoted already")?,
            Some(lag) => writeln!(out, "promoted {topic}; its last known lag is {lag}")?,
            None => writeln!(out, "promoted {topic}; its lag is unknown")?,
        }
        if let Some(time) = self.complete_as_of {
            writeln!(out, "  it is complete as of {}", time_of(time))?;
        }
        for it in &self.aborted_transactions {
            writeln!(
                out,
                "  aborted the transaction of producer {} from offset {} of partition {}; it may be \
                 committed in other partitions",
                it.producer_id, it.first_offset, it.partition
            )?;
        }
        if !self.moved_groups.is_empty() {
            writeln!(out, "  {}", describe_moved(&self.moved_groups))?;
        }
        if !self.stale_groups.is_empty() {
            writeln!(
                out,
                "  these groups have offsets that the source no longer has, which `corelog group \
                 delete-offsets` removes: {}",
                self.stale_groups.join(", ")
            )?;
        }
        self.warning
            .iter()
            .try_for_each(|it| writeln!(out, "  {it}"))
    }
}

fn print(outcomes: &[Outcome], format: Format) -> anyhow::Result<ExitCode> {
    let printed = output::print(format, &outcomes, |out| {
        outcomes.iter().try_for_each(|it| it.write(out))?;
        outcomes.iter().try_for_each(|it| it.differences.write(out))
    });
    let mut code = ExitCode::SUCCESS;
    for Outcome { topic, error, .. } in outcomes {
        if let Some(error) = error {
            output::print_error(format, &anyhow!("{topic}: {error}"));
            code = ExitCode::FAILURE;
        }
    }
    output::finish(printed, code)
}
