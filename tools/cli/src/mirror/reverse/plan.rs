//! Finds the topics to reverse, and up to where each partition agrees with the source.

use std::collections::{HashMap, HashSet};

use anyhow::{anyhow, bail, ensure};
use corelog_cli_core::mirror::now;
use corelog_cli_core::mirror::offsets::{Offsets, SourceTopics, own_offsets};
use corelog_cli_core::mirror::records::{self, Compared};
use corelog_cli_core::mirror::settings::first_epoch;
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::source::metadata::SourceTopic;
use corelog_cli_core::mirror::source::topics::OffsetSpec;
use corelog_cli_core::mirror::state::{Promotion, State};
use corelog_client::{
    Admin, ConsumerBatch, ErrorCode, IsolationLevel, MirrorAppend, MirrorReversal, Offset,
    OffsetQuery, PartitionIndex, TopicDescription, TopicId, TopicPartition,
};

use super::Reversed;
use crate::mirror::comparison::{deleted_early, source_settings};
use crate::mirror::waiting::refused;

const NOT_PROMOTED: &str = "the source has stored no promotion of it: its topic is missing, is still a mirror, \
    was created again, or was promoted by an earlier version. If the source has taken over all the same, \
    export the topic here, and only then delete it";
const OTHER_RECORDS: &str =
    "the clusters have different records at the same offsets, so all of these are saved";
const DELETED_HERE: &str = "this cluster has deleted old records that the source keeps";
const COMPACTED_HERE: &str =
    "compaction may have removed older records in favour of the saved ones";
const COMPACTED_THERE: &str =
    "the promotion is older than delete.retention.ms, so the source may have dropped tombstones";

pub(super) struct Planner<'a> {
    pub(super) source: &'a Source,
    pub(super) topics: &'a SourceTopics,
    pub(super) admin: &'a Admin,
    /// The source's state topic.
    pub(super) standby: &'a State,
    pub(super) cluster_id: &'a str,
}

/// One topic of this cluster.
pub(super) struct Plan<'a> {
    pub(super) name: String,
    pub(super) id: TopicId,
    pub(super) promotion: &'a Promotion,
    pub(super) partitions: Vec<PartitionPlan>,
    source: &'a SourceTopic,
    is_read_only: bool,
}

pub(super) struct PartitionPlan {
    pub(super) partition: TopicPartition,
    pub(super) start: Offset,
    /// Both clusters have the same batches below this offset.
    pub(super) agreed: Offset,
    pub(super) end: Offset,
    /// Why the partition keeps none of them.
    copied_anew: Option<&'static str>,
}

