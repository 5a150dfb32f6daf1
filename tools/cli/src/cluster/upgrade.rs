//! `corelog cluster upgrade`: shows an upgrade's progress and finalizes it.

use std::io;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use corelog_client::Admin;
use serde::Serialize;

use super::listed;
use crate::admin::{connect, watched};
use crate::args::Global;
use crate::output::TextWriter;
use crate::table::{Table, dash};
use crate::{confirmation, output};

#[derive(Debug, Args)]
pub(crate) struct UpgradeArguments {
    /// Raise the feature level to the highest that all brokers support. Downgrading is impossible
    /// afterwards.
    #[arg(long)]
    finalize: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, requires = "finalize")]
    yes: bool,
}

#[derive(Serialize)]
struct Upgrade {
    feature_level: u16,
    /// The highest level that any broker supports.
    newest_feature_level: u16,
    nodes: Vec<Node>,
}

#[derive(Serialize)]
struct Node {
    id: i32,
    version: Option<String>,
    /// A dedicated controller reports this only to the active controller.
    highest_feature_level: Option<u16>,
    controller: bool,
}

pub(super) async fn run(arguments: &UpgradeArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let mut upgrade = watched(Upgrade::of(&admin)).await?;
    let newest = upgrade.newest_feature_level;
    if arguments.finalize && upgrade.feature_level < newest {
        let older = upgrade.older();
        if !older.is_empty() {
            bail!(
                "brokers that do not know feature level {newest}: {}. Start them with the new program, or remove them",
                listed(older)
            );
        }
        if !arguments.yes {
            output::print_stderr(format_args!(
                "At feature level {newest}, no node of this cluster can go back to a program that does not know it."
            ));
            confirmation::ask()?;
        }
        watched(admin.finalize_upgrade(newest)).await?;
        upgrade.feature_level = newest;
    }
    let printed = output::print(global.format, &upgrade, |out| upgrade.write(out));
    output::finish(printed, ExitCode::SUCCESS)
}

impl Upgrade {
    async fn of(admin: &Admin) -> anyhow::Result<Self> {
        let status = admin.cluster_status().await?;
        let replicas = admin.describe_replicas(Some(&[])).await;
        let replicas = replicas
            .context("no broker tells the feature level; perhaps none runs the new program yet")?;
        let nodes = status.members.into_iter().map(|member| {
            let broker = replicas.brokers.iter().find(|it| it.id == member.id);
            Node {
                id: member.id.get(),
                version: member.version,
                highest_feature_level: broker.map(|it| it.highest_feature_level),
                controller: status.controller == Some(member.id),
            }
        });
        let known = replicas.brokers.iter().map(|it| it.highest_feature_level);
        Ok(Self {
            feature_level: replicas.feature_level,
            newest_feature_level: known.fold(replicas.feature_level, u16::max),
            nodes: nodes.collect(),
        })
    }

    /// The brokers that keep the level from being raised.
    fn older(&self) -> Vec<i32> {
        let is_older = |it: &&Node| {
            it.highest_feature_level
                .is_some_and(|level| level < self.newest_feature_level)
        };
        self.nodes.iter().filter(is_older).map(|it| it.id).collect()
    }

    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let mut table = Table::new(&["NODE", "VERSION", "KNOWS LEVEL", ""]);
        for node in &self.nodes {
            table.row([
                node.id.to_string(),
                dash(node.version.as_ref()),
                dash(node.highest_feature_level),
                if node.controller { "controller" } else { "" }.to_owned(),
            ]);
        }
        table.write(out, "")?;
        let (level, newest, older) = (self.feature_level, self.newest_feature_level, self.older());
        let state = format!("the cluster is at feature level {level}");
        if level == newest {
            writeln!(out, "{state}, the highest that its brokers know")
        } else if older.is_empty() {
            writeln!(
                out,
                "{state}; `corelog cluster upgrade --finalize` raises it to {newest}, which ends the way back"
            )
        } else {
            writeln!(
                out,
                "{state}; brokers that do not know level {newest} yet: {}",
                listed(older)
            )
        }
    }
}
