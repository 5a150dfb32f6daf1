//! `kafka-consumer-groups`, by way of `corelog group`.

use std::fmt::Display;
use std::io;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use clap::error::ContextKind;
use clap::{ArgGroup, Parser};
use corelog_client::{Admin, ClientConfig, GroupDescription, GroupState};

use super::Script;
use super::session::{API_TIMEOUT, Bootstrap, Session};
use crate::group::arguments::{ResetScope, ResetTo};
use crate::group::describe::progress_of;
use crate::group::offsets::GroupOffsets;
use crate::group::{self, reset};
use crate::groups::is_unknown;
use crate::moment::{self, Moment};
use crate::output;
use crate::table::dash;

/// List, describe or delete consumer groups, or reset their offsets.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("action").required(true), group = ArgGroup::new("groups"))]
#[command(mut_group("ResetScope", |it| it.required(false).conflicts_with_all(["list", "describe", "delete"])))]
#[command(mut_group("ResetTo", |it| it.required(false)))]
#[command(mut_arg("to_timestamp", |it| it.long("to-datetime")))]
pub(super) struct ConsumerGroups {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// Print the groups' names.
    #[arg(long, group = "action")]
    list: bool,
    /// Print the groups' offsets and lag.
    #[arg(long, group = "action", requires = "groups")]
    describe: bool,
    /// Delete empty groups.
    #[arg(long, group = "action", requires = "groups")]
    delete: bool,
    /// Print new offsets for empty groups, and commit them with --execute.
    #[arg(long, group = "action", requires_all = ["groups", "ResetScope", "ResetTo"])]
    reset_offsets: bool,
    /// A group. May be repeated.
    #[arg(long, group = "groups")]
    group: Vec<String>,
    /// All groups.
    #[arg(long, group = "groups")]
    all_groups: bool,
    /// Describe the offsets, which is the default.
    #[arg(long, group = "view")]
    offsets: bool,
    /// Describe the members.
    #[arg(long, group = "view")]
    members: bool,
    /// Print each group's state. --list takes the states to list, separated by commas.
    #[arg(long, group = "view", num_args = 0..=1, value_delimiter = ',')]
    state: Option<Vec<String>>,
    #[command(flatten)]
    scope: ResetScope,
    #[command(flatten)]
    to: ResetTo,
    /// Commit the new offsets.
    #[arg(long)]
    execute: bool,
    /// Only print the new offsets, which is the default.
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
}

