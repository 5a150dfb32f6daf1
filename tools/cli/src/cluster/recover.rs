//! `corelog cluster recover`: offline recovery from the permanent loss of a majority of voters.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use corelog_cli_core::ownership::OwnerGuard;
use corelog_datadir::metadata_copy::MetadataCopy;
use corelog_protocol::BrokerId;
use serde::Serialize;

use super::listed;
use crate::args::Format;
use crate::output::TextWriter;
use crate::table::Table;
use crate::{confirmation, output};

#[derive(Debug, Args)]
pub(crate) struct RecoverArguments {
    /// The data directory of a stopped node. If repeated, the most up-to-date one becomes the
    /// cluster and the others are prepared to join it.
    #[arg(long, value_name = "DIR", required = true)]
    data_dir: Vec<PathBuf>,
    /// Prepare the directories to join a cluster recovered from another node. Their partitions are
    /// kept.
    #[arg(long)]
    join: bool,
    /// Show each node's term and index and the plan, without changing anything.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Serialize)]
struct Plan {
    cluster_id: String,
    copies: Vec<Planned>,
    /// Members whose directories were not given.
    other_members: Vec<i32>,
    done: bool,
}

#[derive(Serialize)]
struct Planned {
    data_dir: String,
    broker: i32,
    term: u64,
    index: u64,
    committed_index: u64,
    voters: Vec<i32>,
    topics: usize,
    /// Whether this node becomes the single-node cluster that the others join.
    chosen: bool,
}

pub(crate) fn run(arguments: &RecoverArguments, format: Format) -> anyhow::Result<ExitCode> {
    let directories = arguments.data_dir.iter();
    let _owners: Vec<_> = directories.map(|it| OwnerGuard::new(it)).collect();
    let mut copies = open(&arguments.data_dir)?;
    let chosen = if arguments.join {
        None
    } else {
        Some(furthest(&copies)?)
    };
    let mut plan = Plan::new(&copies, chosen);
    let asks = !arguments.yes && !arguments.dry_run;
    match format {
        Format::Text => plan.write(&mut output::stdout())?,
        Format::Json if asks => plan.write(&mut output::stderr())?,
        Format::Json => {}
    }
    if !arguments.dry_run {
        if asks {
            confirmation::ask()?;
        }
        // Convert the chosen copy last, so that a rerun after an interruption chooses it again.
        let chosen = chosen.map(|position| copies.remove(position));
        copies
            .into_iter()
            .try_for_each(MetadataCopy::prepare_to_join)?;
        chosen.map(MetadataCopy::make_cluster_of_one).transpose()?;
        plan.done = true;
    }
    let printed = output::print(format, &plan, |out| plan.write_end(out));
    output::finish(printed, ExitCode::SUCCESS)
}

fn open(directories: &[PathBuf]) -> anyhow::Result<Vec<MetadataCopy>> {
    let mut seen = BTreeSet::new();
    let mut copies: Vec<MetadataCopy> = Vec::new();
    for dir in directories {
        let shown = dir.display();
        let path = dir.canonicalize();
        if !seen.insert(path.with_context(|| format!("cannot find `{shown}`"))?) {
            continue;
        }
        let copy = MetadataCopy::open(dir)?;
        let cluster = &copy.reach().cluster_id;
        if let Some(first) = copies
            .first()
            .filter(|it| it.reach().cluster_id != *cluster)
        {
            bail!(
                "`{}` belongs to cluster {}, `{shown}` to cluster {cluster}: give the folders of one cluster",
                first.folder().display(),
                first.reach().cluster_id
            );
        }
        copies.push(copy);
    }
    Ok(copies)
}

/// Applies Raft's election rule: the log with the highest term, then the highest index, holds every
/// entry that any copy knows to be committed. Ties go to the first.
fn furthest(copies: &[MetadataCopy]) -> anyhow::Result<usize> {
    let reaches = copies.iter().map(MetadataCopy::reach).enumerate();
    let furthest = reaches.rev().max_by_key(|(_, it)| (it.term, it.index));
    let furthest = furthest.filter(|(_, it)| it.index > 0);
    let (position, _) = furthest.context(
        "no directory given was ever sent its cluster's metadata: recover from another node's directory",
    )?;
    Ok(position)
}

impl Plan {
    fn new(copies: &[MetadataCopy], chosen: Option<usize>) -> Self {
        let is_given = |broker: &BrokerId| copies.iter().any(|it| it.reach().broker == *broker);
        let reach = copies[chosen.unwrap_or(0)].reach();
        let others = reach.members.iter().filter(|broker| !is_given(broker));
        let planned = |(position, copy): (usize, &MetadataCopy)| {
            let reach = copy.reach();
            Planned {
                data_dir: copy.folder().display().to_string(),
                broker: reach.broker.get(),
                term: reach.term,
                index: reach.index,
                committed_index: reach.committed_index,
                voters: reach.voters.iter().map(|broker| broker.get()).collect(),
                topics: reach.topics,
                chosen: chosen == Some(position),
            }
        };
        Self {
            cluster_id: reach.cluster_id.clone(),
            copies: copies.iter().enumerate().map(planned).collect(),
            other_members: others.map(|broker| broker.get()).collect(),
            done: false,
        }
    }

