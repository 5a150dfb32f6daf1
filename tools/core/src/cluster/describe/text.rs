//! Text output of `corelog cluster describe`.

use std::io;

use indicatif::HumanBytes;

use super::{Overview, State};
use crate::output::TextWriter;
use crate::table::{Table, dash};

pub(super) fn write(overview: &Overview, out: &mut TextWriter) -> io::Result<()> {
    let id = &overview.cluster_id;
    match overview.controller {
        Some(controller) => writeln!(out, "cluster {id}, controller: broker {controller}")?,
        None => writeln!(out, "cluster {id}, no controller")?,
    }
    writeln!(
        out,
        "{} topics, {} partitions, {} bytes; {} partitions without a leader, {} with replicas that are behind",
        overview.topics,
        overview.partitions,
        overview.size_bytes,
        overview.partitions_without_leader,
        overview.partitions_not_in_sync
    )?;
    for table in [brokers(overview), shards(overview)] {
        writeln!(out)?;
        table.write(out, "  ")?;
    }
    overview.write_forecasts(out)?;
    let quorum = &overview.quorum;
    writeln!(out)?;
    writeln!(
        out,
        "quorum as node {} sees it: term {}, {} entries committed",
        quorum.seen_by, quorum.term, quorum.committed
    )?;
    members(overview).write(out, "  ")?;
    if let Some(balance) = overview
        .balance
        .as_ref()
        .filter(|_| overview.brokers.len() > 1)
    {
        writeln!(out)?;
        balance.write(out)?;
    }
    for finding in &overview.findings {
        finding.write(out)?;
    }
    Ok(())
}

fn brokers(overview: &Overview) -> Table {
    let mut table = Table::new(&[
        "BROKER",
        "ADDRESS",
        "STATE",
        "RACK",
        "VERSION",
        "LEADERS",
        "BYTES",
        "REPLICAS",
        "BEHIND",
        "LAG",
        "DISK FREE",
    ]);
    for broker in &overview.brokers {
        let state = match broker.state {
            State::Live if broker.copies.draining => "draining",
            State::Live => "live",
            State::Fenced => "fenced",
            State::Unreachable => "unreachable",
        };
        table.row([
            broker.id.to_string(),
            broker.address(),
            state.to_owned(),
            dash(broker.rack.as_ref()),
            dash(broker.version.as_ref()),
            broker.leaders.to_string(),
            broker.size_bytes.to_string(),
            dash(overview.feature_level.map(|_| broker.copies.replicas)),
            dash(
                overview
                    .feature_level
                    .map(|_| broker.copies.replicas_not_in_sync),
            ),
            dash(broker.copies.lag_records),
            dash(broker.copies.disk_free_bytes.map(HumanBytes)),
        ]);
    }
    table
}

fn shards(overview: &Overview) -> Table {
    let mut table = Table::new(&["BROKER", "SHARD", "PARTITIONS", "BYTES"]);
    for broker in overview.brokers.iter().filter(|it| it.state == State::Live) {
        for shard in &broker.shards {
            table.row([
                broker.id.to_string(),
                shard.shard.to_string(),
                shard.partitions.to_string(),
                shard.size_bytes.to_string(),
            ]);
        }
    }
    table
}

fn members(overview: &Overview) -> Table {
    let mut table = Table::new(&["NODE", "ADDRESS", "ROLE", "ENTRIES", "BEHIND", "LAST HEARD"]);
    let committed = overview.quorum.committed;
    for member in &overview.quorum.members {
        let role = match member.voter {
            true if overview.controller == Some(member.id) => "controller",
            true => "voter",
            false => "learner",
        };
        table.row([
            member.id.to_string(),
            dash(member.address.as_ref()),
            role.to_owned(),
            dash(member.holds),
            dash(member.holds.map(|holds| committed.saturating_sub(holds))),
            dash(
                member
                    .silent_ms
                    .map(|ms| format!("{}.{} s ago", ms / 1000, ms % 1000 / 100)),
            ),
        ]);
    }
    table
}
