//! `corelog mirror reverse`, which turns topics into mirrors of their own promoted mirrors.
//!
//! The topics first become read-only. Only the last step removes records, once they are saved.
//! Each step can be repeated, so an interrupted command is completed by running it again.

mod groups;
mod plan;
mod saving;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use corelog_cli_core::mirror::group_settings::own_settings;
use corelog_cli_core::mirror::offsets::SourceTopics;
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::source::group_settings::GroupSettings;
use corelog_cli_core::mirror::state::State;
use corelog_cli_core::mirror::state_topic::{StateTopic, read_at_source};
use corelog_cli_core::mirror::{now, some_of, time_of};
use corelog_client::security::{Acl, AclFilter, Permission, ResourceType};
use corelog_client::{Admin, MirrorReversal, Offset};
use corelog_collections::DynSort;
use serde::Serialize;

use super::arguments::ReverseArguments;
use super::waiting;
use crate::admin::connect;
use crate::args::Global;
use crate::confirmation;
use crate::output::{self, TextWriter};
use plan::{Plan, Planner};
use saving::SavedFiles;

const UNFINISHED: &str = "the topics may be read-only, so run the command again";

#[derive(Default, Serialize)]
struct Reversed {
    topics: Vec<Topic>,
    /// They were mirrors of the source before.
    already_reversed: Vec<String>,
    /// The source has revoked them since it copied them from here.
    deleted_acls: Vec<String>,
    /// The source has revoked these too, but the topics that are left writable may need them.
    kept_acls: Vec<String>,
    /// The source has stored no promotion of them.
    left_writable: Vec<String>,
    files: Vec<saving::SavedFile>,
}

#[derive(Serialize)]
struct Topic {
    topic: String,
    /// By partition, where the copier continues.
    end_offsets: Vec<Offset>,
    saved_records: u64,
    /// Why some partitions are copied from their start.
    copied_anew: Option<&'static str>,
    error: Option<String>,
}

pub(super) async fn run(arguments: &ReverseArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let (source, admin) = (&arguments.source.open()?, &connect(global).await?);
    let topics = &SourceTopics::new(super::first_metadata(source).await?);
    let standby = &read_at_source(source)
        .await?
        .context("the source has no mirrors, so it cannot have taken over from this cluster")?;
    let cluster_id = &admin.describe_cluster().await?.cluster_id;
    let planner = Planner {
        source,
        topics,
        admin,
        standby,
        cluster_id,
    };
    let mut reversed = Reversed::default();
    let mut plans = planner
        .choose(&arguments.chosen.topics, &mut reversed)
        .await?;
    if !plans.is_empty() {
        let path = arguments.save.clone().unwrap_or_else(|| {
            PathBuf::from(format!("saved-{}.jsonl", time_of(now()).replace(':', "")))
        });
        let mut files = SavedFiles::new(path)?;
        let mut revoked = revoked_acls(source, admin, standby, cluster_id).await?;
        let kept = keep_needed(admin, &plans, &reversed.already_reversed, &mut revoked).await?;
        let (limit, format) = (arguments.timeout, global.format);
        let checked = async {
            make_read_only(admin, &plans, true).await?;
            waiting::until(limit, format, async || {
                groups::check_empty(admin, &plans).await?;
                planner.find_ends(&mut plans, false).await
            })
            .await
        };
        checked.await.context("nothing was changed")?;
        if !arguments.yes {
            describe(&plans, &revoked, &files, &mut output::stderr())?;
            confirmation::ask()?;
        }
        let reversing = async {
            make_read_only(admin, &plans, false).await?;
            waiting::until(limit, format, async || {
                planner.find_ends(&mut plans, true).await
            })
            .await?;
            let saved = files
                .save(admin, &plans)
                .await
                .context("cannot save the records")?;
            let state = StateTopic::connect(admin, global).await?;
            let share_starts = waiting::until(limit, format, async || {
                groups::set_back(admin, &plans).await
            })
            .await?;
            state.refresh().await?;
            let groups = state.get().copied_groups(source.cluster_id());
            let followed = followed_settings(admin, source, &plans, groups).await?;
            let mut changes = state.get().reverse_origins(
                cluster_id,
                standby,
                source.cluster_id(),
                &kept,
                followed.as_ref(),
            );
            for (plan, starts) in plans.iter().zip(&share_starts) {
                changes.push(State::forget_promotion(source.cluster_id(), &plan.name));
                changes.extend(state.get().reverse_topic(
                    plan.id,
                    plan.partitions.len() as i32,
                    plan.promotion,
                    starts,
                ));
            }
            state.write(changes).await?;
            if !revoked.is_empty() {
                admin
                    .delete_acls(&Vec::from_iter(revoked.iter().map(AclFilter::from)))
                    .await?;
            }
            let steps = Vec::from_iter(plans.iter().map(|it| it.last_step(source.cluster_id())));
            let results = admin.reverse_mirrors(&steps, false).await?;
            let done = Vec::from_iter(
                plans
                    .iter()
                    .zip(&results)
                    .filter(|it| it.1.is_ok())
                    .map(|it| it.0),
            );
            waiting::until(limit, format, async || planner.check_truncated(&done).await).await?;
            anyhow::Ok((saved, steps, results))
        };
        let (saved, steps, results) = reversing
            .await
            .with_context(|| files.mention_after(UNFINISHED))?;
        for (((plan, saved_records), step), result) in
            plans.iter().zip(saved).zip(steps).zip(results)
        {
            reversed.topics.push(Topic {
                topic: plan.name.clone(),
                end_offsets: step.end_offsets,
                saved_records,
                copied_anew: plan.copied_anew(),
                error: result.err().map(|it| it.to_string()),
            });
        }
        reversed.deleted_acls = revoked.iter().map(Acl::to_string).collect();
        reversed.kept_acls = kept.iter().map(Acl::to_string).collect();
        reversed.files = files.into_written();
    }
    let printed = output::print(global.format, &reversed, |out| reversed.write(out));
    let mut code = ExitCode::SUCCESS;
    for Topic { topic, error, .. } in &reversed.topics {
        if let Some(error) = error {
            output::print_error(
                global.format,
                &anyhow!("{topic} is read-only, and no mirror: {error}"),
            );
            code = ExitCode::FAILURE;
        }
    }
    output::finish(printed, code)
}

