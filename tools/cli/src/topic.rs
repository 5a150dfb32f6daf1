//! `corelog topic`: creates, lists, describes and deletes topics, shows offsets, adds partitions,
//! and moves replicas and leaders.

mod describe;
mod elect;
mod move_to_shard;
mod offsets;

use std::process::ExitCode;

use anyhow::anyhow;
use corelog_client::{
    Admin, AdminError, ConfigEntry, ConfigSource, CreatedTopic, DeleteUntil, ErrorCode,
    MorePartitions, NewTopic, PartitionIndex, TopicListing, TopicPartition,
};
use corelog_collections::DynSort;
use serde::Serialize;

pub(crate) use self::elect::ElectArguments;
pub(crate) use self::move_to_shard::MoveToShardArguments;
use crate::admin::connect;
use crate::args::{Format, Global, TopicCommand, UsageError};
use crate::existing;
use crate::output;
use crate::reassign;
use crate::table::Table;

pub(crate) const MIN_IN_SYNC: &str = "min.insync.replicas";

pub(crate) async fn run(command: &TopicCommand, global: &Global) -> anyhow::Result<ExitCode> {
    if let TopicCommand::Create { names, .. } = command {
        check_later_names(names)?;
    }
    let admin = connect(global).await?;
    existing::explained(&admin, carry_out(command, &admin, global.format)).await
}

/// A number after a name is most likely meant as the partition count.
fn check_later_names(names: &[String]) -> Result<(), UsageError> {
    for name in names.iter().skip(1) {
        if !name.is_empty() && name.bytes().all(|it| it.is_ascii_digit()) {
            return Err(UsageError(format!(
                "a number is ambiguous here: for {name} partitions, write `-p {name}`; for a \
                 topic `{name}`, name it first, before the other topics"
            )));
        }
    }
    Ok(())
}

async fn carry_out(
    command: &TopicCommand,
    admin: &Admin,
    format: Format,
) -> anyhow::Result<ExitCode> {
    match command {
        TopicCommand::Create {
            names,
            partitions,
            replication_factor,
            configs,
            if_not_exists,
        } => {
            let topic = |name: &String| NewTopic {
                name: name.clone(),
                partitions: *partitions,
                replication_factor: *replication_factor,
                configs: configs
                    .iter()
                    .map(|config| (config.name.clone(), config.value.clone()))
                    .collect(),
            };
            let topics = Vec::from_iter(names.iter().map(topic));
            create(admin, &topics, *if_not_exists, format).await
        }
        TopicCommand::List => list(admin, format).await,
        TopicCommand::Describe { names, all } => describe::run(admin, names, *all, format).await,
        TopicCommand::Offsets { names, since } => offsets::run(admin, names, *since, format).await,
        TopicCommand::Delete { names } => delete(admin, names, format).await,
        TopicCommand::DeleteRecords {
            name,
            before,
            partition,
        } => delete_records(admin, name, before.0, partition, format).await,
        TopicCommand::AddPartitions {
            names,
            count,
            dry_run,
        } => add_partitions(admin, names, *count, *dry_run, format).await,
        TopicCommand::Reassign(arguments) => reassign::run(admin, arguments, format).await,
        TopicCommand::Elect(arguments) => elect::run(admin, arguments, format).await,
        TopicCommand::MoveToShard(arguments) => move_to_shard::run(admin, arguments, format).await,
    }
}