impl Script for ConsumerGroups {
    const COMMAND: &'static str = "group";
    const OTHER_COMMANDS: &'static [(&'static str, &'static str)] = &[
        ("--delete-offsets", "group delete-offsets"),
        ("--verbose", "group describe"),
        ("--type", "group list"),
        ("--export", "group reset-offsets"),
        ("--from-file", "group reset-offsets"),
    ];

    async fn run(self) -> anyhow::Result<ExitCode> {
        let config = self.bootstrap.config(&[API_TIMEOUT], &[])?;
        if let Err(error) = self.carry_out(config).await {
            print_failure(&output::chain(&error))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Kafka's script reports a failure on stdout, and exits with 0.
pub(super) fn print_failure(cause: &dyn Display) -> io::Result<()> {
    print_error(&format!(
        "Executing consumer group command failed due to {cause}"
    ))
}

/// Why `--to-datetime` was refused, if that is for its unit. Kafka takes no number there, and
/// counts that as a failure and not as a wrong command line.
pub(super) fn wrong_unit(error: &clap::Error) -> Option<String> {
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let time = error.get(ContextKind::InvalidValue)?.to_string();
    let is_time = flag.starts_with("--to-datetime") && time.parse::<Moment>().is_ok();
    moment::checked(&time).err().filter(|_| is_time)
}

impl ConsumerGroups {
    async fn carry_out(&self, config: ClientConfig) -> anyhow::Result<()> {
        let session = Session::open(config).await?;
        let brokers = session.cluster()?.brokers.into_iter();
        let brokers =
            Vec::from_iter(brokers.map(|it| (it.node_id, format!("{}:{}", it.host, it.port))));
        let (admin, _) = session.into_native().await?;
        if self.list {
            self.list(&admin).await?;
        } else {
            let names = match self.all_groups {
                true => admin
                    .list_groups()
                    .await?
                    .into_iter()
                    .map(|it| it.group)
                    .collect(),
                false => self.group.clone(),
            };
            let names = Vec::from_iter(names.iter().map(String::as_str));
            if self.delete {
                delete(&admin, &names).await?;
            } else if self.reset_offsets {
                self.reset(&admin, &names).await?;
            } else {
                self.describe(&admin, &names, &brokers).await?;
            }
        }
        if self.list || self.all_groups {
            group::check_coordinators(&admin).await?;
        }
        Ok(())
    }

    async fn list(&self, admin: &Admin) -> anyhow::Result<()> {
        let mut groups = admin.list_groups().await?;
        let Some(states) = &self.state else {
            return Ok(groups
                .iter()
                .try_for_each(|it| writeln!(output::stdout(), "{}", it.group))?);
        };
        let states = states
            .iter()
            .map(|it| parse_state(it))
            .collect::<Result<Vec<_>, _>>()?;
        groups.retain(|it| states.is_empty() || states.contains(&it.state));
        let width = 10 + groups.iter().map(|it| it.group.len()).fold(15, usize::max);
        let rows = groups
            .into_iter()
            .map(|it| [it.group, state_name(it.state)]);
        Ok(print_table(
            [("GROUP", width), ("STATE", 20)],
            rows.collect(),
        )?)
    }

    async fn describe(
        &self,
        admin: &Admin,
        names: &[&str],
        brokers: &[(i32, String)],
    ) -> anyhow::Result<()> {
        for (name, group) in names.iter().zip(admin.describe_groups(names).await) {
            let group = group?;
            match group.state {
                GroupState::Stable => {}
                GroupState::Empty | GroupState::Dead => {
                    output::print_stderr(format_args!(
                        "Consumer group '{name}' has no active members."
                    ));
                }
                _ => output::print_stderr(format_args!(
                    "Warning: Consumer group '{name}' is rebalancing."
                )),
            }
            if self.state.is_some() {
                print_state(group, brokers)?;
            } else if self.members {
                print_members(group)?;
            } else {
                print_offsets(admin, group).await?;
            }
        }
        Ok(())
    }

    async fn reset(&self, admin: &Admin, names: &[&str]) -> anyhow::Result<()> {
        if !self.execute && !self.dry_run {
            output::print_stderr(
                "WARN: No action will be performed as the --execute option is missing.",
            );
        }
        let mut rows = Vec::new();
        for (&name, group) in names.iter().zip(admin.describe_groups(names).await) {
            let members = match group {
                Ok(group) if !group.members.is_empty() => {
                    print_error(&format!(
                        "Assignments can only be reset if the group '{name}' is inactive, but the \
                         current state is {}.",
                        state_name(group.state)
                    ))?;
                    continue;
                }
                Err(error) if !is_unknown(&error) => bail!(error),
                Ok(_) => Some(0),
                Err(_) => None,
            };
            let found = GroupOffsets::of_consumers(admin, name, members).await?;
            if self.scope.all_topics && found.offsets.is_empty() {
                continue;
            }
            let mut offsets = reset::plan(admin, &found, &self.scope, self.to.target()).await?;
            if self.execute
                && let Some(error) = reset::commit(admin, &found, &mut offsets).await?.pop()
            {
                bail!(error);
            }
            rows.extend(offsets.into_iter().map(|it| {
                [
                    name.to_owned(),
                    it.topic,
                    it.partition.to_string(),
                    it.offset.to_string(),
                ]
            }));
        }
        Ok(print_section(
            [
                ("GROUP", 15),
                ("TOPIC", 15),
                ("PARTITION", 10),
                ("NEW-OFFSET", 0),
            ],
            rows,
        )?)
    }
}

async fn delete(admin: &Admin, names: &[&str]) -> io::Result<()> {
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    for (name, result) in names.iter().zip(admin.delete_groups(names).await) {
        match result {
            Ok(()) => deleted.push(format!("'{name}'")),
            Err(error) => failures.push(format!(
                "* Group '{name}' could not be deleted due to: {error}"
            )),
        }
    }
    let (mut out, deleted) = (output::stdout(), deleted.join(", "));
    if failures.is_empty() {
        return writeln!(
            out,
            "Deletion of requested consumer groups ({deleted}) was successful."
        );
    }
    print_error("Deletion of some consumer groups failed:")?;
    failures.iter().try_for_each(|it| writeln!(out, "{it}"))?;
    if !deleted.is_empty() {
        writeln!(out)?;
        writeln!(
            out,
            "These consumer groups were deleted successfully: {deleted}"
        )?;
    }
    Ok(())
}

async fn print_offsets(admin: &Admin, group: GroupDescription) -> anyhow::Result<()> {
    let (described, unknown) = progress_of(admin, group.clone()).await?;
    if described.offsets.is_empty() {
        return Ok(());
    }
    let rows = described.offsets.into_iter().map(|it| {
        let owner = group
            .members
            .iter()
            .find(|member| Some(&member.member_id) == it.member_id.as_ref());
        [
            group.group.clone(),
            it.topic,
            it.partition.to_string(),
            dash(it.committed),
            dash(it.end),
            dash(it.lag),
            dash(it.member_id),
            dash(owner.map(|it| &it.client_host)),
            dash(owner.map(|it| &it.client_id)),
        ]
    });
    let columns = [
        ("GROUP", 15),
        ("TOPIC", 15),
        ("PARTITION", 10),
        ("CURRENT-OFFSET", 15),
        ("LOG-END-OFFSET", 15),
        ("LAG", 15),
        ("CONSUMER-ID", 15),
        ("HOST", 15),
        ("CLIENT-ID", 0),
    ];
    print_section(columns, rows.collect())?;
    unknown.map_or(Ok(()), Err)
}

fn print_members(group: GroupDescription) -> io::Result<()> {
    let rows = group.members.into_iter().map(|it| {
        let partitions = it.assigned.len().to_string();
        [
            group.group.clone(),
            it.member_id,
            it.client_host,
            it.client_id,
            partitions,
        ]
    });
    let columns = [
        ("GROUP", 15),
        ("CONSUMER-ID", 15),
        ("HOST", 15),
        ("CLIENT-ID", 15),
        ("#PARTITIONS", 16),
    ];
    print_section(columns, rows.collect())
}

fn print_state(group: GroupDescription, brokers: &[(i32, String)]) -> anyhow::Result<()> {
    let coordinator = brokers
        .iter()
        .find(|(id, _)| *id == group.coordinator.0.get());
    let (id, address) =
        coordinator.context("the group's coordinator does not have this listener")?;
    let row = [
        group.group,
        format!("{address}  ({id})"),
        dash(Some(group.assignor).filter(|it| !it.is_empty())),
        state_name(group.state),
        group.members.len().to_string(),
    ];
    let columns = [
        ("GROUP", 15),
        ("COORDINATOR (ID)", 25),
        ("ASSIGNMENT-STRATEGY", 20),
        ("STATE", 20),
        ("#MEMBERS", 0),
    ];
    Ok(print_section(columns, vec![row])?)
}

/// The variants have Kafka's names.
fn state_name(state: GroupState) -> String {
    format!("{state:?}")
}

fn parse_state(name: &str) -> anyhow::Result<GroupState> {
    let states = group::STATES.map(|(_, state)| state);
    let found = states
        .into_iter()
        .find(|it| state_name(*it).eq_ignore_ascii_case(name.trim()));
    found.ok_or_else(|| {
        anyhow!(
            "Invalid state '{name}'. Valid states are: {}",
            states.map(state_name).join(", ")
        )
    })
}

/// Kafka's script prints its failures to stdout, and exits with 0.
fn print_error(message: &str) -> io::Result<()> {
    writeln!(output::stdout())?;
    writeln!(output::stdout(), "Error: {message}")
}

/// A column's title and least width. A width of 0 means no padding.
type Column = (&'static str, usize);

/// Prints an empty line and a table.
fn print_section<const N: usize>(columns: [Column; N], rows: Vec<[String; N]>) -> io::Result<()> {
    writeln!(output::stdout())?;
    print_table(columns, rows)
}

fn print_table<const N: usize>(columns: [Column; N], mut rows: Vec<[String; N]>) -> io::Result<()> {
    rows.insert(0, columns.map(|(title, _)| title.to_owned()));
    let widths: [usize; N] = std::array::from_fn(|index| match columns[index].1 {
        0 => 0,
        least => rows
            .iter()
            .map(|row| row[index].chars().count())
            .fold(least, usize::max),
    });
    rows.iter().try_for_each(|row| {
        let cells = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}"));
        writeln!(output::stdout(), "{}", Vec::from_iter(cells).join(" "))
    })
}
