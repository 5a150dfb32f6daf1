//! The check before copying: says what will not fit in the target, or has no equal there.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::time::Duration;

use anyhow::{Context, bail};
use corelog_cli_core::mirror::acls::{Acls, not_copied};
use corelog_cli_core::mirror::problem::{Problem, Stop, not_created};
use corelog_cli_core::mirror::settings::{TOPICS_PER_REQUEST, TopicSettings};
use corelog_cli_core::mirror::some_of;
use corelog_cli_core::mirror::source::fetch::{FetchPosition, FetchSession, FetchedPartition};
use corelog_cli_core::mirror::source::metadata::{SourceMetadata, SourceTopic};
use corelog_cli_core::mirror::source::{Source, SourceError};
use corelog_cli_core::mirror::state::State;
use corelog_client::{
    Admin, ConfigResource, ErrorCode, Mirror, NewMirror, Offset, PartitionIndex, TopicPartition,
};
use corelog_config::REMOTE_STORAGE;
use corelog_protocol::kafka::KafkaApi;
use indicatif::HumanBytes;
use serde::Serialize;

use super::arguments::{RunArguments, Security};
use super::comparison::{Comparison, Differences};
use crate::output::{self, TextWriter};

const REQUEST_LIMIT: &str = "socket.request.max.bytes";
const REPLICATION_FACTOR: &str = "default.replication.factor";
const NO_TOPIC_ID: &str = "the source has no topic ids, so only its records show that a topic was created \
    again; run `corelog mirror verify --records` before you promote";

#[derive(Default, Serialize)]
pub(super) struct Preflight {
    source_cluster_id: String,
    topics: usize,
    partitions: usize,
    /// Of all replicas of the mirrors that are not tiered, less what they hold already.
    needed_bytes: Option<u64>,
    free_bytes: Option<u64>,
    pub(super) problems: Vec<String>,
    notes: Vec<String>,
}

/// The topics to which each remark applies.
type Remarks<'a> = BTreeMap<String, Vec<&'a str>>;

struct Check<'a> {
    source: &'a Source,
    admin: &'a Admin,
    arguments: &'a RunArguments,
    result: Preflight,
}

impl Preflight {
    /// Changes neither cluster, and gives `source` the target's limit for a batch. Fails if the
    /// source is evidently the wrong cluster.
    pub(super) async fn run(
        source: &Source,
        admin: &Admin,
        arguments: &RunArguments,
        metadata: &SourceMetadata,
    ) -> anyhow::Result<Self> {
        // Two clusters may have been given the same id, but their topics' ids differ.
        if admin.describe_cluster().await?.cluster_id == metadata.cluster_id
            && let Some(own) = admin.list_topics().await?.first()
            && metadata.topics.iter().any(|it| it.id == Some(own.id))
        {
            bail!(
                "a cluster cannot mirror itself: --source names the cluster to copy, and --brokers the one that gets the copy"
            );
        }
        let mirrors = admin.mirrors().await?;
        check_source(&mirrors, &metadata.cluster_id, arguments)?;

        let promoted = mirrors.iter().filter(|it| {
            it.promoted_epoch.is_some() && it.source_cluster_id == metadata.cluster_id
        });
        let promoted: HashSet<&str> = promoted.map(|it| it.name.as_str()).collect();
        let topics = metadata
            .topics
            .iter()
            .filter(|it| !it.is_internal && it.error.is_none());
        let topics = Vec::from_iter(
            topics.filter(|it| arguments.selects(&it.name) && !promoted.contains(&*it.name)),
        );
        let result = Self {
            source_cluster_id: metadata.cluster_id.clone(),
            topics: topics.len(),
            partitions: topics.iter().map(|it| it.partitions.len()).sum(),
            ..Self::default()
        };
        let mut check = Check {
            source,
            admin,
            arguments,
            result,
        };
        if topics.is_empty() && promoted.is_empty() {
            let problem = "the source has no topic to copy; check --topic, and the rights of the source's user";
            check.result.problems.push(problem.to_owned());
        }
        check.acls().await;
        if let Err(error) = check.topics(&topics).await {
            check
                .result
                .problems
                .push(format!("the check is incomplete: {error:#}"));
        }
        // A running copier reports these by itself.
        if arguments.dry_run {
            check.records(&topics).await;
            check.groups_and_users().await;
        }
        Ok(check.result)
    }

    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let (cluster, topics, partitions) = (&self.source_cluster_id, self.topics, self.partitions);
        writeln!(
            out,
            "source: cluster {cluster}; topics: {topics}; partitions: {partitions}"
        )?;
        if let (Some(needed), Some(free)) = (self.needed_bytes, self.free_bytes) {
            writeln!(
                out,
                "disk space: {} needed, {} free",
                HumanBytes(needed),
                HumanBytes(free)
            )?;
        }
        self.notes
            .iter()
            .try_for_each(|it| writeln!(out, "note: {it}"))?;
        self.problems
            .iter()
            .try_for_each(|it| writeln!(out, "problem: {it}"))
    }
}

