//! Restores one topic, or compares the source with what an earlier run has restored.

use std::collections::BTreeMap;

use anyhow::{anyhow, bail, ensure};
use corelog_backup::{ClusterStore, LogCopy, Transfer};
use corelog_cli_core::remote::patiently;
use corelog_client::{
    AdminError, ClientConfig, ErrorCode, Offset, OffsetQuery, PartitionIndex, RequestError,
    Timestamp, TopicId, TopicListing, TopicPartition,
};
use corelog_remote::{
    GroupsFile, RestoreReceipt, RestoredOffsets, TopicPlan, Warning, is_backup_topic,
};
use indicatif::{ProgressBar, ProgressStyle};

use super::groups::{self, Commits};
use super::list::time;
use super::plan::Planned;
use super::report::{Outcome, size_of_plan};
use super::store::Running;

pub(super) const NAME_IS_TAKEN: &str =
    "the cluster has another topic of that name: restore this one beside it with --topic and --as";

pub(super) struct Restore<'a> {
    pub(super) source: &'a ClusterStore,
    pub(super) target: ClusterStore,
    /// False for a folder that is yet to be created.
    pub(super) has_target: bool,
    pub(super) transfer: Transfer,
    pub(super) cluster: &'a Running,
    pub(super) producer_config: ClientConfig,
    pub(super) existing: BTreeMap<String, TopicListing>,
    pub(super) files: &'a [GroupsFile],
    /// The old cluster's `remote.backup.topics`.
    pub(super) backup_topics: Option<&'a str>,
    /// Whether the operator has chosen a side of gaps.
    pub(super) accepts_gaps: bool,
    pub(super) is_dry_run: bool,
}

pub(super) struct Restored<'a> {
    pub(super) outcome: Outcome,
    pub(super) offsets: RestoredOffsets<'a>,
    /// `None` for a topic that is created empty, and for a new one in a dry run.
    pub(super) receipt: Option<RestoreReceipt>,
    /// What the source has gained since an earlier run.
    pub(super) lacks: Option<String>,
    /// Beside those of the plan.
    pub(super) warnings: Vec<String>,
}

impl<'a> Restored<'a> {
    pub(super) fn new(outcome: Outcome, offsets: RestoredOffsets<'a>) -> Self {
        Self {
            outcome,
            offsets,
            receipt: None,
            lacks: None,
            warnings: Vec::new(),
        }
    }
}

