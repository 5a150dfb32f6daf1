//! `corelog remote restore`. One topic's failure does not stop the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{anyhow, bail, ensure};
use corelog_backup::{ClusterStore, LogCopy, Transfer};
use corelog_client::{
    AdminError, ErrorCode, Offset, OffsetQuery, PartitionIndex, RequestError, Timestamp,
    TopicPartition,
};
use corelog_objects::{ObjectStore, StoreUrl};
use corelog_remote::{
    Catalog, ChoiceError, ClusterPrefix, GroupsFile, LogId, RestoreOptions, RestoredOffsets,
    TopicPlan, Warning,
};
use indicatif::{ProgressBar, ProgressStyle};

use super::arguments::RestoreArguments;
use super::groups::{self, Commits};
use super::list::time;
use super::report::{Outcome, Report, Topic, size_of_plan};
use super::store::{Options, Running, parse_url, patiently};
use crate::args::{Global, UsageError};
use crate::output;

struct Restore<'a> {
    source: &'a ClusterStore,
    transfer: Transfer,
    cluster: &'a Running,
    existing: BTreeSet<String>,
    files: &'a [GroupsFile],
    /// Whether the operator has chosen a side of gaps.
    accepts_gaps: bool,
    is_dry_run: bool,
}

pub(super) async fn run(arguments: &RestoreArguments, global: &Global) -> anyhow::Result<ExitCode> {
    if arguments.topics.len() > 1 && (arguments.name.is_some() || arguments.log_id.is_some()) {
        bail!(UsageError("--as and --log-id take one --topic".to_owned()));
    }
    let options = Options::load(&arguments.store)?;
    let source = options.find(&arguments.url).await?.cluster()?;
    let cluster = Running::connect(global).await?;
    let (mut catalog, mut unreadable) =
        patiently(async || source.store.catalog(&arguments.topics).await).await?;
    let (files, unreadable_groups) = match arguments.no_groups {
        true => Default::default(),
        false => patiently(async || source.store.groups().await).await?,
    };
    let lacks_groups = !unreadable_groups.is_empty();
    unreadable.extend(unreadable_groups);
    let (plans, mut errors) = plan(&mut catalog, arguments, &cluster);

    let target = match &arguments.to {
        Some(url) => parse_url(url)?,
        None => cluster.store_url()?,
    };
    let transfer = transfer(&source.root, &target, &options, &cluster)?;
    // Looking would create a missing default folder.
    if target.folder().is_none_or(|it| it.exists()) {
        patiently(async || source.store.check_target(&transfer, &cluster.logs).await).await?;
    }
    let topics = cluster.admin.list_topics().await?;
    let restore = Restore {
        source: &source.store,
        transfer,
        files: &files,
        accepts_gaps: arguments.before_gaps || arguments.after_gaps,
        cluster: &cluster,
        existing: topics.into_iter().map(|it| it.name).collect(),
        is_dry_run: arguments.dry_run,
    };
    let (mut topics, mut commits) = (Vec::new(), Commits::default());
    for plan in &plans {
        match restore.topic(plan).await {
            Ok((outcome, offsets)) => {
                topics.push(Topic::new(outcome, &offsets));
                let takes_offsets = match outcome {
                    Outcome::Exists => restore.is_as_created(plan).await,
                    _ => Ok(true),
                };
                let failed =
                    |error| errors.push(anyhow!("cannot examine `{}`: {error:#}", plan.name));
                if takes_offsets.map_err(failed) == Ok(true) {
                    let is_new = matches!(outcome, Outcome::Restored | Outcome::CreatedEmpty);
                    commits
                        .add(&cluster.admin, &files, &offsets, is_new, arguments.dry_run)
                        .await;
                }
                errors.extend(restore.check_readable(&offsets).await.err());
            }
            Err(error) => errors.push(anyhow!("cannot restore `{}`: {error:#}", plan.name)),
        }
    }
    errors.extend(commits.errors);
    if lacks_groups {
        errors.push(anyhow!("the offsets of the groups in an unreadable file are lost: set them with `corelog group reset-offsets`"));
    }

    let report = Report {
        url: source.url,
        dry_run: arguments.dry_run,
        snapshot_ms: catalog.snapshot.as_ref().map(|it| it.written_at_ms),
        topics,
        groups: commits.groups.into_values().collect(),
        unreadable: unreadable.iter().map(ToString::to_string).collect(),
        not_restored: Report::NOT_RESTORED,
        errors: errors.iter().map(ToString::to_string).collect(),
    };
    let printed = output::print(global.format, &report, |out| report.write(out));
    for error in &errors {
        output::print_error(global.format, error);
    }
    output::finish(printed, ExitCode::from(u8::from(!errors.is_empty())))
}

