//! `corelog group`: lists, describes and deletes consumer groups and share groups, and manages
//! their offsets.

pub(crate) mod arguments;
pub(crate) mod describe;
pub(crate) mod offsets;
pub(crate) mod reset;

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::bail;
use corelog_client::{Admin, GroupState, TopicPartition};
use corelog_collections::InsertAll;
use serde::Serialize;

use crate::admin::connect;
use crate::args::{Format, Global};
use crate::cluster::AWAY;
use crate::existing;
use crate::groups;
use crate::output;
use crate::replicas::CONSUMER_OFFSETS;
use crate::table::Table;
use arguments::{GroupCommand, Scope};
use offsets::GroupOffsets;

/// The states as the command line names them.
pub(crate) const STATES: [(&str, GroupState); 7] = [
    ("empty", GroupState::Empty),
    ("assigning", GroupState::Assigning),
    ("reconciling", GroupState::Reconciling),
    ("stable", GroupState::Stable),
    ("preparing-rebalance", GroupState::PreparingRebalance),
    ("completing-rebalance", GroupState::CompletingRebalance),
    ("dead", GroupState::Dead),
];

pub(crate) async fn run(command: &GroupCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    existing::explained(&admin, carry_out(command, &admin, global.format)).await
}

async fn carry_out(
    command: &GroupCommand,
    admin: &Admin,
    format: Format,
) -> anyhow::Result<ExitCode> {
    match command {
        GroupCommand::List { state } => list(admin, state, format).await,
        GroupCommand::Describe { names } => describe::run(admin, names, format).await,
        GroupCommand::Delete { names } => delete(admin, names, format).await,
        GroupCommand::DeleteOffsets { group, topics } => {
            delete_offsets(admin, group, topics, format).await
        }
        GroupCommand::ResetOffsets(arguments) => reset::run(admin, arguments, format).await,
    }
}

pub(crate) fn state_name(state: GroupState) -> &'static str {
    STATES
        .iter()
        .find_map(|(name, named)| (*named == state).then_some(*name))
        .unwrap_or_else(|| unreachable!("every state has a name"))
}

#[derive(Serialize)]
struct Listed {
    group: String,
    kind: &'static str,
    state: &'static str,
}

async fn list(admin: &Admin, states: &[String], format: Format) -> anyhow::Result<ExitCode> {
    let mut groups: Vec<Listed> = groups::list(admin)
        .await?
        .into_iter()
        .map(|group| Listed {
            group: group.group,
            kind: group.kind.name(),
            state: state_name(group.state),
        })
        .collect();
    if !states.is_empty() {
        groups.retain(|group| states.iter().any(|state| state == group.state));
    }
    output::print(format, &groups, |out| {
        let mut table = Table::new(&["GROUP", "KIND", "STATE"]);
        for group in &groups {
            table.row([
                group.group.clone(),
                group.kind.to_owned(),
                group.state.to_owned(),
            ]);
        }
        table.write(out, "")
    })?;
    check_coordinators(admin).await?;
    Ok(ExitCode::SUCCESS)
}

/// Fails if a list of all groups may be incomplete.
pub(crate) async fn check_coordinators(admin: &Admin) -> anyhow::Result<()> {
    let coordinators = admin.list_partitions(&[CONSUMER_OFFSETS]).await?;
    let mut coordinators = coordinators.into_iter().flatten().flatten();
    if let Some(away) = coordinators.find(|it| it.leader.is_none()) {
        let partition = away.partition;
        bail!("groups may be missing: {CONSUMER_OFFSETS}-{partition}: {AWAY}");
    }
    Ok(())
}

async fn delete(admin: &Admin, names: &[String], format: Format) -> anyhow::Result<ExitCode> {
    let mut seen = BTreeSet::new();
    let names: Vec<&str> = names
        .iter()
        .map(String::as_str)
        .filter(|name| seen.insert(*name))
        .collect();
    let results = admin.delete_groups(&names).await;
    let results = names.into_iter().zip(results);
    let (deleted, failures) = output::split(results.map(|(name, result)| result.map(|()| name)));
    let code = existing::report(admin, &failures, format).await;
    let printed = output::print(format, &deleted, |out| {
        for name in &deleted {
            writeln!(out, "deleted {name}")?;
        }
        Ok(())
    });
    output::finish(printed, code)
}

#[derive(Serialize)]
struct DeletedOffset<'a> {
    topic: &'a str,
    partition: i32,
}

async fn delete_offsets(
    admin: &Admin,
    group: &str,
    topics: &[Scope],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let found = GroupOffsets::of_existing(admin, group).await?;
    if found.is_share && topics.iter().any(|it| it.partitions.is_some()) {
        bail!("offsets of a share group can be deleted only for whole topics: omit the partitions");
    }
    let committed = found.offsets;
    let mut partitions: BTreeSet<TopicPartition> = BTreeSet::new();
    for scope in topics {
        let wanted: Vec<TopicPartition> = match scope.named() {
            Some(named) => named.collect(),
            None => {
                let committed = committed.keys();
                committed
                    .filter(|partition| *partition.topic == *scope.topic)
                    .cloned()
                    .collect()
            }
        };
        for partition in &wanted {
            if !committed.contains_key(partition) {
                bail!("group {group} has committed no offset for {partition}");
            }
        }
        if wanted.is_empty() {
            bail!(
                "group {group} has committed no offset for topic {}",
                scope.topic
            );
        }
        partitions.extend(wanted);
    }
    let outcomes = if found.is_share {
        let topics: BTreeSet<&str> = topics.iter().map(|it| it.topic.as_str()).insert_all();
        admin
            .delete_share_group_offsets(group, &Vec::from_iter(topics))
            .await?;
        partitions.iter().map(|it| (it.clone(), Ok(()))).collect()
    } else {
        admin.delete_group_offsets(group, &partitions).await?
    };
    let (forgotten, failures) = output::split(partitions.iter().map(|partition| {
        outcomes[partition].clone().map(|()| DeletedOffset {
            topic: &partition.topic,
            partition: partition.partition.get(),
        })
    }));
    let code = existing::report(admin, &failures, format).await;
    let printed = output::print(format, &forgotten, |out| {
        for it in &forgotten {
            writeln!(out, "forgot {}-{}", it.topic, it.partition)?;
        }
        Ok(())
    });
    output::finish(printed, code)
}
