//! The reports of targets that were measured in turn.

use super::outcome::Outcome;
use super::{Report, clients};

pub(crate) struct Rounds {
    /// Of the targets.
    pub(crate) names: Vec<String>,
    /// Each round has one report of each target.
    pub(crate) reports: Vec<Vec<Report>>,
    /// What ended the rounds early, if their reports do not say it.
    pub(crate) ending: Outcome,
}

/// Whether each report has one durability, and not all have the same.
pub(crate) fn durabilities_differ(reports: &[&Report]) -> bool {
    let measured = reports
        .iter()
        .filter(|it| !it.has_failed() || it.durability().is_some());
    let all: Option<Vec<_>> = measured.map(|it| it.durability()).collect();
    all.is_some_and(|all| all.iter().any(|it| *it != all[0]))
}

/// What, other than the brokers' speed, may explain a difference between these runs.
pub(crate) fn differences(reports: &[&Report]) -> Vec<&'static str> {
    let any =
        |differ: fn(&Report, &Report) -> bool| reports.iter().any(|it| differ(reports[0], it));
    let all = [
        (
            durabilities_differ(reports),
            "The durabilities differ. --durability sets one for all.",
        ),
        (
            any(|a, b| {
                a.replication
                    .zip(b.replication)
                    .is_some_and(|(a, b)| a.factor != b.factor)
            }),
            "The replication factors differ. --replication-factor sets one for all.",
        ),
        (
            any(|a, b| clients::differ(&a.clients, &b.clients)),
            "The clients or their settings differ.",
        ),
        (any(workloads_differ), "The workloads differ."),
    ];
    all.into_iter()
        .filter_map(|(is_so, text)| is_so.then_some(text))
        .collect()
}

pub(super) fn workloads_differ(ours: &Report, theirs: &Report) -> bool {
    let load = |report: &Report| {
        let of_workloads = report.workloads.iter().map(|it| &it.settings);
        let settings = of_workloads.chain([&report.settings]).map(|it| {
            (
                it.record_bytes,
                it.partitions,
                it.producers,
                it.consumers,
                it.acks.clone(),
                it.compression.clone(),
            )
        });
        (
            Vec::from_iter(settings),
            report.openmessaging.as_ref().map(|it| it.load.clone()),
        )
    };
    load(ours) != load(theirs)
}
