//! Finds the mirrors' problems in what the copiers have reported, for `status` and the console.

use std::cell::RefCell;
use std::collections::HashMap;
use std::time::Duration;

use corelog_client::{Admin, AdminError, Mirror};
use corelog_collections::DynSort;
use corelog_telemetry::TroubleKind;
use futures_util::future::LocalBoxFuture;
use indicatif::HumanDuration;

use super::problem::{Problem, describe_skipped};
use super::state::{Report, SILENCE_MS, State};
use super::{Millis, now, some_of, state_topic, time_of};

const RETRIED: &str = "the copier continues by itself once the cause is gone; if the source is \
    lost, run `corelog mirror failover`";
const START_COPIER: &str = "check that `corelog mirror run` runs, selects the topic, and can write \
    to this cluster";

/// How long skipped records are a finding. Nothing brings them back.
const SKIPPED_MS: Millis = 24 * 3_600_000;

/// The mirrors and their state at one moment.
pub struct Snapshot {
    pub at: Millis,
    pub mirrors: Vec<Mirror>,
    pub state: State,
    /// Why `state` may be outdated.
    pub error: Option<String>,
}

/// One problem, of one or more topics.
pub struct Finding {
    pub kind: TroubleKind,
    pub topics: Vec<String>,
    pub what: String,
    pub remedy: String,
}

impl Snapshot {
    /// Reads only what the copiers have written since `previous`.
    pub fn take<'a>(
        admin: &'a Admin,
        previous: Option<&'a Self>,
    ) -> LocalBoxFuture<'a, Result<Self, AdminError>> {
        Box::pin(async move {
            let mut mirrors = admin.mirrors().await?;
            // A topic whose reversal was given up is an ordinary one again.
            mirrors.retain(|it| it.source_topic_id != it.id || it.is_being_reversed());
            let state = RefCell::new(previous.map(|it| it.state.clone()).unwrap_or_default());
            let error = state_topic::read(admin, &state)
                .await
                .err()
                .map(|it| format!("{it:#}"));
            Ok(Self {
                at: now(),
                mirrors,
                state: state.into_inner(),
                error,
            })
        })
    }

    /// Keeps only these topics, unless there are none.
    pub fn narrow(&mut self, topics: &[String]) {
        if !topics.is_empty() {
            self.mirrors.retain(|it| topics.contains(&it.name));
            self.state
                .refusals
                .retain(|(_, topic), _| topics.contains(topic));
        }
    }

    /// The topics of which a running copier cannot create a mirror.
    pub fn refusals(&self) -> impl Iterator<Item = (&String, &Problem)> {
        let recent = self
            .state
            .refusals
            .iter()
            .filter(|(_, it)| self.age(it.at).is_none());
        let mut recent = Vec::from_iter(recent);
        recent.dyn_sort_by_key(|it| it.0);
        recent
            .into_iter()
            .map(|((_, topic), it)| (topic, &it.problem))
    }

    /// Topics with the same problem share a finding.
    pub fn findings(&self) -> Vec<Finding> {
        let refused = self.refusals().map(|(topic, it)| {
            let problem = Problem::new(format!("not copied: {}", it.what), &it.remedy);
            (topic, (TroubleKind::MirrorStopped, problem))
        });
        let found = self
            .mirrors
            .iter()
            .filter_map(|it| Some((&it.name, self.problem_of(it)?)));
        let (mut findings, mut places) = (Vec::new(), HashMap::new());
        for (topic, (kind, Problem { what, remedy })) in found.chain(refused) {
            let place = *places.entry(what.clone()).or_insert(findings.len());
            if place == findings.len() {
                findings.push(Finding {
                    kind,
                    topics: Vec::new(),
                    what,
                    remedy,
                });
            }
            findings[place].topics.push(topic.clone());
        }
        for it in &mut findings {
            let plural = if it.topics.len() == 1 { "" } else { "s" };
            it.what = format!("mirror{plural} {}: {}", some_of(&it.topics), it.what);
        }
        findings.dyn_sort_by_key(|it| it.kind);
        findings
    }

    pub fn problem_of(&self, mirror: &Mirror) -> Option<(TroubleKind, Problem)> {
        let stalled = |what, remedy| Some((TroubleKind::MirrorStalled, Problem::new(what, remedy)));
        let report = self.state.report(mirror.id);
        if mirror.promoted_epoch.is_some() {
            // A promoted topic needs neither its copier nor its source.
            let report = self.report_since_promotion(mirror)?;
            return Some((TroubleKind::MirrorIncomplete, report.left_behind()?));
        }
        if mirror.is_being_reversed() {
            return Some((TroubleKind::MirrorStopped, Problem::being_reversed()));
        }
        if let Some(stop) = self.state.stop(mirror.id) {
            return Some((TroubleKind::MirrorStopped, stop.clone()));
        }
        if let Some(error) = &self.error {
            return stalled(
                error.clone(),
                "check that `__corelog_mirror` is online, and that this user may read it",
            );
        }
        let Some(report) = report else {
            return stalled("no copier has reported yet".to_owned(), START_COPIER);
        };
        if let Some(age) = self.age(report.at) {
            return stalled(
                format!("the copier has been silent for {age}"),
                START_COPIER,
            );
        }
        if let Some(failure) = &report.failure
            && let Some(age) = self.age(failure.since)
        {
            return stalled(
                format!("copying has failed for {age}: {}", failure.message),
                RETRIED,
            );
        }
        if let Some(age) = report.reached_at.and_then(|it| self.age(it)) {
            return stalled(format!("the source was last reached {age} ago"), RETRIED);
        }
        if let (Some(complete_at), None) = (report.complete_at, report.seconds_left)
            && self.age(complete_at).is_some()
        {
            return stalled(
                format!(
                    "it was last complete as of {}, and its lag does not shrink",
                    time_of(complete_at)
                ),
                "raise --rate or the copier's quota at the source, or divide the topics among several copiers",
            );
        }
        Some((TroubleKind::MirrorIncomplete, self.skipped(mirror)?))
    }

    /// A running copier's report on a promoted topic, once it has compared the topic with its source.
    pub fn report_since_promotion(&self, mirror: &Mirror) -> Option<&Report> {
        let report = self.state.report(mirror.id);
        report.filter(|it| it.promoted_ends.is_some() && self.age(it.at).is_none())
    }

    fn skipped(&self, mirror: &Mirror) -> Option<Problem> {
        let skipped = self.state.mirrors.get(&mirror.id)?.skipped.iter();
        let (index, latest) = skipped.max_by_key(|(index, it)| (it.at, **index))?;
        latest.at.filter(|it| self.at - it < SKIPPED_MS)?;
        Some(Problem::new(
            format!(
                "in partition {index}, {}",
                describe_skipped(latest.start_offset, latest.end_offset)
            ),
            "raise the source's retention, or --rate. This finding ends after a day",
        ))
    }

    /// `None` if `time` is recent.
    fn age(&self, time: Millis) -> Option<HumanDuration> {
        let age = self.at.saturating_sub(time);
        (age >= SILENCE_MS)
            .then(|| HumanDuration(Duration::from_secs(age.unsigned_abs() / 60_000 * 60)))
    }
}

