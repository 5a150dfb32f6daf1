//! `corelog mirror promote` and `failover`, which make mirrors writable.
//!
//! A topic's promotion is one metadata record. What precedes and follows it can be repeated, so an
//! interrupted command is completed by running it again.

mod readiness;

use std::collections::HashMap;
use std::io;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use corelog_cli_core::mirror::partitions_of;
use corelog_cli_core::mirror::watch::Snapshot;
use corelog_client::{
    Admin, Mirror, Offset, PartitionIndex, ProducerDescription, ProducerId, TopicPartition,
};
use serde::Serialize;

use super::arguments::{ChosenMirrors, FailoverArguments, PromoteArguments};
use super::status::{Status, describe_moved, require_mirror};
use crate::admin::connect;
use crate::args::{Format, Global, UsageError};
use crate::confirmation;
use crate::output::{self, TextWriter};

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
    moved_groups: Vec<String>,
    /// They have copied offsets here, and none at the source.
    stale_groups: Vec<String>,
    warning: Option<String>,
    aborted_transactions: Vec<AbortedTransaction>,
    error: Option<String>,
}

#[derive(Serialize)]
struct AbortedTransaction {
    partition: PartitionIndex,
    producer_id: ProducerId,
    first_offset: Offset,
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
    let snapshot = choose(&admin, &arguments.chosen).await?;
    let ready = readiness::wait(&source, &admin, &snapshot, arguments, global.format).await;
    let mut differences = ready.context("nothing was promoted")?;
    let mut outcomes = make_writable(&admin, &snapshot).await?;
    for (outcome, mirror) in outcomes
        .iter_mut()
        .zip(&snapshot.mirrors)
        .filter(|it| !it.0.already_promoted)
    {
        outcome.lag = Some(0);
        outcome.moved_groups = differences
            .moved
            .remove(mirror.name.as_str())
            .unwrap_or_default();
        outcome.stale_groups = differences
            .stale
            .remove(mirror.name.as_str())
            .unwrap_or_default();
        let outdated = snapshot
            .problem_of(mirror)
            .map(|(_, it)| format!("its settings and ACLs may be outdated: {}", it.what));
        let old_source = differences
            .may_lack_unreplicated
            .then(|| OLD_SOURCE.to_owned());
        let warnings = outdated.into_iter().chain(old_source);
        outcome.warning = warnings.reduce(|first, second| format!("{first}; {second}"));
    }
    print(&outcomes, global.format)
}

pub(super) async fn fail_over(
    arguments: &FailoverArguments,
    global: &Global,
) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let snapshot = choose(&admin, &arguments.chosen).await?;
    let status = Status::of(&admin, &snapshot).await;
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
    let mut outcomes = make_writable(&admin, &snapshot).await?;
    for (outcome, row) in outcomes.iter_mut().zip(&status.mirrors) {
        outcome.lag = row.lag;
    }
    print(&outcomes, global.format)
}

async fn choose(admin: &Admin, chosen: &ChosenMirrors) -> anyhow::Result<Snapshot> {
    let mut snapshot = Snapshot::take(admin, None).await?;
    snapshot.narrow(&chosen.topics);
    chosen
        .topics
        .iter()
        .try_for_each(|it| require_mirror(&snapshot, it))?;
    if snapshot.mirrors.is_empty() {
        bail!("this cluster has no mirrors: --brokers must name the cluster that has the copy");
    }
    Ok(snapshot)
}

/// Returns an outcome for each mirror, in their order, and then one for each topic that has none.
async fn make_writable(admin: &Admin, snapshot: &Snapshot) -> anyhow::Result<Vec<Outcome>> {
    const REPEAT: &str = "the promotion may be incomplete, so run the command again";
    let mirrors = &snapshot.mirrors;
    let ids = Vec::from_iter(mirrors.iter().map(|it| it.id));
    let results = admin.promote_mirrors(&ids).await.context(REPEAT)?;
    let promoted = Vec::from_iter(results.iter().flatten().cloned());
    let mut open = open_transactions(admin, &promoted).await.context(REPEAT)?;
    let mut outcomes = Vec::new();
    for (mirror, result) in mirrors.iter().zip(results) {
        let mut outcome = Outcome {
            topic: mirror.name.clone(),
            promoted: result.is_ok(),
            already_promoted: mirror.promoted_epoch.is_some(),
            error: result.as_ref().err().map(ToString::to_string),
            ..Outcome::default()
        };
        for partition in result.iter().flat_map(partitions_of) {
            let open = open
                .remove(&partition)
                .expect("each partition has a result");
            if let Err(error) = outcome.abort(admin, &partition, open).await {
                outcome.error = Some(format!(
                    "a copied transaction may still be open, so run the command again: {error:#}"
                ));
            }
        }
        outcomes.push(outcome);
    }
    let refused = snapshot
        .refusals()
        .filter(|(topic, _)| mirrors.iter().all(|it| it.name != **topic));
    outcomes.extend(refused.map(|(topic, problem)| Outcome {
        topic: topic.clone(),
        error: Some(format!("it has no mirror: {problem}")),
        ..Outcome::default()
    }));
    Ok(outcomes)
}

type OpenTransactions = anyhow::Result<Vec<ProducerDescription>>;

/// The transactions that began in the copied records. No coordinator of this cluster knows them.
async fn open_transactions(
    admin: &Admin,
    mirrors: &[Mirror],
) -> anyhow::Result<HashMap<TopicPartition, OpenTransactions>> {
    let partitions = Vec::from_iter(mirrors.iter().flat_map(partitions_of));
    let ends = admin.mirror_ends(mirrors).await;
    let described = admin.describe_producers(&partitions).await?.into_iter();
    let open = described.map(|(partition, producers)| {
        let open = match (producers, &ends[&partition]) {
            (Ok(mut producers), Ok(end)) => {
                producers.retain(|it| it.open_since.is_some_and(|first| first < *end));
                Ok(producers)
            }
            (Err(error), _) => Err(error.into()),
            (_, Err(error)) => Err(anyhow!("{error}")),
        };
        (partition, open)
    });
    Ok(open.collect())
}

impl Outcome {
    async fn abort(
        &mut self,
        admin: &Admin,
        partition: &TopicPartition,
        open: OpenTransactions,
    ) -> anyhow::Result<()> {
        for producer in open? {
            admin.abort_transaction(partition, &producer).await?;
            self.aborted_transactions.push(AbortedTransaction {
                partition: partition.partition,
                producer_id: producer.producer_id,
                first_offset: producer.open_since.unwrap_or_default(),
            });
        }
        Ok(())
    }

    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let topic = &self.topic;
        match self.lag {
            _ if !self.promoted => writeln!(out, "{topic} was not promoted")?,
            _ if self.already_promoted => writeln!(out, "{topic} was promoted already")?,
            Some(lag) => writeln!(out, "promoted {topic}; its last known lag is {lag}")?,
            None => writeln!(out, "promoted {topic}; its lag is unknown")?,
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
        outcomes.iter().try_for_each(|it| it.write(out))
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
