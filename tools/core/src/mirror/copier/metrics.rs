//! The copier's metrics, in Prometheus's text format.

use std::io::Write;
use std::iter::repeat_n;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use corelog_telemetry::TroubleKind;
use corelog_telemetry::metrics::Findings;

use super::Copier;
use super::topic::Topic;
use crate::mirror::now;
use crate::mirror::state::{MirrorState, State};
use crate::mirror::watch::Snapshot;

/// The body of `/metrics`, which the copier replaces at each interval.
#[derive(Clone, Default)]
pub struct MetricsPage(Arc<Mutex<Bytes>>);

impl MetricsPage {
    pub fn get(&self) -> Bytes {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Reuses the page's memory, which is megabytes with thousands of topics.
    pub(super) fn update(&self, copier: &Copier<'_>) {
        let mut page = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut text = Vec::from(std::mem::take(&mut *page));
        text.clear();
        *page = render(copier, text).into();
    }
}

/// A name, its help, and a topic's value, if it has one.
type TopicMetric = (&'static str, &'static str, fn(&Topic) -> Option<u64>);

const OF_TOPICS: [TopicMetric; 9] = [
    (
        "lag_records",
        "Offsets that the source has and the mirror lacks.",
        |it| {
            it.lag()
                .filter(|_| !it.is_promoted() && it.problem().is_none())
        },
    ),
    (
        "left_behind_records",
        "Offsets that the source has and the promoted topic lacks.",
        |it| it.lag().filter(|_| it.is_promoted()),
    ),
    (
        "time_left_seconds",
        "The time until the lag is gone, while it shrinks.",
        |it| it.progress.seconds_left().filter(|_| it.is_copying()),
    ),
    (
        "source_reached_timestamp_seconds",
        "When all partitions were last fetched.",
        |it| {
            let reached_at = it.partitions.iter().map(|it| it.reached_at).min()??;
            it.is_copying().then_some(reached_at.unsigned_abs() / 1000)
        },
    ),
    (
        "complete_timestamp_seconds",
        "The mirror has all that the source had at this time.",
        |it| {
            let complete_at = it.partitions.iter().map(|it| it.complete_at).min()??;
            Some(complete_at.unsigned_abs() / 1000)
        },
    ),
    (
        "stopped",
        "1 if copying has stopped until an operator acts.",
        |it| (!it.is_promoted()).then(|| it.problem().is_some().into()),
    ),
    (
        "retrying",
        "1 if the last attempt for a partition or for the settings has failed.",
        |it| {
            let has_failed =
                it.failure.is_some() || it.partitions.iter().any(|it| it.failure.is_some());
            Some((has_failed && it.problem().is_none()).into())
        },
    ),
    (
        "copied_bytes_total",
        "Bytes of batches that this process has appended.",
        |it| Some(it.copied_bytes),
    ),
    (
        "skipped_records_total",
        "Offsets that the source deleted before they were copied.",
        |it| Some(it.skipped_offsets),
    ),
];

fn render(copier: &Copier<'_>, mut text: Vec<u8>) -> Vec<u8> {
    for (name, help, value) in [
        (
            "refused_topics",
            "Chosen topics that cannot get a mirror.",
            copier.refusals.borrow().len() as u64,
        ),
        (
            "failing_tasks",
            "How many fail of: comparing topics and ACLs, copying group offsets, reporting.",
            copier.shared_failures().count() as u64,
        ),
        (
            "responses_total",
            "Fetch responses that had something to append.",
            copier.responses.get(),
        ),
    ] {
        declare(&mut text, name, help);
        let _ = writeln!(text, "corelog_mirror_{name} {value}");
    }
    for (name, help, value_of) in OF_TOPICS {
        declare(&mut text, name, help);
        // No character of a topic's name needs an escape.
        for (topic, it) in &copier.topics.borrow().by_name {
            if let Some(value) = value_of(it) {
                let _ = writeln!(text, "corelog_mirror_{name}{{topic=\"{topic}\"}} {value}");
            }
        }
    }
    text.extend(findings(copier).into_text().as_bytes());
    text
}

/// What `corelog mirror status` would find, for each topic. It does not depend on the stored
/// reports, which the copier may be unable to write.
fn findings(copier: &Copier<'_>) -> Findings {
    let (stored, topics) = (copier.state.get(), copier.topics.borrow());
    let mut snapshot = Snapshot {
        at: now(),
        mirrors: Vec::new(),
        state: State::default(),
        error: None,
    };
    let of_topics = topics.by_name.values().filter_map(|topic| {
        let (id, mut state) = (topic.mirror.id, Box::<MirrorState>::default());
        state.report = Some(copier.report(topic, snapshot.at));
        if let Some(stored) = stored.mirrors.get(&id) {
            state.skipped.clone_from(&stored.skipped);
        }
        snapshot.state.mirrors = [(id, state)].into();
        Some(snapshot.problem_of(&topic.mirror)?.0)
    });
    let refused = repeat_n(TroubleKind::MirrorStopped, copier.refusals.borrow().len());
    of_topics.chain(refused).collect()
}

fn declare(text: &mut Vec<u8>, name: &str, help: &str) {
    let kind = if name.ends_with("_total") {
        "counter"
    } else {
        "gauge"
    };
    let _ = writeln!(text, "# HELP corelog_mirror_{name} {help}");
    let _ = writeln!(text, "# TYPE corelog_mirror_{name} {kind}");
}
