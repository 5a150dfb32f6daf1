//! `corelog remote restore`. One topic's failure does not stop the others.

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{anyhow, bail, ensure};
use corelog_backup::Transfer;
use corelog_cli_core::ownership::OwnerGuard;
use corelog_cli_core::remote::patiently;
use corelog_objects::{ObjectStore, StoreUrl};

use super::arguments::RestoreArguments;
use super::groups::Commits;
use super::plan::plan;
use super::report::{Report, Topic};
use super::store::{Options, Running, parse_url};
use super::topic::Restore;
use super::{replay, settings};
use crate::args::{Global, UsageError};
use crate::output;

pub(super) async fn run(arguments: &RestoreArguments, global: &Global) -> anyhow::Result<ExitCode> {
    if arguments.topics.len() != 1 && (arguments.name.is_some() || arguments.log_id.is_some()) {
        bail!(UsageError("--as and --log-id take one --topic".to_owned()));
    }
    let options = Options::load(&arguments.store)?;
    let source = options.find(&arguments.url).await?.cluster()?;
    let cluster = Running::connect(global).await?;
    let (mut catalog, mut unreadable) =
        patiently(async || source.store.catalog(&arguments.topics).await).await?;
    for log in &mut catalog.logs {
        let check = async || {
            let mut checked = log.clone();
            let passed_over = source.store.pass_over_damaged(&mut checked).await?;
            Ok((checked, passed_over))
        };
        let (checked, passed_over) = patiently(check).await?;
        *log = checked;
        unreadable.extend(passed_over);
    }
    let (files, unreadable_groups) = match arguments.no_groups {
        true => Default::default(),
        false => patiently(async || source.store.groups().await).await?,
    };
    let lacks_groups = !unreadable_groups.is_empty();
    unreadable.extend(unreadable_groups);
    let (backups, manifests) =
        patiently(async || source.store.backups(&arguments.topics).await).await?;
    let (old_settings, unreadable_settings) =
        patiently(async || source.store.settings().await).await?;
    let (plans, mut errors) = plan(&mut catalog, &backups, arguments, &cluster);
    if !manifests.is_empty() && !plans.is_empty() {
        errors.push(anyhow!("a compacted partition whose manifest is unreadable lacks its last records: put the file back and restore its topic again, or move the file away"));
    }
    unreadable.extend(manifests.into_iter().chain(unreadable_settings));

    let target = match &arguments.to {
        Some(url) => parse_url(url)?,
        None => cluster.store_url()?,
    };
    let transfer = transfer(&source.root, &target, &options, &cluster)?;
    let _owner = target.folder().and_then(|it| OwnerGuard::new(&it));
    // Looking would create a missing default folder.
    let has_target = target.folder().is_none_or(|it| it.exists());
    if has_target {
        patiently(async || source.store.check_target(&transfer, &cluster.logs).await).await?;
    }
    let topics = cluster.admin.list_topics().await?;
    let restore = Restore {
        source: &source.store,
        target: transfer.target(&source.store, &cluster.logs.cluster_id),
        has_target,
        transfer,
        backup_topics: old_settings.as_ref().map(|it| &*it.backup_topics),
        producer_config: replay::producer_config(global),
        files: &files,
        accepts_gaps: arguments.before_gaps || arguments.after_gaps,
        cluster: &cluster,
        existing: topics.into_iter().map(|it| (it.name.clone(), it)).collect(),
        is_dry_run: arguments.dry_run,
    };
    let (mut topics, mut commits) = (Vec::new(), Commits::default());
    for planned in &plans {
        let name = &planned.plan.name;
        match restore.topic(planned).await {
            Ok(mut restored) => {
                topics.push(Topic::new(&restored, planned.backup));
                errors.extend(restored.lacks.iter().map(|what| anyhow!(
                    "`{name}` was restored earlier, and lacks {what} that the source has now. If that was a \
                     rehearsal, run `corelog topic delete {name}`, and this command again. To keep the topic, \
                     restore another beside it with --topic and --as"
                )));
                if let Err(error) = restore.commit_offsets(&mut restored, &mut commits).await {
                    errors.push(anyhow!("cannot finish `{name}`: {error:#}"));
                }
                errors.extend(restore.check_readable(&restored.offsets).await.err());
            }
            Err(error) => errors.push(anyhow!("cannot restore `{name}`: {error:#}")),
        }
    }
    errors.extend(commits.errors);
    if lacks_groups {
        errors.push(anyhow!("the offsets of the groups in an unreadable file are lost: set them with `corelog group reset-offsets`"));
    }

    let (file, has_failed) = (old_settings.as_ref(), !errors.is_empty());
    let rest = settings::restore(
        &cluster.admin,
        file,
        &arguments.extras,
        has_failed,
        arguments.dry_run,
    )
    .await;
    errors.extend(rest.errors);
    let mut not_restored = Report::limits(&topics, arguments.no_groups);
    not_restored.extend(rest.not_restored);

    let report = Report {
        url: source.url,
        dry_run: arguments.dry_run,
        snapshot_ms: catalog.snapshot.as_ref().map(|it| it.written_at_ms),
        topics,
        groups: commits.groups.into_values().collect(),
        unreadable: unreadable.iter().map(ToString::to_string).collect(),
        added: rest.added,
        added_settings: rest.added_settings,
        not_restored,
        errors: errors.iter().map(ToString::to_string).collect(),
    };
    let printed = output::print(global.format, &report, |out| report.write(out));
    for error in &errors {
        output::print_error(global.format, error);
    }
    output::finish(printed, ExitCode::from(u8::from(!errors.is_empty())))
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
            "the cluster's object store, {}, is no folder on this machine: run this command \
             beside a broker, or say with --to where the folder is mounted",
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
