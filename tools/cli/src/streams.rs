//! `corelog streams`: lets a Streams application start over.

use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Subcommand};
use corelog_client::{Admin, GroupMember};
use serde::Serialize;

use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::{confirmation, groups, output};

#[derive(Debug, Subcommand)]
pub(crate) enum StreamsCommand {
    /// Delete the group and the internal topics of a stopped application.
    ///
    /// Its next run starts without state and offsets, and discards its old files by itself. Input
    /// and output topics stay, so the output is written a second time. Internal topics are those
    /// named APPLICATION_ID-*-changelog and APPLICATION_ID-*-repartition.
    Reset(ResetArguments),
}

#[derive(Debug, Args)]
pub(crate) struct ResetArguments {
    /// The application.id.
    application_id: String,
    /// Only show what would be deleted.
    #[arg(long)]
    dry_run: bool,
    /// Also remove members that did not close, such as those of a killed instance.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Serialize)]
struct Reset<'a> {
    deleted: bool,
    group: Option<&'a str>,
    topics: Vec<&'a str>,
}

pub(crate) async fn run(command: &StreamsCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let StreamsCommand::Reset(arguments) = command;
    reset(&connect(global).await?, arguments, global.format).await?;
    Ok(ExitCode::SUCCESS)
}

async fn reset(admin: &Admin, arguments: &ResetArguments, format: Format) -> anyhow::Result<()> {
    let id = arguments.application_id.as_str();
    let (groups, topics) = tokio::try_join!(admin.list_groups(), admin.list_topics())?;
    // `shop-eu-totals-changelog` is not of `shop` if there is an application `shop-eu`.
    let longer = Vec::from_iter(groups.iter().filter(|it| it.group.len() > id.len()));
    let is_own = |topic: &&str| {
        is_internal(topic, id) && !longer.iter().any(|it| is_internal(topic, &it.group))
    };
    let mut plan = Reset {
        deleted: false,
        group: stopped_members(admin, arguments).await?.and(Some(id)),
        topics: topics
            .iter()
            .map(|it| it.name.as_str())
            .filter(is_own)
            .collect(),
    };
    if plan.lines("").next().is_none() {
        bail!(
            "application {id} has no group and no internal topics; `corelog group list` shows the groups"
        );
    }
    if !arguments.dry_run {
        if !arguments.yes {
            plan.lines("this deletes").for_each(output::print_stderr);
            confirmation::ask()?;
        }
        watched(delete(admin, arguments, &plan.topics)).await?;
        plan.deleted = true;
    }
    let verb = if plan.deleted {
        "deleted"
    } else {
        "would delete"
    };
    output::print(format, &plan, |out| {
        plan.lines(verb)
            .try_for_each(|line| writeln!(out, "{line}"))
    })
}

/// The group goes first: that fails if an instance has started meanwhile.
async fn delete(admin: &Admin, arguments: &ResetArguments, topics: &[&str]) -> anyhow::Result<()> {
    let id = arguments.application_id.as_str();
    if let Some(members) = stopped_members(admin, arguments).await? {
        for member in members {
            admin.remove_group_member(id, &member.member_id).await?;
        }
        for deleted in admin.delete_groups(&[id]).await {
            deleted?;
        }
    }
    if !topics.is_empty() {
        for deleted in admin.delete_topics(topics).await? {
            deleted?;
        }
    }
    Ok(())
}

/// `None` if there is no group. A closed instance stays a member, with a negative epoch, until its
/// session times out.
async fn stopped_members(
    admin: &Admin,
    arguments: &ResetArguments,
) -> anyhow::Result<Option<Vec<GroupMember>>> {
    let id = arguments.application_id.as_str();
    let members = match admin.describe_groups(&[id]).await.remove(0) {
        Err(error) if groups::is_unknown(&error) => return Ok(None),
        described => described?.members,
    };
    if let Some(member) = members.iter().find(|it| it.epoch >= 0 && !arguments.force) {
        bail!(
            "application {id} still runs on {}: stop it, or give --force if it was killed",
            member.client_host
        );
    }
    Ok(Some(members))
}

fn is_internal(topic: &str, application_id: &str) -> bool {
    let name = topic
        .strip_prefix(application_id)
        .and_then(|it| it.strip_prefix('-'));
    name.is_some_and(|it| it.ends_with("-changelog") || it.ends_with("-repartition"))
}

impl Reset<'_> {
    fn lines(&self, verb: &str) -> impl Iterator<Item = String> {
        let group = self
            .group
            .iter()
            .map(move |it| format!("{verb} group {it}"));
        group.chain(
            self.topics
                .iter()
                .map(move |it| format!("{verb} topic {it}")),
        )
    }
}
