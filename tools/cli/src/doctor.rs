//! `corelog doctor`: checks whether this machine can run a broker.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use corelog_config::{BrokerConfig, ConfigLayers, Cores, IoEngineChoice, MemoryAccount};
use corelog_runtime::{IoEngine, ResourceLimits, Severity, available_cpus, probe_machine_for};
use serde::Serialize;

use crate::args::{DoctorArguments, Format};
use crate::output;

#[derive(Serialize)]
struct Report {
    data_dir: PathBuf,
    can_run: bool,
    findings: Vec<Finding>,
    memory: Memory,
}

#[derive(Serialize)]
struct Memory {
    limit_bytes: u64,
    total_bytes: u64,
    parts: BTreeMap<&'static str, u64>,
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
    let mut machine = probe_machine_for(engine, &data_dir);
    let config = settings(arguments.config.as_deref()).unwrap_or_else(|error| {
        output::print_stderr(format_args!(
            "corelog: warning: the memory account assumes the default settings: {error:#}"
        ));
        BrokerConfig::default()
    });
    let account = memory_account(&config);
    machine.findings.extend(memory_findings(&account, &config));
    let can_run = machine.blockers().next().is_none();
    let report = Report {
        data_dir,
        can_run,
        memory: Memory {
            limit_bytes: account.limit(),
            total_bytes: account.total(),
            parts: account.parts().into_iter().collect(),
        },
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
        read_file(&mut layers, path)?;
    }
    Ok(match layers.io_engine() {
        IoEngineChoice::IoUring => Some(IoEngine::IoUring),
        IoEngineChoice::Epoll => Some(IoEngine::Epoll),
        _ => None,
    })
}

fn read_file(layers: &mut ConfigLayers, path: &Path) -> anyhow::Result<()> {
    let name = path.display().to_string();
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {name}"))?;
    Ok(layers.file_of_any_format(&name, &bytes)?)
}

/// The settings of a broker with this file and this environment.
fn settings(file: Option<&Path>) -> anyhow::Result<BrokerConfig> {
    let mut layers = ConfigLayers::new();
    if let Some(path) = file {
        read_file(&mut layers, path)?;
    }
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let variables = Vec::from_iter(variables);
    layers.environment(variables.clone())?;
    // The image sets this.
    if std::env::var("CORELOG_KAFKA_ENVIRONMENT").is_ok_and(|it| it == "true") {
        layers.kafka_environment(variables)?;
    }
    Ok(layers.build()?)
}

fn memory_account(config: &BrokerConfig) -> MemoryAccount {
    let (limits, cpus) = (ResourceLimits::read(), available_cpus());
    let cores = config.cores.choose(&cpus).unwrap_or(cpus).len();
    let quota = limits.cpus.filter(|_| config.cores == Cores::All);
    MemoryAccount::new(
        config,
        limits.memory,
        cores.min(quota.unwrap_or(cores)).max(1),
    )
}

/// None is a blocker: the broker may get other flags, or run under another limit than this command.
fn memory_findings(
    account: &MemoryAccount,
    config: &BrokerConfig,
) -> Vec<corelog_runtime::Finding> {
    let finding = |severity, (what, mend)| corelog_runtime::Finding {
        severity,
        what,
        mend,
    };
    let mut warnings = account.warnings(config);
    warnings.extend(account.shortage().map(|it| {
        let what = format!(
            "Under this memory limit a broker does not start{}.",
            it.because
        );
        (what, format!("It needs at least {} MiB.", it.needed_mib))
    }));
    let mut findings = vec![finding(
        Severity::Info,
        (account.to_string(), String::new()),
    )];
    findings.extend(
        warnings
            .into_iter()
            .map(|it| finding(Severity::Warning, it)),
    );
    findings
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
