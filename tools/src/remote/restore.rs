//! `corelog remote restore`. One topic's failure does not stop the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{anyhow, bail, ensure};
use corelog_backup::{ClusterStore, LogCopy, Transfer};
use corelog_client::{AdminError, ErrorCode, RequestError, Timestamp};
use corelog_objects::{ObjectStore, StoreUrl};
use corelog_remote::{
    Catalog, ChoiceError, ClusterPrefix, LogId, RestoreOptions, RestoredOffsets, TopicPlan,
};
use indicatif::{ProgressBar, ProgressStyle};

use super::arguments::RestoreArguments;
use super::groups;
use super::report::{Outcome, Report, Topic, size_of_plan};
use super::store::{Options, Running, explained, parse_url};
use crate::args::{Global, UsageError};
use crate::output;

struct Restore<'a> {
    source: &'a ClusterStore,
    transfer: Transfer,
    cluster: &'a Running,
    existing: BTreeSet<String>,
    is_dry_run: bool,
}

pub(super) async fn run(arguments: &RestoreArguments, global: &Global) -> anyhow::Result<ExitCode> {
    if arguments.topics.len() > 1 && (arguments.name.is_some() || arguments.log_id.is_some()) {
        bail!(UsageError("--as and --log-id take one --topic".to_owned()));
    }
    let options = Options::load(&arguments.store)?;
    let source = options.find(&arguments.url).await?.cluster()?;
    let cluster = Running::connect(global).await?;
    let (mut catalog, mut unreadable) = source
        .store
        .catalog(&arguments.topics)
        .await
        .map_err(explained)?;
    let (files, unreadable_groups) = match arguments.no_groups {
        true => Default::default(),
        false => source.store.groups().await.map_err(explained)?,
    };
    let lacks_groups = !unreadable_groups.is_empty();
    unreadable.extend(unreadable_groups);
    let (plans, mut errors) = plan(&mut catalog, arguments, &cluster);

    let topics = cluster.admin.list_topics().await?;
    let restore = Restore {
        source: &source.store,
        transfer: transfer(&source.root, arguments, &options, &cluster)?,
        cluster: &cluster,
        existing: topics.into_iter().map(|it| it.name).collect(),
        is_dry_run: arguments.dry_run,
    };
    let (mut topics, mut restored) = (Vec::new(), Vec::new());
    for plan in &plans {
        match restore.topic(plan).await {
            Ok((outcome, offsets)) => {
                topics.push(Topic::new(outcome, &offsets));
                restored.push(offsets);
            }
            Err(error) => errors.push(anyhow!("cannot restore `{}`: {error:#}", plan.name)),
        }
    }
    let (groups, failures) =
        groups::commit(&cluster.admin, &files, &restored, arguments.dry_run).await;
    errors.extend(failures);
    if lacks_groups {
        errors.push(anyhow!("the offsets of the groups in an unreadable file are lost: set them with `corelog group reset-offsets`"));
    }

    let report = Report {
        url: source.url,
        dry_run: arguments.dry_run,
        snapshot_ms: catalog.snapshot.as_ref().map(|it| it.written_at_ms),
        topics,
        groups,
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
    arguments: &RestoreArguments,
    options: &Options,
    cluster: &Running,
) -> anyhow::Result<Transfer> {
    let target = match &arguments.to {
        Some(url) => parse_url(url)?,
        None => cluster.store_url()?,
    };
    if target == *source {
        return Ok(Transfer::WithinStore);
    }
    let mut config = options.config(&target)?;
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
                false => copy.finish(id).await.map_err(explained)?,
            };
            return Ok((Outcome::RestoredBefore, offsets));
        }
        ensure!(
            !exists,
            "the cluster has another topic of that name: delete it, or restore this one with --topic and --as"
        );
        admin
            .restore_topic(&copy.validation())
            .await
            .map_err(refused)?;
        if self.is_dry_run {
            return Ok((Outcome::Restored, planned));
        }
        let style = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {eta}");
        let bar =
            ProgressBar::new(size_of_plan(plan)).with_style(style.expect("the template is valid"));
        bar.set_message(plan.name.clone());
        let request = copy.run(|bytes| bar.inc(bytes)).await;
        bar.finish_and_clear();
        let id = admin
            .restore_topic(&request.map_err(explained)?)
            .await
            .map_err(refused)?;
        Ok((Outcome::Restored, copy.finish(id).await.map_err(explained)?))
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