impl<'a> Planner<'a> {
    /// Takes all topics that the source has promoted if `names` is empty.
    pub(super) async fn choose(
        &self,
        names: &[String],
        reversed: &mut Reversed,
    ) -> anyhow::Result<Vec<Plan<'a>>> {
        let (own, mirrors) = (self.admin.list_topics().await?, self.admin.mirrors().await?);
        if let Some(name) = names
            .iter()
            .find(|name| own.iter().all(|it| it.name != **name))
        {
            bail!("this cluster has no topic {name}; `corelog mirror run` copies it");
        }
        let read_only = mirrors.iter().filter(|it| it.promoted_epoch.is_none());
        let read_only = HashMap::<_, _>::from_iter(read_only.map(|it| (it.id, it.source_topic_id)));
        let mut plans = Vec::new();
        for topic in own
            .into_iter()
            .filter(|it| names.is_empty() || names.contains(&it.name))
        {
            let source = self.topics.0.get(topic.name.as_str());
            let source_id = source.and_then(|it| it.id).unwrap_or_default();
            let promotion = self
                .standby
                .mirrors
                .get(&source_id)
                .and_then(|it| it.promotion.as_ref());
            match source.zip(promotion.filter(|it| it.source_cluster_id == self.cluster_id)) {
                _ if source.is_some() && read_only.get(&topic.id) == Some(&source_id) => {
                    reversed.already_reversed.push(topic.name)
                }
                None if names.is_empty() => reversed.left_writable.extend(
                    (!topic.name.starts_with("__") && !read_only.contains_key(&topic.id))
                        .then_some(topic.name),
                ),
                None => bail!("{}: {NOT_PROMOTED}", topic.name),
                Some((_, promotion)) if !promotion.is_complete => {
                    bail!(
                        "{}: its promotion is incomplete; run `corelog mirror failover` at the source again",
                        topic.name
                    )
                }
                Some((source, promotion)) => plans.push(Plan {
                    is_read_only: read_only.contains_key(&topic.id),
                    name: topic.name,
                    id: topic.id,
                    promotion,
                    partitions: Vec::new(),
                    source,
                }),
            }
        }
        if plans.is_empty() && reversed.already_reversed.is_empty() {
            bail!("the source has stored no promotion of a mirror of this cluster's topics");
        }
        Ok(plans)
    }

    /// `are_read_only`: the ends are final, and include what is not yet replicated.
    pub(super) async fn find_ends(
        &self,
        plans: &mut [Plan<'_>],
        are_read_only: bool,
    ) -> anyhow::Result<()> {
        let names = Vec::from_iter(plans.iter().map(|it| it.name.as_str()));
        let settings = source_settings(self.source, &names).await?;
        let described = self.admin.describe_topics(&names).await?;
        let mut compacts_here = Vec::new();
        for (plan, topic) in plans.iter_mut().zip(described) {
            let topic = topic?;
            plan.check(&topic, are_read_only)?;
            let partitions = topic.partitions.iter().map(|it| PartitionPlan {
                partition: TopicPartition::new(&*plan.name, it.index),
                start: it.log_start_offset,
                agreed: Offset::ZERO,
                end: it.high_watermark,
                copied_anew: None,
            });
            plan.partitions = partitions.collect();
            let mut policies = topic
                .configs
                .iter()
                .filter(|it| it.name == "cleanup.policy");
            compacts_here.push(
                policies
                    .next()
                    .is_none_or(|it| it.value.contains("compact")),
            );
        }
        if are_read_only {
            let ends = self.final_ends(&Vec::from_iter(plans.iter())).await;
            for it in plans.iter_mut().flat_map(|it| &mut it.partitions) {
                it.end = ends[&it.partition]
                    .clone()
                    .map_err(|error| anyhow!("{}: {error}", it.partition))?;
            }
        }
        for it in plans.iter_mut() {
            let is_origin = it.promotion.source_topic_id == it.id;
            let ends = it.promotion.ends.iter().filter(|_| is_origin);
            for (partition, end) in it.partitions.iter_mut().zip(ends) {
                partition.agreed = partition.end.min(*end);
            }
        }
        let is_compacted = |topic: &str| settings[topic].config.cleanup_policy.compact;
        let partitions = plans
            .iter()
            .zip(&compacts_here)
            .flat_map(|(plan, compacts)| {
                plan.partitions.iter().map(move |it| {
                    Compared::new(
                        it.partition.clone(),
                        it.start..it.agreed,
                        *compacts || is_compacted(&plan.name),
                    )
                })
            });
        let mut differ = self
            .differ(partitions.map(Compared::last_few).collect())
            .await?
            .into_iter();
        let starts = plans
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| (it.partition.clone(), it.start.min(it.agreed)));
        let topics = SourceTopics::new(
            self.source
                .metadata(Some(&Vec::from_iter(settings.keys().map(String::as_str))))
                .await?,
        );
        let deleted =
            deleted_early(self.source, &topics, &settings, &Vec::from_iter(starts)).await?;
        let deleted = HashSet::<_>::from_iter(deleted.into_iter().map(|it| it.0));
        for (plan, compacts_here) in plans.iter_mut().zip(compacts_here) {
            let retention = settings[&plan.name].delete_retention();
            let is_late = retention.is_some_and(|it| now() - plan.promotion.at > it);
            let is_origin = plan.promotion.source_topic_id == plan.id;
            for (it, differs) in plan.partitions.iter_mut().zip(&mut differ) {
                if differs || !is_origin || self.was_rewritten(plan.source, it).await? {
                    (it.agreed, it.copied_anew) = (Offset::ZERO, Some(OTHER_RECORDS));
                } else if deleted.contains(&it.partition) {
                    it.copied_anew = Some(DELETED_HERE);
                } else if it.agreed > Offset::ZERO {
                    let has_lost = compacts_here && it.end > it.agreed;
                    it.copied_anew = has_lost
                        .then_some(COMPACTED_HERE)
                        .or(is_late.then_some(COMPACTED_THERE));
                }
            }
        }
        Ok(())
    }

    /// Whether this cluster lost records that were copied, and has others at their offsets. The leader
    /// epochs show that even if the source no longer has the copies.
    async fn was_rewritten(
        &self,
        source: &SourceTopic,
        it: &PartitionPlan,
    ) -> anyhow::Result<bool> {
        let copied = self.standby.last_copied_epoch(
            source.id.unwrap_or_default(),
            it.partition.partition,
            Offset::MAX,
        );
        let mut next = Compared::new(it.partition.clone(), it.start..it.agreed, true)
            .last_few()
            .offsets
            .start;
        while copied.is_some() && next < it.agreed {
            let fetched = self
                .admin
                .fetch_batches(&it.partition, next, 1, IsolationLevel::ReadUncommitted)
                .await?;
            let mut batches = fetched.batches.iter().map(ConsumerBatch::view);
            if batches.any(|batch| {
                batch.base_offset() < it.agreed && batch.partition_leader_epoch() > copied
            }) {
                return Ok(true);
            }
            ensure!(
                fetched.next_offset > next,
                "{} sends no records from offset {next}",
                it.partition
            );
            next = fetched.next_offset;
        }
        Ok(false)
    }

    /// Checks that no leader has other records than the source beyond what it keeps.
    pub(super) async fn check_truncated(&self, plans: &[&Plan<'_>]) -> anyhow::Result<()> {
        let ends = self.final_ends(plans).await;
        let mut grown = Vec::new();
        for it in plans.iter().flat_map(|it| &it.partitions) {
            let end = ends[&it.partition]
                .clone()
                .map_err(|error| anyhow!("{}: {error}", it.partition))?;
            if end > it.kept() {
                grown.push((it.partition.clone(), end));
            }
        }
        // A running copier has continued at once.
        let partitions = Vec::from_iter(grown.iter().map(|it| it.0.clone()));
        let starts = own_offsets(self.admin, &partitions, OffsetQuery::Earliest).await;
        let compared = grown.into_iter().map(|(partition, end)| {
            let offsets = starts[&partition].clone().unwrap_or_default()..end;
            Compared::new(partition, offsets, true).last_few()
        });
        match self
            .differ(compared.collect())
            .await?
            .iter()
            .position(|it| *it)
        {
            Some(place) => bail!("{} is not truncated yet", partitions[place]),
            None => Ok(()),
        }
    }

    /// Whether the records differ, of those that the source has not deleted.
    async fn differ(&self, mut compared: Vec<Compared>) -> anyhow::Result<Vec<bool>> {
        let partitions = Vec::from_iter(compared.iter().map(|it| it.partition.clone()));
        let topics = SourceTopics::new(self.source.metadata(None).await?);
        let starts = topics
            .offsets(self.source, &partitions, OffsetSpec::Earliest)
            .await;
        for it in &mut compared {
            let start = starts[&it.partition]
                .clone()
                .map_err(|error| anyhow!("{}: {error}", it.partition))?;
            it.offsets.start = it.offsets.start.max(start);
        }
        let found = records::compare(self.source, &topics, self.admin, &compared).await;
        found.into_iter().map(|it| Ok(it?.is_some())).collect()
    }

    /// An empty append follows all produces that the leader has accepted, and waits for their commit.
    async fn final_ends(&self, plans: &[&Plan<'_>]) -> Offsets {
        let probes = plans.iter().flat_map(|plan| {
            plan.partitions
                .iter()
                .map(|it| MirrorAppend::new(it.partition.clone(), plan.id, Offset::ZERO))
        });
        let probes = Vec::from_iter(probes);
        let results = self.admin.mirror_append(&probes).await;
        let ends = probes
            .into_iter()
            .zip(results)
            .map(|(probe, it)| match it.error {
                ErrorCode::None | ErrorCode::OffsetOutOfRange => {
                    (probe.partition, Ok(it.end_offset))
                }
                code => (
                    probe.partition,
                    Err(it.error_message.unwrap_or_else(|| code.to_string())),
                ),
            });
        ends.collect()
    }
}

impl Plan<'_> {
    fn check(&self, topic: &TopicDescription, is_read_only: bool) -> anyhow::Result<()> {
        let name = &self.name;
        if topic.id != self.id {
            return Err(refused(name, "it was deleted and created again meanwhile"));
        }
        if topic.partitions.len() > self.source.partitions.len() {
            return Err(refused(
                name,
                "it has fewer partitions at the source; add them there",
            ));
        }
        for it in &topic.partitions {
            if it.leader_epoch >= self.promotion.first_epoch {
                let what = "it has taken over from the source since that was promoted: exchange --brokers and --source";
                return Err(refused(name, what));
            }
            if it.leader.is_none() {
                bail!("{name}-{} has no leader", it.index);
            }
            // A read-only topic takes no markers.
            if it.last_stable_offset < it.high_watermark && !is_read_only && !self.is_read_only {
                bail!(
                    "a transaction is open at offset {} of {name}-{}; stop its producer, and let it time out",
                    it.last_stable_offset,
                    it.index
                );
            }
        }
        Ok(())
    }

    pub(super) fn copied_anew(&self) -> Option<&'static str> {
        self.partitions.iter().find_map(|it| it.copied_anew)
    }

    pub(super) fn lost_offsets(&self) -> u64 {
        let lost = self
            .partitions
            .iter()
            .map(|it| it.end.distance_from(it.agreed.max(it.start)).max(0));
        lost.map(i64::unsigned_abs).sum()
    }

    pub(super) fn kept(&self, index: PartitionIndex) -> Offset {
        self.partitions
            .get(index.get() as usize)
            .map(PartitionPlan::kept)
            .unwrap_or_default()
    }

    pub(super) fn last_step(&self, source_cluster_id: &str) -> MirrorReversal {
        let mut step = MirrorReversal::default();
        (step.id, step.first_epoch) = (self.id, first_epoch(self.source));
        (step.source_cluster_id, step.source_topic_id) = (
            source_cluster_id.to_owned(),
            self.source.id.unwrap_or_default(),
        );
        step.end_offsets = self.partitions.iter().map(PartitionPlan::kept).collect();
        step
    }
}

impl PartitionPlan {
    fn kept(&self) -> Offset {
        self.copied_anew.map_or(self.agreed, |_| Offset::ZERO)
    }
}