    fn chosen(&self) -> Option<&Planned> {
        self.copies.iter().find(|copy| copy.chosen)
    }

    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        writeln!(out, "cluster {}", self.cluster_id)?;
        let mut table = Table::new(&[
            "DIRECTORY",
            "BROKER",
            "TERM",
            "INDEX",
            "COMMITTED",
            "VOTERS",
            "TOPICS",
            "WILL",
        ]);
        for copy in &self.copies {
            table.row([
                copy.data_dir.clone(),
                copy.broker.to_string(),
                copy.term.to_string(),
                copy.index.to_string(),
                copy.committed_index.to_string(),
                listed(&copy.voters),
                copy.topics.to_string(),
                (if copy.chosen { "lead alone" } else { "join" }).to_owned(),
            ]);
        }
        table.write(out, "  ")?;
        let Some(chosen) = self.chosen() else {
            writeln!(
                out,
                "A directory that joins gives up its vote and its copy of the metadata, and keeps its partitions."
            )?;
            return writeln!(
                out,
                "Those of topics that the cluster does not know go to quarantine."
            );
        };
        writeln!(
            out,
            "Broker {} becomes the only voter, with all entries up to {}, committed or not.",
            chosen.broker, chosen.index
        )?;
        writeln!(
            out,
            "Lost: what the cluster decided after that. Topics created since are gone with their records, topics"
        )?;
        writeln!(out, "deleted since come back empty, and settings go back.")?;
        writeln!(
            out,
            "Deleted users, old passwords and withdrawn ACLs may come back too: check them afterwards."
        )?;
        if !self.other_members.is_empty() {
            writeln!(
                out,
                "Not seen here: the directories of brokers {}. If one of them is left, compare it first (--dry-run): recover",
                listed(&self.other_members)
            )?;
            writeln!(
                out,
                "from the highest term, and of those from the highest index. None of them may run as it is: two old"
            )?;
            writeln!(out, "voters would be a second cluster.")?;
        }
        Ok(())
    }

    fn write_end(&self, out: &mut TextWriter) -> io::Result<()> {
        if !self.done {
            return writeln!(out, "Nothing was changed.");
        }
        let Some(chosen) = self.chosen() else {
            return writeln!(
                out,
                "Done. Start with the recovered node in `cluster.nodes`."
            );
        };
        writeln!(
            out,
            "Done. Start broker {}, then the others.",
            chosen.broker
        )?;
        if !self.other_members.is_empty() {
            writeln!(
                out,
                "For each of brokers {}: if its directory is left, run `corelog cluster recover --join --data-dir DIR`",
                listed(&self.other_members)
            )?;
            writeln!(
                out,
                "before it starts; if not, run `corelog topic elect --unclean`, and then"
            )?;
            writeln!(out, "`corelog broker remove ID --abandon-partitions`.")?;
        }
        Ok(())
    }
}