async fn make_read_only(
    admin: &Admin,
    plans: &[Plan<'_>],
    validate_only: bool,
) -> anyhow::Result<()> {
    let steps = Vec::from_iter(plans.iter().map(|it| {
        let mut step = MirrorReversal::default();
        (step.id, step.source_topic_id) = (it.id, it.id);
        step
    }));
    for (plan, result) in plans
        .iter()
        .zip(admin.reverse_mirrors(&steps, validate_only).await?)
    {
        if let Err(error) = result {
            bail!("{}: {error}", plan.name);
        }
    }
    Ok(())
}

/// The settings of these groups, if this cluster already mirrors other topics of the source.
async fn followed_settings(
    admin: &Admin,
    source: &Source,
    plans: &[Plan<'_>],
    groups: Vec<String>,
) -> anyhow::Result<Option<HashMap<String, GroupSettings>>> {
    let is_following = admin.mirrors().await?.iter().any(|it| {
        it.promoted_epoch.is_none()
            && it.source_cluster_id == source.cluster_id()
            && plans.iter().all(|plan| plan.id != it.id)
    });
    if !is_following {
        return Ok(None);
    }
    let mut followed = HashMap::new();
    for group in groups {
        let settings = own_settings(admin, &group).await?;
        followed.insert(group, settings);
    }
    Ok(Some(followed))
}

/// The ACLs that both clusters had, and that only this one still has. Denials come last.
async fn revoked_acls(
    source: &Source,
    admin: &Admin,
    standby: &State,
    cluster_id: &str,
) -> anyhow::Result<Vec<Acl>> {
    let mut revoked = standby.shared_acls(cluster_id);
    if revoked.is_empty() {
        return Ok(Vec::new());
    }
    // A source that uses no ACLs has revoked none.
    let Some(kept) = source
        .acls()
        .await
        .context("cannot read the source's ACLs")?
    else {
        return Ok(Vec::new());
    };
    for acl in &kept {
        revoked.remove(acl);
    }
    let mut own = admin.describe_acls(&AclFilter::default()).await?.acls;
    own.retain(|it| revoked.contains(it));
    own.dyn_sort_by_key(|it| it.permission == Permission::Deny);
    Ok(own)
}

/// Takes out the ACLs that the clients of this cluster's other topics may need.
async fn keep_needed(
    admin: &Admin,
    plans: &[Plan<'_>],
    reversed: &[String],
    revoked: &mut Vec<Acl>,
) -> anyhow::Result<Vec<Acl>> {
    let mut others = admin.list_topics().await?;
    others.retain(|it| {
        !it.name.starts_with("__")
            && !reversed.contains(&it.name)
            && plans.iter().all(|plan| plan.id != it.id)
    });
    let is_needed = |acl: &mut Acl| {
        others
            .iter()
            .any(|it| acl.resource_type != ResourceType::Topic || acl.covers(&it.name))
    };
    Ok(revoked.extract_if(.., is_needed).collect())
}

fn describe(
    plans: &[Plan<'_>],
    revoked: &[Acl],
    files: &SavedFiles,
    out: &mut TextWriter,
) -> io::Result<()> {
    for plan in plans {
        writeln!(
            out,
            "{}: the source lacks {} offsets",
            plan.name,
            plan.lost_offsets()
        )?;
        if let Some(reason) = plan.copied_anew() {
            writeln!(out, "  it will be copied anew: {reason}")?;
        }
    }
    for acl in revoked {
        writeln!(
            out,
            "the source has revoked this ACL, which will be deleted: {acl}"
        )?;
    }
    writeln!(
        out,
        "These topics will become read-only mirrors. The records that the source lacks will be saved in {}, and then removed.",
        files.path().display()
    )
}

impl Reversed {
    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        for it in self.topics.iter().filter(|it| it.error.is_none()) {
            writeln!(
                out,
                "reversed {}; saved records: {}",
                it.topic, it.saved_records
            )?;
            if let Some(reason) = it.copied_anew {
                writeln!(out, "  it is copied anew: {reason}")?;
            }
        }
        for topic in &self.already_reversed {
            writeln!(
                out,
                "{topic} is a mirror of the source already; keep what an earlier run has saved"
            )?;
        }
        for acl in &self.deleted_acls {
            writeln!(out, "deleted the ACL that the source has revoked: {acl}")?;
        }
        for acl in &self.kept_acls {
            writeln!(
                out,
                "kept the ACL that the source has revoked, because other topics here may need it: {acl}"
            )?;
        }
        if !self.left_writable.is_empty() {
            writeln!(
                out,
                "these topics stay writable, because the source has stored no promotion of them: {}",
                some_of(&self.left_writable)
            )?;
        }
        self.files.iter().try_for_each(|it| writeln!(out, "{it}"))?;
        writeln!(
            out,
            "start `corelog mirror run` with the same --source, unless it runs"
        )
    }
}
