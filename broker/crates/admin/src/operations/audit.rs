//! Describes changes for the audit log.

use corelog_listener::Access;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, ConfigChange, Drain, Outcome, TopicError, TopicSelector};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_types::{ApiError, TopicPartition};

use crate::errors::error_code;

/// Runs and audits a change that the caller has authorized.
pub(super) async fn audited<T>(
    access: &Access,
    what: String,
    change: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let pending = access.begin_change(vec![what]);
    let result = change.await;
    pending.end_all(error_code(&result));
    result
}

/// Sends and audits a command that the caller has authorized. The controller trusts what brokers
/// forward.
pub(super) async fn send_audited(
    access: &Access,
    command: Command,
) -> Result<Outcome, ControllerError> {
    if !access.is_audited() {
        return access.router().send_to_controller(command).await;
    }
    let is_itemized = !matches!(
        command,
        Command::ElectLeaders {
            elections: None,
            ..
        }
    );
    let pending = access.begin_change(describe(access, &command));
    let result = access.router().send_to_controller(command).await;
    match &result {
        Ok(outcome) if is_itemized => pending.end(error_codes(outcome)),
        Ok(_) => pending.end_all(ErrorCode::None),
        Err(error) => pending.fail(error),
    }
    result
}

/// One phrase for each item; none if the command only validates.
fn describe(access: &Access, command: &Command) -> Vec<String> {
    match command {
        Command::CreateTopics {
            topics,
            validate_only: false,
        } => each(topics, |it| format!("create topic `{}`", it.name)),
        Command::RestoreTopic {
            topic,
            validate_only: false,
        } => vec![format!(
            "restore topic `{}` from remote log {}",
            topic.topic.name, topic.log_id
        )],
        Command::CreateMirrors {
            mirrors,
            validate_only: false,
        } => each(mirrors, |it| format!("create mirror `{}`", it.topic.name)),
        Command::PromoteMirrors {
            topics,
            validate_only: false,
        } => each(topics, |it| match it {
            TopicSelector::Name(name) => format!("promote mirror `{name}`"),
            TopicSelector::Id(id) => format!("promote mirror `{}`", topic_name(access, *id)),
        }),
        Command::ReverseMirrors {
            topics,
            validate_only: false,
        } => each(topics, |it| match it.source.topic_id == it.id {
            true => format!("make topic `{}` read-only", topic_name(access, it.id)),
            false => format!(
                "truncate topic `{}` into a mirror",
                topic_name(access, it.id)
            ),
        }),
        Command::DeleteTopics { topics } => each(topics, |it| match it {
            TopicSelector::Name(name) => format!("delete topic `{name}`"),
            TopicSelector::Id(id) => format!("delete topic `{}`", topic_name(access, *id)),
        }),
        Command::AlterTopicConfigs {
            topics,
            validate_only: false,
        } => each(topics, |it| {
            format!("alter topic `{}`: {}", it.name, names(&it.changes))
        }),
        Command::AlterSettings {
            owners,
            validate_only: false,
        } => each(owners, |it| {
            format!("alter {}: {}", it.owner, names(&it.changes))
        }),
        Command::CreatePartitions {
            topics,
            validate_only: false,
        } => each(topics, |it| {
            format!("grow topic `{}` to {} partitions", it.name, it.count)
        }),
        Command::ElectLeaders {
            elections,
            unclean,
            validate_only: false,
        } => {
            let kind = if *unclean { "unclean" } else { "preferred" };
            match elections {
                Some(named) => each(named, |it| format!("{kind} election for {}", it.partition)),
                None => vec![format!("{kind} election for all partitions")],
            }
        }
        Command::Reassign {
            partitions,
            validate_only: false,
            ..
        } => each(partitions, |it| match &it.replicas {
            Some(replicas) => {
                let brokers = each(replicas, ToString::to_string).join(",");
                format!("reassign {} to brokers {brokers}", it.partition)
            }
            None => format!("cancel the reassignment of {}", it.partition),
        }),
        Command::MoveToShards {
            partitions,
            validate_only: false,
        } => each(partitions, |it| {
            format!("move {} to shard {}", it.partition, it.shard.get())
        }),
        Command::Drain {
            broker,
            drain,
            validate_only: false,
        } => vec![match drain {
            Drain::Undo => format!("stop draining broker {broker}"),
            _ => format!("drain broker {broker}"),
        }],
        Command::UnregisterBroker { id, .. } => vec![format!("remove broker {id}")],
        Command::Finalize {
            level: Some(level),
            validate_only: false,
        } => vec![format!("finalize feature level {level}")],
        _ => Vec::new(),
    }
}

fn topic_name(access: &Access, id: TopicId) -> String {
    let image = access.router().image();
    image
        .topic_by_id(id)
        .map_or_else(|| id.to_string(), |it| it.name.to_string())
}

pub(super) fn partition_name(access: &Access, id: TopicPartition) -> String {
    format!("{}-{}", topic_name(access, id.topic_id), id.partition)
}

fn error_codes(outcome: &Outcome) -> Vec<ErrorCode> {
    fn code<T>(result: &Result<T, TopicError>) -> ErrorCode {
        result.as_ref().err().map_or(ErrorCode::None, |it| it.code)
    }
    match outcome {
        Outcome::CreateTopics(results) => each(results, code),
        Outcome::DeleteTopics(results) => each(results, code),
        Outcome::AlterTopicConfigs(results) | Outcome::CreatePartitions(results) => {
            each(results, code)
        }
        Outcome::AlterSettings(results) => each(results, code),
        Outcome::ElectLeaders(results) => each(results, |(_, result)| code(result)),
        Outcome::Mirrors(results) => each(results, code),
        Outcome::Reassign(results) => each(results, code),
        Outcome::MoveToShards(results) => each(results, code),
        Outcome::Drain(result) => vec![code(result)],
        Outcome::UnregisterBroker(result) => vec![code(result)],
        Outcome::Finalize(result) => vec![code(result)],
        Outcome::RestoreTopic(result) => vec![code(result)],
        _ => Vec::new(),
    }
}

/// Omits the values, any of which could be a secret.
fn names(changes: &[ConfigChange]) -> String {
    let verb = |change: &ConfigChange| {
        if change.value.is_some() {
            "set"
        } else {
            "unset"
        }
    };
    each(changes, |it| format!("{} {}", verb(it), it.name)).join(", ")
}

fn each<T, U>(items: &[T], convert: impl Fn(&T) -> U) -> Vec<U> {
    items.iter().map(convert).collect()
}
