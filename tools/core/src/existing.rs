//! Looks up the topics and groups named on the command line, and suggests similar names for missing
//! ones.

use std::future::Future;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use corelog_client::{
    Admin, AdminError, ErrorCode, PartitionInfo, RequestError, TopicDescription, nearest_name,
};
use tokio::sync::OnceCell;

use crate::admin::watched;
use crate::args::Format;
use crate::{groups, output};

/// Lookup attempts for a missing topic: a new topic may not have reached every broker yet.
const LOOKS: usize = 3;
const PAUSE: Duration = Duration::from_millis(150);
/// How long to retry a broker whose metadata is too stale to tell whether a topic exists.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// Describes topics, in their order.
pub async fn describe(admin: &Admin, names: &[&str]) -> anyhow::Result<Vec<TopicDescription>> {
    look_for(admin, async || admin.describe_topics(names).await).await
}

/// The partitions of `names`, in order. Does not wait for brokers that are down.
pub async fn partitions<'a>(
    admin: &Admin,
    names: &[&'a str],
) -> anyhow::Result<Vec<(&'a str, Vec<PartitionInfo>)>> {
    let partitions = look_for(admin, async || admin.list_partitions(names).await).await?;
    Ok(names.iter().copied().zip(partitions).collect())
}

async fn look_for<T>(
    admin: &Admin,
    look: impl AsyncFn() -> Result<Vec<Result<T, AdminError>>, AdminError>,
) -> anyhow::Result<Vec<T>> {
    let (mut looks, began) = (1, Instant::now());
    loop {
        let described = look().await?;
        match described.into_iter().collect() {
            Ok(topics) => return Ok(topics),
            Err(AdminError::Topic {
                topic,
                code: ErrorCode::UnknownTopicOrPartition,
                ..
            }) if looks == LOOKS => return Err(missing(admin, &topic).await),
            Err(AdminError::Topic {
                code: ErrorCode::UnknownTopicOrPartition,
                ..
            }) => tokio::time::sleep(PAUSE).await,
            Err(AdminError::Topic {
                code: ErrorCode::LeaderNotAvailable,
                ..
            }) if began.elapsed() < CATCH_UP_TIMEOUT => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        looks += 1;
    }
}

async fn missing(admin: &Admin, topic: &str) -> anyhow::Error {
    let known = NameCache::of(admin);
    let meant = known.nearest_topic(topic).await;
    let meant = meant.map_or_else(String::new, |name| format!("did you mean `{name}`? "));
    anyhow!(
        "{topic}: UNKNOWN_TOPIC_OR_PARTITION: there is no such topic; {meant}`corelog topic create {topic}` makes it"
    )
}

/// All topic and group names, fetched once when the first suggestion is needed.
struct NameCache<'a> {
    admin: &'a Admin,
    topics: OnceCell<Vec<String>>,
    groups: OnceCell<Vec<String>>,
}

impl<'a> NameCache<'a> {
    fn of(admin: &'a Admin) -> Self {
        Self {
            admin,
            topics: OnceCell::new(),
            groups: OnceCell::new(),
        }
    }

    async fn nearest_topic(&self, topic: &str) -> Option<&str> {
        let list = async || {
            // If listing fails, report the error without a suggestion.
            let topics = self.admin.list_topics().await.unwrap_or_default();
            topics.into_iter().map(|topic| topic.name).collect()
        };
        let topics = self.topics.get_or_init(list).await;
        nearest_name(topic, topics.iter().map(String::as_str))
    }

    async fn nearest_group(&self, group: &str) -> Option<&str> {
        let list = async || {
            let groups = groups::list(self.admin).await.unwrap_or_default();
            groups.into_iter().map(|group| group.group).collect()
        };
        let groups = self.groups.get_or_init(list).await;
        nearest_name(group, groups.iter().map(String::as_str))
    }

    /// Adds a suggested name to an unknown-topic or unknown-group error, or another remedy.
    async fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        let meant = match error.downcast_ref::<AdminError>() {
            Some(AdminError::Topic { topic, code, .. })
                if *code == ErrorCode::UnknownTopicOrPartition =>
            {
                self.nearest_topic(topic).await
            }
            Some(AdminError::Group { group, code, .. }) if *code == ErrorCode::GroupIdNotFound => {
                self.nearest_group(group).await
            }
            Some(AdminError::Request(RequestError::Broker {
                request: "ShareGroups",
                code: ErrorCode::UnsupportedVersion,
                ..
            })) => {
                return anyhow!("a broker is too old for share groups and `--group`: upgrade it");
            }
            _ => None,
        };
        match meant {
            Some(meant) => {
                let error = error.to_string();
                let error = error.trim_end_matches('.');
                anyhow!("{error}; did you mean `{meant}`?")
            }
            None => error,
        }
    }
}

/// Runs a command, adding a suggested name to its error.
pub async fn explained<T>(
    admin: &Admin,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    match watched(work).await {
        Err(error) => Err(NameCache::of(admin).explain(error).await),
        done => done,
    }
}

/// Prints the failures of a partly successful command.
pub async fn report(admin: &Admin, failures: &[AdminError], format: Format) -> ExitCode {
    let known = NameCache::of(admin);
    for failure in failures {
        let error = known.explain(anyhow::Error::new(failure.clone())).await;
        output::print_error(format, &error);
    }
    ExitCode::from(u8::from(!failures.is_empty()))
}
