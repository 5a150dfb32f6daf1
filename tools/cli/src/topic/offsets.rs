//! `corelog topic offsets`: start and end offsets, and offsets by timestamp.

use std::process::ExitCode;

use anyhow::anyhow;
use corelog_client::{Admin, OffsetQuery, Timestamp, TopicPartition};
use serde::Serialize;

use crate::args::Format;
use crate::cluster::AWAY;
use crate::existing;
use crate::moment::{Moment, readable};
use crate::output;
use crate::table::{Table, dash};

#[derive(Serialize)]
struct Offsets {
    topic: String,
    partition: i32,
    /// The log start offset.
    start: i64,
    /// The offset after the newest record.
    end: i64,
    /// The first record at or after `--since`, if that was given and there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<Since>,
}

#[derive(Serialize)]
struct Since {
    offset: i64,
    timestamp: Option<i64>,
}

pub(super) async fn run(
    admin: &Admin,
    names: &[String],
    since: Option<Moment>,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let topics = existing::describe(admin, &names).await?;
    let mut offsets = Vec::new();
    let mut queries = Vec::new();
    let mut code = ExitCode::SUCCESS;
    for topic in topics {
        for partition in topic.partitions {
            let named = TopicPartition::new(topic.name.as_str(), partition.index);
            if partition.leader.is_none() {
                output::print_error(format, &anyhow!("{named}: {AWAY}"));
                code = ExitCode::FAILURE;
                continue;
            }
            if let Some(Moment(millis)) = since {
                queries.push((named, OffsetQuery::Timestamp(Timestamp::new(millis))));
            }
            offsets.push(Offsets {
                topic: topic.name.clone(),
                partition: partition.index.get(),
                start: partition.log_start_offset.get(),
                end: partition.high_watermark.get(),
                since: None,
            });
        }
    }
    let found = admin.list_offsets(&queries).await?;
    // Without a time there is nothing to add.
    for ((partition, _), offsets) in queries.iter().zip(&mut offsets) {
        offsets.since = found[partition].map(|found| Since {
            offset: found.offset.get(),
            timestamp: found.timestamp.map(Timestamp::get),
        });
    }
    output::print(format, &offsets, |out| {
        let mut heads = vec!["TOPIC", "PARTITION", "START", "END"];
        if since.is_some() {
            heads.extend(["SINCE", "TIME"]);
        }
        let mut table = Table::new(&heads);
        for it in &offsets {
            let numbers = [i64::from(it.partition), it.start, it.end].map(|it| it.to_string());
            let mut row: Vec<String> = [it.topic.clone()].into_iter().chain(numbers).collect();
            if since.is_some() {
                let first = it.since.as_ref();
                let time = first.and_then(|it| it.timestamp);
                let time = time.and_then(|time| readable(Timestamp::new(time)));
                let cells = [first.map(|it| it.offset.to_string()), time];
                row.extend(cells.map(dash));
            }
            table.row(row);
        }
        table.write(out, "")
    })?;
    Ok(code)
}
