//! Authorizes clients' controller commands, for both protocols. The controller trusts what brokers
//! forward.

use corelog_metadata::SettingsOwner;
use corelog_metadata::cluster::{ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome, TopicError, TopicSelector};
use corelog_protocol::ErrorCode;
use corelog_security::{Operation, ResourceType};
use corelog_types::ApiError;

use super::Access;

/// For each item of a command, why it was removed, if it was.
type Denials = Vec<Option<TopicError>>;

impl Access {
    /// Sends the items of `command` that the client may execute, and audits them. The outcome has a
    /// result for every item.
    pub(crate) async fn send_to_controller(
        &self,
        mut command: Command,
    ) -> Result<Outcome, ControllerError> {
        let denials = self.remove_denied(&mut command).map_err(refused)?;
        let is_all_denied = !denials.is_empty() && denials.iter().all(Option::is_some);
        let mut outcome = match empty_outcome(&command).filter(|_| is_all_denied) {
            Some(outcome) => outcome,
            None => self.send_audited(command).await?,
        };
        match &mut outcome {
            Outcome::CreateTopics(results) => {
                for topic in results.iter_mut().flatten() {
                    if !self.may(Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
                        topic.configs.clear();
                    }
                }
                merge(results, denials);
            }
            Outcome::DeleteTopics(results) => merge(results, denials),
            Outcome::AlterTopicConfigs(results) | Outcome::CreatePartitions(results) => {
                merge(results, denials)
            }
            Outcome::AlterSettings(results) => merge(results, denials),
            _ => {}
        }
        Ok(outcome)
    }

    pub(crate) async fn change_voters(&self, change: VoterChange) -> Result<(), ControllerError> {
        self.check_cluster(Operation::Alter).map_err(refused)?;
        let verb = if change.votes { "add" } else { "remove" };
        let pending = self.begin_change(vec![format!("{verb} voter {}", change.broker)]);
        let result = self.router().change_voters(change).await;
        match &result {
            Ok(()) => pending.end_all(ErrorCode::None),
            Err(error) => pending.fail(error),
        }
        result
    }

    fn remove_denied(&self, command: &mut Command) -> Result<Denials, ApiError> {
        let named = |name: &str, checked: Result<(), ApiError>| {
            checked.map_err(|it| TopicError::named(name, it.code, it.message.into_owned()))
        };
        let topic = |operation, name: &str| named(name, self.check_topic(operation, name));
        let unnamed = |id, checked: Result<(), ApiError>| {
            checked.map_err(|it| TopicError {
                name: None,
                id,
                code: it.code,
                message: it.message.into_owned(),
            })
        };
        Ok(match command {
            Command::CreateTopics { topics, .. } => retain(topics, |it| {
                named(&it.name, self.check_topic_creation(&it.name))
            }),
            Command::DeleteTopics { topics } => retain(topics, |it| match it {
                TopicSelector::Name(name) => topic(Operation::Delete, name),
                TopicSelector::Id(id) => {
                    unnamed(Some(*id), self.check_topic_id(Operation::Delete, *id))
                }
            }),
            Command::AlterTopicConfigs { topics, .. } => {
                retain(topics, |it| topic(Operation::AlterConfigs, &it.name))
            }
            Command::CreatePartitions { topics, .. } => {
                retain(topics, |it| topic(Operation::Alter, &it.name))
            }
            Command::AlterSettings { owners, .. } => retain(owners, |it| {
                let checked = match &it.owner {
                    SettingsOwner::Group(group) => self.check_group(Operation::AlterConfigs, group),
                    _ => self.check_cluster(Operation::AlterConfigs),
                };
                unnamed(None, checked)
            }),
            _ => {
                self.check_cluster(Operation::Alter)?;
                Denials::new()
            }
        })
    }
}

fn retain<T>(items: &mut Vec<T>, check: impl Fn(&T) -> Result<(), TopicError>) -> Denials {
    let denials: Denials = items.iter().map(|item| check(item).err()).collect();
    let mut each = denials.iter();
    items.retain(|_| matches!(each.next(), Some(None)));
    denials
}

fn merge<T>(results: &mut Vec<Result<T, TopicError>>, denials: Denials) {
    let mut executed = std::mem::take(results).into_iter();
    let merged = denials
        .into_iter()
        .filter_map(|denial| denial.map(Err).or_else(|| executed.next()));
    results.extend(merged);
}

fn empty_outcome(command: &Command) -> Option<Outcome> {
    Some(match command {
        Command::CreateTopics { .. } => Outcome::CreateTopics(Vec::new()),
        Command::DeleteTopics { .. } => Outcome::DeleteTopics(Vec::new()),
        Command::AlterTopicConfigs { .. } => Outcome::AlterTopicConfigs(Vec::new()),
        Command::CreatePartitions { .. } => Outcome::CreatePartitions(Vec::new()),
        Command::AlterSettings { .. } => Outcome::AlterSettings(Vec::new()),
        _ => return None,
    })
}

fn refused(denial: ApiError) -> ControllerError {
    ControllerError::Refused {
        code: denial.code,
        message: denial.message.into_owned(),
    }
}