impl Report {
    /// What the source of a promoted topic still has.
    pub(super) fn left_behind(&self) -> Option<Problem> {
        let groups = &self.groups_left_behind;
        let records = self.lag.filter(|it| *it > 0).map(Problem::left_behind);
        records.or_else(|| (!groups.is_empty()).then(|| Problem::groups_left_behind(groups)))
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::{LeaderEpoch, TopicId};

    use super::super::problem::Failure;
    use super::*;

    /// The findings at the 100th second, for two mirrors with the same report.
    fn found(is_promoted: bool, edit: impl Fn(&mut Report)) -> String {
        let mut report = Report {
            at: 41_000,
            reached_at: Some(41_000),
            lag: Some(3),
            ..Report::default()
        };
        edit(&mut report);
        let mut state = State::default();
        let mirrors = ["a", "b"].map(|name| {
            let mut mirror = Mirror::default();
            (mirror.name, mirror.id) = (
                name.to_owned(),
                TopicId::from_bytes([name.as_bytes()[0]; 16]),
            );
            mirror.promoted_epoch = is_promoted.then_some(LeaderEpoch::MAX);
            state.mirrors.entry(mirror.id).or_default().report = Some(report.clone());
            mirror
        });
        let snapshot = Snapshot {
            at: 100_000,
            mirrors: mirrors.into(),
            state,
            error: None,
        };
        snapshot.findings().into_iter().map(|it| it.what).collect()
    }

    #[test]
    fn silence_and_failures_are_reported_after_a_minute() {
        let failure = |since| {
            Some(Failure {
                since,
                message: "the disk is full".to_owned(),
            })
        };
        assert_eq!(found(false, |it| it.failure = failure(41_000)), "");
        assert!(found(false, |it| it.failure = failure(40_000)).ends_with("the disk is full"));
        assert!(found(false, |it| it.reached_at = Some(40_000)).contains("last reached"));
        assert_eq!(
            found(false, |it| it.at = 40_000),
            "mirrors a, b: the copier has been silent for 60 seconds"
        );
    }

    #[test]
    fn a_lag_is_reported_once_it_is_a_minute_old_and_does_not_shrink() {
        assert_eq!(found(false, |it| it.complete_at = Some(41_000)), "");
        assert!(
            found(false, |it| it.complete_at = Some(3000)).contains("as of 1970-01-01T00:00:03Z")
        );
        assert_eq!(
            found(false, |it| (it.complete_at, it.seconds_left) =
                (Some(0), Some(9))),
            ""
        );
    }

    #[test]
    fn a_promoted_topic_is_reported_only_while_a_copier_sees_more_records_at_the_source() {
        assert_eq!(found(true, |_| ()), "");
        assert!(found(true, |it| it.promoted_ends = Some(vec![])).contains("(3 in all)"));
        assert_eq!(
            found(true, |it| (it.promoted_ends, it.at) = (Some(vec![]), 0)),
            ""
        );
    }
}
