//! The workloads that are built in.

use anyhow::{Result, bail};

/// A workload file of this program.
pub(crate) struct Preset {
    pub(crate) name: &'static str,
    /// The file, which opens with a comment that says what it measures.
    pub(crate) text: &'static str,
}

macro_rules! presets {
    ($($name:literal),* $(,)?) => {
        &[$(Preset {
            name: $name,
            text: include_str!(concat!("../../../../workloads/", $name, ".toml")),
        }),*]
    };
}

pub(crate) const PRESETS: &[Preset] = presets![
    "produce",
    "consume",
    "end-to-end",
    "commit-latency",
    "many-partitions",
    "fan-out",
    "mixed",
    "rebalance",
    "steady",
    "many-clients",
    "full-speed",
];

impl Preset {
    /// # Errors
    /// There is none of that name.
    pub(crate) fn find(name: &str) -> Result<&'static Self> {
        if let Some(preset) = PRESETS.iter().find(|preset| preset.name == name) {
            return Ok(preset);
        }
        let names: Vec<_> = PRESETS.iter().map(|preset| preset.name).collect();
        bail!(
            "there is no workload `{name}`, only {}; the name of a file ends with .toml or .yaml",
            names.join(", ")
        )
    }

    /// What it measures, in a line.
    fn about(&self) -> &'static str {
        let first = self.text.lines().next().unwrap_or_default();
        first.trim_start_matches(['#', ' '])
    }
}

/// A line for each.
pub(crate) fn list() -> String {
    let line = |preset: &Preset| format!("{:<16} {}\n", preset.name, preset.about());
    PRESETS.iter().map(line).collect()
}
