//! `corelog transaction`: lists, describes and aborts transactions, and finds hanging ones.

mod abort;
pub(crate) mod arguments;
pub(crate) mod hanging;
mod producers;

use std::process::ExitCode;

use corelog_client::{Admin, TransactionDescription, TransactionFilter};
use corelog_protocol::{ProducerId, TransactionState};
use serde::Serialize;

use crate::admin::connect;
use crate::args::{Format, Global};
use crate::moment::readable;
use crate::table::Table;
use crate::{existing, output};
use arguments::{ListArguments, TransactionCommand};

/// The states as the command line names them.
const STATES: [(&str, TransactionState); 6] = [
    ("empty", TransactionState::Empty),
    ("ongoing", TransactionState::Ongoing),
    ("prepare-commit", TransactionState::PrepareCommit),
    ("prepare-abort", TransactionState::PrepareAbort),
    ("complete-commit", TransactionState::CompleteCommit),
    ("complete-abort", TransactionState::CompleteAbort),
];

pub(crate) async fn run(command: &TransactionCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    existing::explained(&admin, carry_out(command, &admin, global.format)).await
}

async fn carry_out(
    command: &TransactionCommand,
    admin: &Admin,
    format: Format,
) -> anyhow::Result<ExitCode> {
    match command {
        TransactionCommand::List(arguments) => list(admin, arguments, format).await,
        TransactionCommand::Describe { ids } => describe(admin, ids, format).await,
        TransactionCommand::DescribeProducers { topics } => {
            producers::run(admin, topics, format).await
        }
        TransactionCommand::FindHanging { topics } => hanging::run(admin, topics, format).await,
        TransactionCommand::Abort(arguments) => abort::run(admin, arguments, format).await,
    }
}

pub(crate) fn state_name(state: TransactionState) -> &'static str {
    STATES
        .iter()
        .find_map(|(name, named)| (*named == state).then_some(*name))
        .unwrap_or_else(|| unreachable!("every state has a name"))
}

#[derive(Serialize)]
struct Listed {
    transactional_id: String,
    producer_id: i64,
    state: &'static str,
}

async fn list(admin: &Admin, wanted: &ListArguments, format: Format) -> anyhow::Result<ExitCode> {
    let is_wanted = |name: &str| wanted.state.iter().any(|state| state == name);
    let states = STATES.into_iter().filter(|(name, _)| is_wanted(name));
    let filter = TransactionFilter {
        states: states.map(|(_, state)| state).collect(),
        producer_ids: wanted
            .producer_id
            .iter()
            .copied()
            .map(ProducerId::new)
            .collect(),
        open_longer_than: wanted.open_for,
        id_pattern: wanted.pattern.clone(),
    };
    let listed = admin.list_transactions(&filter).await?.into_iter();
    let listed = listed.map(|it| Listed {
        transactional_id: it.transactional_id,
        producer_id: it.producer_id.get(),
        state: state_name(it.state),
    });
    let listed: Vec<Listed> = listed.collect();
    output::print(format, &listed, |out| {
        let mut table = Table::new(&["TRANSACTIONAL ID", "PRODUCER", "STATE"]);
        for it in &listed {
            table.row([
                it.transactional_id.clone(),
                it.producer_id.to_string(),
                it.state.to_owned(),
            ]);
        }
        table.write(out, "")
    })?;
    Ok(ExitCode::SUCCESS)
}

#[derive(Serialize)]
struct Described {
    transactional_id: String,
    state: &'static str,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: u128,
    started: Option<String>,
    partitions: Vec<TransactionPartition>,
}

#[derive(Serialize)]
struct TransactionPartition {
    topic: String,
    partition: i32,
}

impl From<TransactionDescription> for Described {
    fn from(it: TransactionDescription) -> Self {
        let partitions = it.partitions.iter().map(|it| TransactionPartition {
            topic: it.topic.to_string(),
            partition: it.partition.get(),
        });
        Self {
            partitions: partitions.collect(),
            transactional_id: it.transactional_id,
            state: state_name(it.state),
            producer_id: it.producer_id.get(),
            producer_epoch: it.producer_epoch.get(),
            timeout_ms: it.timeout.as_millis(),
            started: it.started.and_then(readable),
        }
    }
}

async fn describe(admin: &Admin, ids: &[String], format: Format) -> anyhow::Result<ExitCode> {
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    let (described, failures) = output::split(admin.describe_transactions(&ids).await);
    let described: Vec<Described> = described.into_iter().map(Described::from).collect();
    let code = existing::report(admin, &failures, format).await;
    let printed = output::print(format, &described, |out| {
        for it in &described {
            writeln!(out, "{}: {}", it.transactional_id, it.state)?;
            writeln!(
                out,
                "  producer    {}, epoch {}",
                it.producer_id, it.producer_epoch
            )?;
            writeln!(out, "  time-out    {} ms", it.timeout_ms)?;
            if let Some(started) = &it.started {
                writeln!(out, "  started     {started}")?;
            }
            if !it.partitions.is_empty() {
                let names = it.partitions.iter();
                let names: Vec<_> = names
                    .map(|it| format!("{}-{}", it.topic, it.partition))
                    .collect();
                writeln!(out, "  partitions  {}", names.join(", "))?;
            }
        }
        Ok(())
    });
    output::finish(printed, code)
}
