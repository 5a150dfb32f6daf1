//! Describes changes for the audit log.

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, ConfigChange, Drain, Outcome, TopicError, TopicSelector};
use corelog_protocol::{DeleteUntil, ErrorCode, TopicId};
use corelog_replica::partition::{DeleteRecordsCommand, DeleteRecordsOutcome};
use corelog_types::{ApiError, ProducerIdAndEpoch, TopicPartition};

use super::Access;
use crate::audit::{Action, bounded};

/// Changes that are under way. A client that disconnects cancels its handler but not the changes, so
/// dropping this audits them with the outcome `unknown`.
#[must_use = "dropping it audits an unknown outcome"]
pub(crate) struct PendingChange<'a> {
    access: &'a Access,
    items: std::vec::IntoIter<String>,
}

impl PendingChange<'_> {
    /// Takes one outcome for each item.
    pub(crate) fn end(mut self, outcomes: impl IntoIterator<Item = ErrorCode>) {
        for (outcome, what) in outcomes.into_iter().zip(&mut self.items) {
            self.access.audit_change(what, outcome);
        }
    }

    pub(crate) fn end_all(self, outcome: ErrorCode) {
        self.end(std::iter::repeat(outcome));
    }

    /// Audits a failure only if nothing can have changed.
    pub(crate) fn fail(self, error: &ControllerError) {
        if matches!(
            error,
            ControllerError::NoController | ControllerError::Refused { .. }
        ) {
            self.end_all(error.code());
        }
    }
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        if self.access.is_audited() {
            for what in &mut self.items {
                let event = self.access.event(
                    Action::Change {
                        what: bounded(what),
                    },
                    "unknown",
                );
                self.access.authorizer.audit_log.write(&event, 1);
            }
        }
    }
}

impl Access {
    pub(crate) fn begin_change(&self, items: Vec<String>) -> PendingChange<'_> {
        PendingChange {
            access: self,
            items: items.into_iter(),
        }
    }

    /// Runs and audits a change that the caller has authorized.
    pub(crate) async fn audited<T>(
        &self,
        what: String,
        change: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let pending = self.begin_change(vec![what]);
        let result = change.await;
        pending.end_all(result.as_ref().err().map_or(ErrorCode::None, |it| it.code));
        result
    }

    pub(crate) async fn delete_records_audited(
        &self,
        commands: Vec<Result<DeleteRecordsCommand, ApiError>>,
    ) -> Vec<DeleteRecordsOutcome> {
        let items = commands.iter().flatten().map(|command| {
            let partition = self.partition_name(command.topic_partition);
            match command.until {
                DeleteUntil::Offset(offset) => {
                    format!("delete records of {partition} before offset {offset}")
                }
                DeleteUntil::HighWatermark => format!("delete records of {partition}"),
            }
        });
        let pending = self.begin_change(items.collect());
        let attempted: Vec<_> = commands.iter().map(Result::is_ok).collect();
        let outcomes = self.router().delete_records(commands).await;
        let codes = outcomes.iter().map(DeleteRecordsOutcome::error_code);
        pending.end(
            codes
                .zip(attempted)
                .filter_map(|(code, is_attempted)| is_attempted.then_some(code)),
        );
        outcomes
    }

    pub(crate) async fn abort_transaction_audited(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ApiError> {
        let name = self.partition_name(partition);
        let what = format!(
            "abort the transaction of producer {} in {name}",
            producer.id
        );
        self.audited(what, self.router().abort_transaction(partition, producer))
            .await
    }

    pub(super) async fn send_audited(&self, command: Command) -> Result<Outcome, ControllerError> {
        if !self.is_audited() {
            return self.router().send_to_controller(command).await;
        }
        let is_itemized = !matches!(
            command,
            Command::ElectLeaders {
                elections: None,
                ..
            }
        );
        let pending = self.begin_change(self.describe(&command));
        let result = self.router().send_to_controller(command).await;
        match &result {
            Ok(outcome) if is_itemized => pending.end(error_codes(outcome)),
            Ok(_) => pending.end_all(ErrorCode::None),
            Err(error) => pending.fail(error),
        }
        result
    }

    /// One phrase for each item; none if the command only validates.
    fn describe(&self, command: &Command) -> Vec<String> {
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
            Command::DeleteTopics { topics } => each(topics, |it| match it {
                TopicSelector::Name(name) => format!("delete topic `{name}`"),
                TopicSelector::Id(id) => format!("delete topic `{}`", self.topic_name(*id)),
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
                    Some(named) => {
                        each(named, |it| format!("{kind} election for {}", it.partition))
                    }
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

    fn topic_name(&self, id: TopicId) -> String {
        let image = self.router().image();
        image
            .topic_by_id(id)
            .map_or_else(|| id.to_string(), |it| it.name.to_string())
    }

    fn partition_name(&self, id: TopicPartition) -> String {
        format!("{}-{}", self.topic_name(id.topic_id), id.partition)
    }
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
        Outcome::Reassign(results) => each(results, code),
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
