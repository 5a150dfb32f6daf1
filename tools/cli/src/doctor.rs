//! `corelog doctor`: checks whether this machine can run a broker.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use corelog_config::{BrokerConfig, ConfigLayers, IoEngineChoice, MemoryAccount};
use corelog_datadir::core_choice::CoreChoice;
use corelog_datadir::data_dir::{IMPORT, STATE_DIRS, defaults_to_physical_cores, has_properties};
use corelog_runtime::{
    IoEngine, ResourceLimits, Severity, Topology, available_cpus, probe_machine_for,
    probe_permissions,
};
use serde::Serialize;

use crate::args::{DoctorArguments, Format};
use crate::output;

#[derive(Serialize)]
struct Report {
    data_dir: PathBuf,
    can_run: bool,
    findings: Vec<Finding>,
    memory: Memory,
    shards: usize,
    /// In the order of the shards. Empty if they are not pinned.
    pinned_cpus: Vec<usize>,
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
    let limits = ResourceLimits::read();
    let dir = match arguments.data_dir == Path::new(".") && config.is_chosen("data.dir") {
        true => &config.data_dir,
        false => &arguments.data_dir,
    };
    machine.findings.extend(check_data_dir(dir));
    let cores = choose_cores(dir, &config, limits, &mut machine.findings)?;
    let account = MemoryAccount::new(&config, limits.memory, cores.max_shards());
    let shards = account.shards();
    machine.findings.push(finding(
        Severity::Info,
        (cores.describe(shards), String::new()),
    ));
    machine.findings.extend(memory_findings(&account, &config));
    let can_run = machine.blockers().next().is_none();
    let report = Report {
        data_dir,
        can_run,
        shards,
        pinned_cpus: cores.pinned(shards).unwrap_or_default().to_vec(),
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
    // The message has its cause already.
    (layers.environment(variables.clone())).map_err(|it| anyhow::anyhow!("{it}"))?;
    // The image sets this.
    if std::env::var("CORELOG_KAFKA_ENVIRONMENT").is_ok_and(|it| it == "true") {
        layers.kafka_environment(variables)?;
    }
    Ok(layers.build()?)
}

fn check_data_dir(dir: &Path) -> Option<corelog_runtime::Finding> {
    if has_properties(dir) || dir.join(IMPORT).exists() {
        // The probe of the file system reports a data directory that cannot be used at all.
        return probe_permissions(dir, &[&STATE_DIRS[..], &[IMPORT]].concat()).ok()?;
    }
    // Without its last slash, the path of a file or a dangling link is found too.
    let dir = PathBuf::from_iter(dir);
    let nearest = dir.ancestors().find(|it| it.symlink_metadata().is_ok())?;
    let is_in_the_way = match nearest.metadata() {
        Ok(found) => !found.is_dir(),
        // The broker's user may be allowed to follow the link.
        Err(error) => error.kind() != ErrorKind::PermissionDenied,
    };
    let what = format!("{} is no directory, and no link to one.", nearest.display());
    let mend =
        "If it links to a volume, mount that. Otherwise choose another data directory.".to_owned();
    is_in_the_way.then(|| finding(Severity::Blocker, (what, mend)))
}

/// What it cannot find out becomes a warning, since the broker may run as another user and on other
/// CPUs than this command.
fn choose_cores(
    dir: &Path,
    config: &BrokerConfig,
    limits: ResourceLimits,
    findings: &mut Vec<corelog_runtime::Finding>,
) -> anyhow::Result<CoreChoice> {
    let mut warn =
        |what, mend: &str| findings.push(finding(Severity::Warning, (what, mend.to_owned())));
    let is_physical = defaults_to_physical_cores(dir).unwrap_or_else(|error| {
        let what = format!("The choice of cores assumes a new data directory: {error}.");
        warn(what, "Run this command as the broker's user.");
        true
    });
    let topology = Topology::read(&available_cpus());
    let choose =
        |config: &BrokerConfig| CoreChoice::new(config, &topology, limits.cpus, is_physical);
    Ok(choose(config).or_else(|error| {
        let what = format!("On these CPUs a broker does not start: {error}.");
        warn(what, "Change `cores`. The next lines assume its default.");
        choose(&BrokerConfig::default())
    })?)
}

fn finding(severity: Severity, (what, mend): (String, String)) -> corelog_runtime::Finding {
    corelog_runtime::Finding {
        severity,
        what,
        mend,
    }
}

/// None is a blocker: the broker may get other flags, or run under another limit than this command.
fn memory_findings(
    account: &MemoryAccount,
    config: &BrokerConfig,
) -> Vec<corelog_runtime::Finding> {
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
