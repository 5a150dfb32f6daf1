//! `corelog doctor`: checks whether this machine can run a broker.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use corelog_config::{ConfigLayers, IoEngineChoice};
use corelog_runtime::{IoEngine, Severity, probe_machine_for};
use serde::Serialize;

use crate::args::{DoctorArguments, Format};
use crate::output;

#[derive(Serialize)]
struct Report {
    data_dir: PathBuf,
    can_run: bool,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct Finding {
    severity: &'static str,
    what: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    mend: String,
}

pub(crate) fn run(arguments: &DoctorArguments, format: Format) -> anyhow::Result<ExitCode> {
    let data_dir = nearest_existing(&arguments.data_dir);
    let engine = demanded_engine(arguments.config.as_deref()).unwrap_or_else(|error| {
        output::print_stderr(format_args!(
            "corelog: warning: assuming io.engine=auto: {error:#}"
        ));
        None
    });
    let machine = probe_machine_for(engine, &data_dir);
    let can_run = machine.blockers().next().is_none();
    let report = Report {
        data_dir,
        can_run,
        findings: machine
            .findings
            .into_iter()
            .map(|finding| Finding {
                severity: name_of(finding.severity),
                what: finding.what,
                mend: finding.mend,
            })
            .collect(),
    };
    output::print(format, &report, |out| {
        for finding in &report.findings {
            writeln!(out, "{:8} {}", finding.severity, finding.what)?;
            if !finding.mend.is_empty() {
                writeln!(out, "{:8} -> {}", "", finding.mend)?;
            }
        }
        let verdict = if can_run {
            "A broker can run here."
        } else {
            "A broker cannot run here until the blockers are mended."
        };
        writeln!(out, "{verdict}")
    })?;
    Ok(if can_run {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}

fn demanded_engine(file: Option<&Path>) -> anyhow::Result<Option<IoEngine>> {
    const VARIABLE: &str = "CORELOG_IO_ENGINE";
    let mut layers = ConfigLayers::new();
    if let Ok(value) = std::env::var(VARIABLE) {
        layers.environment([(VARIABLE.to_owned(), value)])?;
    } else if let Some(path) = file {
        let name = path.display().to_string();
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
        layers.file_of_any_format(&name, &bytes)?;
    }
    Ok(match layers.io_engine() {
        IoEngineChoice::IoUring => Some(IoEngine::IoUring),
        IoEngineChoice::Epoll => Some(IoEngine::Epoll),
        _ => None,
    })
}

fn name_of(severity: Severity) -> &'static str {
    match severity {
        Severity::Info => "ok",
        Severity::Warning => "warning",
        Severity::Blocker => "blocker",
    }
}

/// The directory itself need not exist yet; its file system does.
fn nearest_existing(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute
        .ancestors()
        .find(|ancestor| ancestor.is_dir())
        .map_or_else(|| PathBuf::from("/"), Path::to_owned)
}