#[derive(Serialize)]
struct Created {
    name: String,
    id: String,
    partitions: i32,
    replication_factor: i16,
    configs: Vec<Config>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Creation<'a> {
    Created(Created),
    Skipped { name: &'a str, exists: bool },
}

async fn create(
    admin: &Admin,
    topics: &[NewTopic],
    if_not_exists: bool,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let mut done = Vec::new();
    for (topic, result) in topics.iter().zip(admin.create_topics(topics).await?) {
        match result {
            Ok(created) => {
                let created = Created::from(created);
                let minimum = created.configs.iter().find(|it| it.name == MIN_IN_SYNC);
                if let Some(minimum) = minimum.and_then(|it| it.value.parse::<usize>().ok()) {
                    let replicas = usize::from(created.replication_factor.unsigned_abs());
                    warn_if_all_are_needed(&created.name, minimum, replicas);
                }
                done.push(Creation::Created(created));
            }
            Err(
                error @ AdminError::Topic {
                    code: ErrorCode::TopicAlreadyExists,
                    ..
                },
            ) => {
                if if_not_exists {
                    done.push(Creation::Skipped {
                        name: &topic.name,
                        exists: true,
                    });
                } else if let Some(known) = known(admin, topic).await {
                    output::print_error(format, &anyhow!("{error}: {known}"));
                } else {
                    output::print_error(format, &error.into());
                }
            }
            Err(error) => output::print_error(format, &error.into()),
        }
    }
    let printed = output::print_each(format, topics.len(), &done, |it| match it {
        Creation::Created(it) => format!(
            "created {} with {} partitions, id {}",
            it.name, it.partitions, it.id
        ),
        Creation::Skipped { name, .. } => format!("{name} exists"),
    });
    output::finish(printed, ExitCode::from(u8::from(done.len() < topics.len())))
}

/// Describes the existing topic of that name, which an earlier, interrupted command may have
/// created.
async fn known(admin: &Admin, wanted: &NewTopic) -> Option<String> {
    let topics = admin.list_topics().await.ok()?;
    let count = topics.iter().find(|it| it.name == wanted.name)?.partitions;
    let is_as_wanted = wanted
        .partitions
        .map(|wanted| usize::try_from(wanted) == Ok(count));
    Some(match is_as_wanted {
        Some(true) => format!(
            "it has {count} partitions, as wanted here, perhaps from a command that was not waited for; \
             --if-not-exists takes that for done"
        ),
        Some(false) => format!("it has {count} partitions"),
        None => format!("it has {count} partitions; --if-not-exists takes that for done"),
    })
}

pub(crate) fn warn_if_all_are_needed(topic: &str, minimum: usize, replicas: usize) {
    if replicas > 1 && minimum >= replicas {
        output::print_stderr(format_args!(
            "corelog: warning: `{MIN_IN_SYNC}` asks for all {replicas} replicas: one stopped broker stops all produces \
             at acks=all to {topic}"
        ));
    }
}

impl From<CreatedTopic> for Created {
    fn from(topic: CreatedTopic) -> Self {
        Self {
            name: topic.name,
            id: topic.id.to_string(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: configs_of(topic.configs),
        }
    }
}

#[derive(Serialize)]
struct Listed {
    name: String,
    id: String,
    partitions: usize,
    durability: String,
    internal: bool,
}

async fn list(admin: &Admin, format: Format) -> anyhow::Result<ExitCode> {
    let topics: Vec<Listed> = admin
        .list_topics()
        .await?
        .into_iter()
        .map(|topic: TopicListing| Listed {
            name: topic.name,
            id: topic.id.to_string(),
            partitions: topic.partitions,
            durability: topic.durability.to_string(),
            internal: topic.internal,
        })
        .collect();
    output::print(format, &topics, |out| {
        let mut table = Table::new(&["TOPIC", "PARTITIONS", "DURABILITY", "ID"]);
        for topic in &topics {
            table.row([
                topic.name.clone(),
                topic.partitions.to_string(),
                topic.durability.clone(),
                topic.id.clone(),
            ]);
        }
        table.write(out, "")
    })?;
    Ok(ExitCode::SUCCESS)
}

#[derive(Serialize)]
struct Config {
    name: String,
    value: String,
    source: &'static str,
    read_only: bool,
}

fn configs_of(configs: Vec<ConfigEntry>) -> Vec<Config> {
    configs
        .into_iter()
        .map(|config| Config {
            name: config.name,
            value: config.value,
            source: source_name(config.source),
            read_only: config.read_only,
        })
        .collect()
}

pub(crate) fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Default => "default",
        ConfigSource::Broker => "broker",
        ConfigSource::Topic => "topic",
    }
}