/// A mistyped address must not bring a stranger's topics and ACLs.
fn check_source(
    mirrors: &[Mirror],
    cluster_id: &str,
    arguments: &RunArguments,
) -> anyhow::Result<()> {
    if mirrors.iter().all(|it| it.source_cluster_id != cluster_id)
        && let Some(other) = mirrors
            .iter()
            .find(|it| it.promoted_epoch.is_none() && arguments.selects(&it.name))
    {
        let problem = Problem::other_cluster(&other.source_cluster_id, cluster_id);
        bail!(
            "mirror {}: {problem}, or choose the topics of a second source with --topic",
            other.name
        );
    }
    Ok(())
}

impl Check<'_> {
    async fn acls(&mut self) {
        let security = self.arguments.security;
        let listed = Acls::list(self.source, self.admin, security).await;
        if matches!(&listed, Ok(Some(it)) if it.allows_without_acl) {
            let note = "allow.everyone.if.no.acl.found opens every topic without an ACL here; \
                check that the source has that setting too";
            self.result.notes.push(note.to_owned());
        }
        match listed.map(|it| it?.weakness) {
            Ok(None) => {}
            Ok(Some(weakness)) if security == Security::Partial => {
                self.result.notes.push(weakness.what)
            }
            Ok(Some(weakness)) => self.result.problems.push(weakness.to_string()),
            Err(error) => self.result.problems.push(not_copied(&error).to_string()),
        }
    }

    async fn topics(&mut self, topics: &[&SourceTopic]) -> anyhow::Result<()> {
        let (request_limit, replicas) = self.target_limits().await?;
        self.source.limit_batches(request_limit as usize);
        let (mut notes, mut problems) = (Remarks::new(), Remarks::new());
        let mut on_disk = HashMap::new();
        for some in topics.chunks(TOPICS_PER_REQUEST) {
            let names = Vec::from_iter(some.iter().map(|it| &*it.name));
            let mut planned = Vec::new();
            for (topic, described) in some.iter().zip(self.source.topic_settings(&names).await?) {
                let mut settings = match described {
                    Ok(described) => TopicSettings::new(&described),
                    Err(error) => {
                        problems
                            .entry(error.to_string())
                            .or_default()
                            .push(&topic.name);
                        continue;
                    }
                };
                let batch = settings.config.max_message_bytes.get();
                if batch > request_limit {
                    settings.notes.push(format!(
                        "max.message.bytes is {batch}, but a batch above {request_limit} bytes would stop the mirror; \
                         raise {REQUEST_LIMIT} of this cluster's brokers"
                    ));
                }
                if topic.id.is_none() {
                    settings.notes.push(NO_TOPIC_ID.to_owned());
                }
                let mirror =
                    settings.new_mirror(&self.result.source_cluster_id, topic, self.arguments);
                planned.push((&*topic.name, mirror));
                for note in settings.notes {
                    notes.entry(note).or_default().push(&topic.name);
                }
            }
            let (names, planned): (Vec<&str>, Vec<NewMirror>) = planned.into_iter().unzip();
            let validated = self.admin.create_mirrors(&planned, true).await?;
            for ((name, mirror), validated) in names.into_iter().zip(&planned).zip(validated) {
                let mut configs = mirror.topic.configs.iter();
                if let Err(error) = validated {
                    problems
                        .entry(not_created(&error).to_string())
                        .or_default()
                        .push(name);
                } else if !configs.any(|it| it.0 == REMOTE_STORAGE && it.1 == "true") {
                    on_disk.insert(name, replicas);
                }
            }
        }
        let line =
            |(remark, topics): (String, Vec<&str>)| format!("{}: {remark}", some_of(&topics));
        self.result.notes.extend(notes.into_iter().map(line));
        self.result.problems.extend(problems.into_iter().map(line));
        self.disk_space(on_disk)
            .await
            .context("the disk space is unknown")
    }

    /// Fetches from each topic, to see whether the source's user may read it.
    async fn records(&mut self, topics: &[&SourceTopic]) {
        let (mut sessions, mut forbidden) = (HashMap::new(), Vec::new());
        for topic in topics {
            if let Some(leader) = topic.partitions.first().and_then(|it| it.leader) {
                let position = FetchPosition {
                    topic_id: topic.id,
                    offset: Offset::ZERO,
                    current_leader_epoch: None,
                    last_fetched_epoch: None,
                    max_bytes: 1,
                };
                let session = sessions
                    .entry(leader)
                    .or_insert_with(|| FetchSession::new(leader));
                session.set(
                    &TopicPartition::new(&*topic.name, PartitionIndex::ZERO),
                    position,
                );
            }
        }
        let code = ErrorCode::TopicAuthorizationFailed;
        for session in sessions.values_mut() {
            match self.first_batches(session).await {
                Ok(fetched) => forbidden.extend(
                    fetched
                        .into_iter()
                        .filter(|it| it.error == Some(code))
                        .map(|it| it.partition.topic),
                ),
                Err(error) => self
                    .result
                    .problems
                    .push(format!("cannot fetch from the source: {error}")),
            }
        }
        if !forbidden.is_empty() {
            let error = SourceError::Refused {
                api: KafkaApi::Fetch,
                code,
            };
            self.result
                .problems
                .push(format!("{}: {error}", some_of(&forbidden)));
        }
    }

    /// Reports and leaves out each partition whose first batch is too large.
    async fn first_batches(
        &mut self,
        session: &mut FetchSession,
    ) -> Result<Vec<FetchedPartition>, SourceError> {
        loop {
            let fetched = session.fetch(self.source, 1, 1, Duration::ZERO).await?;
            let [
                FetchedPartition {
                    partition,
                    refused_bytes: Some(bytes),
                    ..
                },
            ] = &fetched.partitions[..]
            else {
                return Ok(fetched.partitions);
            };
            let problem = Stop::too_large(Offset::ZERO, *bytes).problem(partition.partition);
            self.result
                .problems
                .push(format!("{}: {problem}", partition.topic));
            session.forget(partition);
        }
    }

    async fn groups_and_users(&mut self) {
        let comparison = Comparison {
            source: self.source,
            admin: self.admin,
            mirrors: &[],
            state: &State::default(),
            excluded_groups: &self.arguments.source.excluded_groups,
        };
        let mut found = Differences::default();
        if let Err(error) = comparison.rights_to_groups(&mut found).await {
            self.result.problems.push(output::chain(&error));
        }
        // The check of the ACLs has reported a missing right.
        drop(comparison.users(&mut found).await);
        for it in found.0 {
            let lines = if it.is_problem {
                &mut self.result.problems
            } else {
                &mut self.result.notes
            };
            lines.push(format!("{}: {}", it.what, some_of(&it.items)));
        }
    }

    /// The largest request, and the number of a new mirror's replicas.
    async fn target_limits(&self) -> anyhow::Result<(u64, u64)> {
        let brokers = self.admin.describe_cluster().await?.brokers;
        let resources = brokers.iter().map(|it| ConfigResource {
            keys: Some(vec![
                REQUEST_LIMIT.to_owned(),
                REPLICATION_FACTOR.to_owned(),
            ]),
            ..ConfigResource::broker(it.id)
        });
        let mut settings = Vec::new();
        for described in self
            .admin
            .describe_configs(&Vec::from_iter(resources))
            .await?
        {
            settings.extend(described?);
        }
        let lowest = |name| {
            let values = settings.iter().filter(|it| it.name == name);
            let lowest = values.filter_map(|it| it.value.parse::<u64>().ok()).min();
            lowest.with_context(|| format!("no broker describes {name}"))
        };
        let replicas = match self.arguments.replication_factor {
            Some(given) => given.unsigned_abs().into(),
            None => lowest(REPLICATION_FACTOR)?.min(brokers.len() as u64),
        };
        Ok((lowest(REQUEST_LIMIT)?, replicas))
    }

    /// `replicas` has the number of replicas of each topic, if it were created now.
    async fn disk_space(&mut self, mut replicas: HashMap<&str, u64>) -> anyhow::Result<()> {
        let target = self.admin.describe_replica_logs(None).await?;
        let mut held = 0;
        for topic in &target.topics {
            if let Some(count) = replicas.get_mut(topic.name.as_str()) {
                for partition in &topic.partitions {
                    *count = partition.replicas.len() as u64;
                    held += partition.logs.iter().map(|it| it.size_bytes).sum::<u64>();
                }
            }
        }
        let sizes = self.source.log_sizes().await?.into_iter();
        let sizes =
            sizes.filter_map(|(it, bytes)| Some(bytes.saturating_mul(*replicas.get(&*it.topic)?)));
        let needed = sizes.fold(0, u64::saturating_add).saturating_sub(held);
        let free = target.disks.values().map(|it| it.free_bytes).sum();
        (self.result.needed_bytes, self.result.free_bytes) = (Some(needed), Some(free));
        if needed > free {
            self.result.problems.push(format!(
                "the disks lack {}, so copying will fill them; add disk space, choose fewer topics with \
                 --topic, or tier the mirrors with --config {REMOTE_STORAGE}=true",
                HumanBytes(needed - free)
            ));
        }
        Ok(())
    }
}
