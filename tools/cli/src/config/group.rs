//! Alters a group's settings, and catches the mistakes that the broker accepts.

use corelog_client::{Admin, AdminError, ConfigChange, ConfigResource, ErrorCode};

use super::owner::Owner;
use crate::output;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const CREATES_DEAD_LETTER_TOPICS: &str = "errors.deadletterqueue.auto.create.topics.enable";
const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

pub(super) async fn alter(
    admin: &Admin,
    group: &str,
    changes: &[ConfigChange],
) -> anyhow::Result<()> {
    // The controller unsets any name. A client without the right to describe may still unset.
    if changes.iter().any(|it| it.value.is_none())
        && let Ok(known) = admin.describe_group_configs(group).await
    {
        for change in changes {
            Owner::Group(group).find(&known, &change.name)?;
        }
    }
    admin.alter_group_configs(group, changes).await?;
    let named = changes.iter().find(|it| it.name == DEAD_LETTER_TOPIC);
    if let Some(topic) = named
        .and_then(|it| it.value.as_deref())
        .filter(|it| !it.is_empty())
        && let Some(problem) = dead_letter_problem(admin, topic).await
    {
        output::print_stderr(format_args!(
            "corelog: warning: the dead letters of group {group} will be dropped, because topic {topic} {problem}"
        ));
    }
    Ok(())
}

/// Finds only what the client has the right to see.
async fn dead_letter_problem(admin: &Admin, topic: &str) -> Option<String> {
    let broker = Owner::Broker(admin.describe_cluster().await.ok()?.brokers.first()?.id);
    let settings = broker.settings(admin).await.unwrap_or_default();
    let of_broker = |name| {
        broker
            .find(&settings, name)
            .map_or("", |it| it.value.as_str())
    };
    let prefix = of_broker(DEAD_LETTER_PREFIX);
    if !topic.starts_with(prefix) {
        return Some(format!("does not begin with `{prefix}`"));
    }
    match admin
        .describe_configs(&[ConfigResource::topic(topic)])
        .await
        .ok()?
        .pop()?
    {
        Ok(of_topic) => of_topic
            .iter()
            .any(|it| it.name == TAKES_DEAD_LETTERS && it.value == "false")
            .then(|| format!("lacks `{TAKES_DEAD_LETTERS}=true`")),
        Err(AdminError::Topic {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) if of_broker(CREATES_DEAD_LETTER_TOPICS) != "true" => Some(format!(
            "does not exist: create it with `{TAKES_DEAD_LETTERS}=true`"
        )),
        Err(_) => None,
    }
}