async fn delete(admin: &Admin, names: &[String], format: Format) -> anyhow::Result<ExitCode> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let results = admin.delete_topics(&names).await?;
    let results = names.into_iter().zip(results);
    let (deleted, failures) = output::split(results.map(|(name, result)| result.map(|()| name)));
    output::print(format, &deleted, |out| {
        for name in &deleted {
            writeln!(out, "deleted {name}")?;
        }
        Ok(())
    })?;
    Ok(existing::report(admin, &failures, format).await)
}

#[derive(Serialize)]
struct Shortened {
    partition: i32,
    log_start_offset: i64,
}

async fn delete_records(
    admin: &Admin,
    name: &str,
    until: DeleteUntil,
    partitions: &[i32],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let mut wanted: Vec<PartitionIndex> = partitions
        .iter()
        .map(|partition| PartitionIndex::new(*partition))
        .collect();
    if wanted.is_empty() {
        let (described, failures) = output::split(admin.describe_topics(&[name]).await?);
        if !failures.is_empty() {
            return Ok(existing::report(admin, &failures, format).await);
        }
        let partitions = described.into_iter().flat_map(|topic| topic.partitions);
        wanted = partitions.map(|partition| partition.index).collect();
    }
    wanted.dyn_sort();
    wanted.dedup();
    let deletions: Vec<(TopicPartition, DeleteUntil)> = wanted
        .iter()
        .map(|partition| (TopicPartition::new(name, *partition), until))
        .collect();
    let mut results = admin.delete_records(&deletions).await;
    let mut shortened = Vec::with_capacity(deletions.len());
    let mut failed = false;
    for (partition, _) in deletions {
        match results.remove(&partition) {
            Some(Ok(offset)) => shortened.push(Shortened {
                partition: partition.partition.get(),
                log_start_offset: offset.get(),
            }),
            Some(Err(error)) => {
                output::print_error(format, &anyhow::Error::new(error));
                failed = true;
            }
            None => unreachable!("every partition asked about has a result"),
        }
    }
    output::print(format, &shortened, |out| {
        for partition in &shortened {
            writeln!(
                out,
                "{name}-{} starts at {}",
                partition.partition, partition.log_start_offset
            )?;
        }
        Ok(())
    })?;
    Ok(ExitCode::from(u8::from(failed)))
}

#[derive(Serialize)]
struct Grown<'a> {
    name: &'a str,
    partitions: i32,
    dry_run: bool,
}

async fn add_partitions(
    admin: &Admin,
    names: &[String],
    count: i32,
    dry_run: bool,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let wanted = Vec::from_iter(
        names
            .iter()
            .cloned()
            .map(|name| MorePartitions { name, count }),
    );
    let results = if dry_run {
        admin.validate_create_partitions(&wanted).await?
    } else {
        admin.create_partitions(&wanted).await?
    };
    let results = names.iter().zip(results).map(|(name, result)| {
        result.map(|()| Grown {
            name,
            partitions: count,
            dry_run,
        })
    });
    let (grown, failures) = output::split(results);
    let has = if dry_run { "would have" } else { "has" };
    let printed = output::print_each(format, names.len(), &grown, |it| {
        format!("{} {has} {count} partitions", it.name)
    });
    output::finish(printed, existing::report(admin, &failures, format).await)
}

#[cfg(test)]
mod tests {
    use super::check_later_names;

    #[test]
    fn a_number_is_only_taken_as_the_first_name() {
        let check = |names: [&str; 2]| check_later_names(&names.map(str::to_owned));
        assert!(check(["orders", "3"]).is_err_and(|it| it.0.contains("-p 3")));
        assert!(check(["3", "orders3"]).is_ok());
    }
}