fn plan(
    catalog: &mut Catalog,
    arguments: &RestoreArguments,
    cluster: &Running,
) -> (Vec<TopicPlan>, Vec<anyhow::Error>) {
    if arguments.name.is_none() && arguments.log_id.is_none() {
        let in_use = cluster
            .logs
            .topics
            .iter()
            .filter_map(|it| it.log_id.map(LogId));
        catalog.forget_copies(
            &ClusterPrefix::new(&cluster.logs.cluster_id),
            &in_use.collect(),
        );
    }
    let named = BTreeSet::from_iter(&arguments.topics).into_iter();
    let sources = match arguments.all {
        true => catalog.choose_all(),
        false => named
            .map(|it| catalog.choose(it, arguments.log_id))
            .collect(),
    };
    let mut options = RestoreOptions::default();
    (options.name, options.after_gaps) = (arguments.name.clone(), arguments.after_gaps);
    options.replication_factor = arguments.replication_factor;
    let settings = arguments.configs.iter();
    options.settings = settings
        .map(|it| (it.name.clone(), it.value.clone()))
        .collect();
    let now = Timestamp::new(jiff::Timestamp::now().as_millisecond());

    let (mut plans, mut errors) = (Vec::new(), Vec::new());
    for source in sources {
        match source {
            Ok(source) => plans.push(TopicPlan::new(source, &options, now)),
            Err(error @ ChoiceError::Ambiguous { .. }) => errors.push(anyhow!(
                "{error}; compare them with `corelog remote list`, and choose with --topic and --log-id"
            )),
            Err(error) => errors.push(anyhow!("{error}; `corelog remote list` shows what it has")),
        }
    }
    (plans, errors)
}

fn transfer(
    source: &StoreUrl,
    target: &StoreUrl,
    options: &Options,
    cluster: &Running,
) -> anyhow::Result<Transfer> {
    if target == source {
        return Ok(Transfer::WithinStore);
    }
    let mut config = options.config(target)?;
    if let Some(folder) = target.folder() {
        // A single broker creates its default folder with its first tiered topic.
        config.creates_folder = folder
            .parent()
            .is_some_and(|it| is_data_directory(it, &cluster.logs.cluster_id));
        ensure!(
            config.creates_folder || folder.is_dir(),
            "the cluster's store, {}, is no folder on this machine: run this command beside a \
             broker, or say with --to where the folder is mounted",
            folder.display()
        );
    }
    Ok(Transfer::To(ObjectStore::new(config)))
}

fn is_data_directory(path: &Path, cluster_id: &str) -> bool {
    let properties = fs::read_to_string(path.join("meta.properties")).unwrap_or_default();
    let mut ids = properties
        .lines()
        .filter_map(|it| it.strip_prefix("cluster.id="));
    // Java's properties may escape `=`.
    ids.any(|it| it.replace('\\', "") == cluster_id)
}

impl<'a> Restore<'a> {
    async fn topic(&self, plan: &'a TopicPlan) -> anyhow::Result<(Outcome, RestoredOffsets<'a>)> {
        let (admin, planned) = (&self.cluster.admin, RestoredOffsets::as_planned(plan));
        let exists = self.existing.contains(&plan.name);
        if !exists {
            groups::check_stopped(admin, self.files, &planned).await?;
        }
        let Some(copy) = LogCopy::new(plan, self.source, &self.transfer, &self.cluster.logs)?
        else {
            if !exists && !self.is_dry_run {
                let created = admin.create_topics(&[LogCopy::new_topic(plan)]).await?;
                created
                    .into_iter()
                    .try_for_each(|it| it.map(drop))
                    .map_err(refused)?;
            }
            return Ok((
                if exists {
                    Outcome::Exists
                } else {
                    Outcome::CreatedEmpty
                },
                planned,
            ));
        };
        if let Some(id) = copy.restored_id() {
            let offsets = match self.is_dry_run {
                true => planned,
                false => patiently(async || copy.finish(id).await).await?,
            };
            return Ok((Outcome::RestoredBefore, offsets));
        }
        ensure!(
            !exists,
            "the cluster has another topic of that name: delete it, or restore this one with --topic and --as"
        );
        // A restored topic cannot be extended afterwards.
        let left_out = plan
            .warnings
            .iter()
            .find(|it| matches!(it, Warning::LeftOut(..)));
        if let Some(warning) = left_out.filter(|_| !self.accepts_gaps) {
            bail!(
                "{warning}; put the missing objects back, or choose a side with --before-gaps or --after-gaps"
            );
        }
        admin
            .restore_topic(&copy.validation())
            .await
            .map_err(refused)?;
        if self.is_dry_run {
            return Ok((Outcome::Restored, planned));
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
        Ok((
            Outcome::Restored,
            patiently(async || copy.finish(id).await).await?,
        ))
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
    async fn check_readable(&self, topic: &RestoredOffsets<'_>) -> anyhow::Result<()> {
        let filled = topic.ranges.iter().find(|(_, it)| !it.is_empty());
        let Some((&index, _)) = filled.filter(|_| !self.is_dry_run) else {
            return Ok(());
        };
        let name = &*topic.plan.name;
        let query = (
            TopicPartition::new(name, index),
            OffsetQuery::Timestamp(Timestamp::new(0)),
        );
        let found = self.cluster.admin.list_offsets(&[query]).await;
        found.map(drop).map_err(|error| anyhow!(
            "the brokers cannot read the copies of `{name}`, so keep the source: {error}. If --to or the \
             store's options name another store than theirs, delete the topic and restore it again"
        ))
    }
}

/// Adds the flag that overrides what the old cluster had, and this one refuses.
fn refused(error: AdminError) -> anyhow::Error {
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
