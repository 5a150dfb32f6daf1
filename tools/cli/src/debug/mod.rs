//! `corelog debug bundle`: writes one JSON file for a bug report.

mod bundle;
mod http;
mod redaction;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Subcommand;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::admin::watched;
use crate::args::Global;
use crate::output::{self, TextWriter};
use bundle::Bundle;

#[derive(Debug, Subcommand)]
pub(crate) enum DebugCommand {
    /// Write versions, settings, findings, metrics and the controller's last actions to a file.
    ///
    /// The file is JSON. It holds no secret and no record, but names hosts, paths, topics, groups
    /// and users. One running broker is enough: what cannot be collected is listed as missing.
    ///
    /// Needs describe and describe-configs on the cluster and its topics.
    Bundle {
        /// The file, which must not exist [default: corelog-bundle-TIME.json].
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Also read /health and /metrics at a node's `http.listen`. This works while no broker
        /// accepts clients. May be repeated.
        #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
        http: Vec<String>,
    },
}

pub(crate) async fn run(
    command: &DebugCommand,
    global: &Global,
    version: &'static str,
) -> anyhow::Result<ExitCode> {
    let DebugCommand::Bundle { output: path, http } = command;
    let now = jiff::Timestamp::now();
    let by_time = || format!("corelog-bundle-{}.json", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let path: PathBuf = path.clone().unwrap_or_else(by_time);
    let name = path.display().to_string();
    ensure!(
        !path.exists(),
        "{name} exists: name another file with --output"
    );
    let cannot_write = || format!("cannot write {name}");
    // Fails before the collection, which can take a minute.
    drop(temporary_beside(&path).with_context(cannot_write)?);

    let bundle = watched(Bundle::collect(global, http, now, version)).await?;
    let document = redaction::redact(&serde_json::to_string_pretty(&bundle)?);
    write(&path, &document).with_context(cannot_write)?;
    let result = json!({ "file": name, "missing": bundle.missing });
    output::print(global.format, &result, |out| {
        for it in &bundle.missing {
            writeln!(out, "missing: {}: {}", it.part, it.error)?;
        }
        writeln!(
            out,
            "wrote {name}. It holds no secret and no record, but names hosts, paths, topics, groups and users"
        )
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Only its owner can read the file.
fn temporary_beside(path: &Path) -> anyhow::Result<NamedTempFile> {
    let path = std::path::absolute(path)?;
    Ok(NamedTempFile::new_in(path.parent().unwrap_or(&path))?)
}

fn write(path: &Path, document: &str) -> anyhow::Result<()> {
    let mut bytes = Vec::new();
    TextWriter::new(&mut bytes).json(document)?;
    let mut file = temporary_beside(path)?;
    file.write_all(&bytes)?;
    file.persist_noclobber(path)?;
    Ok(())
}