impl<'a> Restore<'a> {
    pub(super) async fn topic(&self, planned: &'a Planned<'_>) -> anyhow::Result<Restored<'a>> {
        let plan = &planned.plan;
        if !self.existing.contains_key(&plan.name) {
            groups::check_stopped(
                &self.cluster.admin,
                self.files,
                &RestoredOffsets::as_planned(plan),
            )
            .await?;
        }
        let warnings = self.check_backup(planned)?;
        let mut restored = match planned.backup {
            Some(backup) => self.compacted(plan, backup).await?,
            None => self.tiered_or_empty(plan).await?,
        };
        restored.warnings.extend(warnings);
        Ok(restored)
    }

    /// Returns the warnings for a compacted topic whose backup is incomplete or outdated.
    fn check_backup(
        &self,
        Planned {
            plan,
            old_name,
            backup,
        }: &Planned<'_>,
    ) -> anyhow::Result<Vec<String>> {
        let is_compacted = plan
            .settings
            .get("cleanup.policy")
            .is_some_and(|it| it.contains("compact"));
        let is_chosen = self
            .backup_topics
            .map(|it| is_compacted && is_backup_topic(it, old_name));
        let mut warnings = Vec::new();
        let count = backup.map_or(0, |it| it.partitions.len());
        if (backup.is_some() || is_chosen == Some(true)) && count < plan.partition_count as usize {
            let warning = format!(
                "only {count} of its {} partitions were backed up",
                plan.partition_count
            );
            ensure!(
                self.accepts_gaps,
                "{warning}; with --before-gaps the partitions without a backup are created empty"
            );
            warnings.push(warning);
        }
        if let Some(backup) = backup.filter(|_| is_chosen == Some(false)) {
            let written = backup.partitions.values().map(|it| it.written_at_ms).max();
            warnings.push(format!(
                "it was no longer backed up, and lacks the records since {}",
                time(written)
            ));
        }
        Ok(warnings)
    }

    async fn tiered_or_empty(&self, plan: &'a TopicPlan) -> anyhow::Result<Restored<'a>> {
        let (admin, planned) = (&self.cluster.admin, RestoredOffsets::as_planned(plan));
        let exists = self.existing.contains_key(&plan.name);
        let Some(copy) = LogCopy::new(plan, self.source, &self.transfer, &self.cluster.logs)?
        else {
            if !exists && !self.is_dry_run {
                let created = admin.create_topics(&[LogCopy::new_topic(plan)]).await?;
                created
                    .into_iter()
                    .try_for_each(|it| it.map(drop))
                    .map_err(refused)?;
            }
            return Ok(Restored::new(
                if exists {
                    Outcome::Exists
                } else {
                    Outcome::CreatedEmpty
                },
                planned,
            ));
        };
        ensure!(!exists || copy.restored_id().is_some(), NAME_IS_TAKEN);
        // A restored topic cannot be extended afterwards.
        let left_out = plan
            .warnings
            .iter()
            .find(|it| matches!(it, Warning::LeftOut(..)));
        if let Some(warning) = left_out.filter(|_| !self.accepts_gaps) {
            bail!(
                "{warning}; put the missing objects back, or restore only the records before or \
                 after the gaps, with --before-gaps or --after-gaps"
            );
        }
        if let Some(id) = copy.restored_id() {
            let mut shared = match self.is_dry_run {
                true => patiently(async || copy.restored_offsets().await).await?,
                false => patiently(async || copy.finish(id).await).await?,
            };
            // This cluster's retention may have moved the starts since.
            for (index, range) in &mut shared.ranges {
                range.start = planned
                    .ranges
                    .get(index)
                    .map_or(range.start, |it| it.start.min(range.start));
            }
            // An older release, or a run that was interrupted just there, has left no receipt.
            let receipt = self
                .receipt(id)
                .await?
                .unwrap_or_else(|| self.new_receipt(id, &shared));
            let mut restored = Restored::new(Outcome::RestoredBefore, planned);
            restored.receipt = Some(receipt);
            self.compare_with_receipt(&mut restored);
            return Ok(restored);
        }
        admin
            .restore_topic(&copy.validation())
            .await
            .map_err(refused)?;
        if self.is_dry_run {
            return Ok(Restored::new(Outcome::Restored, planned));
        }
        let source_id = plan.source_log.as_ref().map(|it| it.id().0);
        if let Some(log) = self
            .cluster
            .logs
            .dropped
            .iter()
            .find(|it| Some(it.log_id) == source_id)
        {
            eprintln!(
                "{}: its objects are deleted `remote.log.delete.delay.ms` after {}. If the copy may take \
                 longer, raise that setting of the cluster now",
                plan.name,
                time(Some(log.dropped_at_ms))
            );
        }
        let style = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {eta}");
        let bar =
            ProgressBar::new(size_of_plan(plan)).with_style(style.expect("the template is valid"));
        bar.set_message(plan.name.clone());
        let request = patiently(async || {
            bar.set_position(0);
            copy.run(|bytes| bar.inc(bytes)).await
        })
        .await;
        bar.finish_and_clear();
        let id = admin.restore_topic(&request?).await.map_err(refused)?;
        let offsets = patiently(async || copy.finish(id).await).await?;
        let receipt = self.new_receipt(id, &offsets);
        patiently(async || self.target.write_receipt(&receipt).await).await?;
        let mut restored = Restored::new(Outcome::Restored, offsets);
        for (index, range) in &receipt.ranges {
            if range.start > planned.ranges[index].start {
                restored.warnings.push(format!(
                    "partition {index}: the records before offset {} have expired or were deleted during the copy",
                    range.start
                ));
            }
        }
        restored.receipt = Some(receipt);
        Ok(restored)
    }

    pub(super) async fn receipt(&self, topic: TopicId) -> anyhow::Result<Option<RestoreReceipt>> {
        match self.has_target {
            true => patiently(async || self.target.receipt(topic).await).await,
            false => Ok(None),
        }
    }

    fn new_receipt(&self, topic: TopicId, offsets: &RestoredOffsets<'_>) -> RestoreReceipt {
        let source = offsets
            .plan
            .source_log
            .as_ref()
            .map_or("", |it| it.as_str());
        let mut receipt = RestoreReceipt::new(&self.cluster.logs.cluster_id, topic, source);
        receipt.ranges.clone_from(&offsets.ranges);
        receipt
    }

    /// Replaces the source's offsets in `restored` by those of its receipt, and notes what these lack.
    pub(super) fn compare_with_receipt(&self, restored: &mut Restored<'_>) {
        let (Some(receipt), plan) = (&restored.receipt, restored.offsets.plan) else {
            return;
        };
        let records = receipt.lacks(&restored.offsets.ranges).map(|(index, it)| {
            format!(
                "records (such as offsets {} to {} of partition {index})",
                it.start,
                it.end.get() - 1
            )
        });
        let topic = self.existing.get(&plan.name);
        let has_fewer = topic.is_some_and(|it| it.partitions < plan.partition_count as usize);
        restored.lacks = records.or(has_fewer.then(|| "partitions".to_owned()));
        restored.outcome = Outcome::RestoredBefore;
        restored.offsets.ranges.clone_from(&receipt.ranges);
    }

    /// Commits the groups' offsets, and adds them to the receipt.
    pub(super) async fn commit_offsets(
        &self,
        restored: &mut Restored<'_>,
        commits: &mut Commits,
    ) -> anyhow::Result<()> {
        if restored.outcome == Outcome::Exists && !self.is_as_created(restored.offsets.plan).await?
        {
            return Ok(());
        }
        let committed = commits
            .add(&self.cluster.admin, self.files, restored, self.is_dry_run)
            .await;
        if let Some(receipt) = restored
            .receipt
            .as_mut()
            .filter(|_| !self.is_dry_run && !committed.is_empty())
        {
            for (group, offsets) in committed {
                receipt.groups.entry(group).or_default().extend(offsets);
            }
            patiently(async || self.target.write_receipt(receipt).await).await?;
        }
        Ok(())
    }

    /// Whether an existing topic is as an earlier run has created it. In another one, the old
    /// groups' offsets mean nothing.
    async fn is_as_created(&self, plan: &TopicPlan) -> anyhow::Result<bool> {
        let admin = &self.cluster.admin;
        for topic in admin.describe_topics(&[&plan.name]).await? {
            if topic?.partitions.len() != plan.partition_count as usize {
                return Ok(false);
            }
        }
        let partition = |index| TopicPartition::new(&*plan.name, PartitionIndex::new(index));
        let queries = (0..plan.partition_count).map(|it| (partition(it), OffsetQuery::Latest));
        let ends = admin.list_offsets(&Vec::from_iter(queries)).await?;
        Ok(ends.values().flatten().all(|it| it.offset == Offset::ZERO))
    }

    /// The same URL may name another store for the brokers than for this command. A search by time
    /// makes one of them read the copies.
    pub(super) async fn check_readable(&self, topic: &RestoredOffsets<'_>) -> anyhow::Result<()> {
        let filled = topic.ranges.iter().find(|(_, it)| !it.is_empty());
        let Some((&index, _)) =
            filled.filter(|_| !self.is_dry_run && topic.plan.source_log.is_some())
        else {
            return Ok(());
        };
        let name = &*topic.plan.name;
        let query = (
            TopicPartition::new(name, index),
            OffsetQuery::Timestamp(Timestamp::new(0)),
        );
        let found = self.cluster.admin.list_offsets(&[query]).await;
        found.map(drop).map_err(|error| anyhow!(
            "the brokers cannot read the copies of `{name}`, so keep the source: {error}. If --to \
             or the object store's options name another store than theirs, and no client has \
             written to the topic, delete it and restore it again"
        ))
    }
}

/// Adds the flag that overrides what the old cluster had, and this one refuses.
pub(super) fn refused(error: AdminError) -> anyhow::Error {
    let (AdminError::Topic { code, .. } | AdminError::Request(RequestError::Broker { code, .. })) =
        &error
    else {
        return error.into();
    };
    match code {
        ErrorCode::InvalidReplicationFactor => {
            anyhow!("{error}; choose another with --replication-factor")
        }
        ErrorCode::InvalidConfig => {
            anyhow!("{error}; --config NAME=VALUE replaces a topic's setting")
        }
        _ => error.into(),
    }
}
