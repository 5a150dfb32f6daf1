//! Prints progress and problems, and renders the metrics. It waits for neither cluster.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::progress::Progress;
use super::{Copier, MetricsPage};
use crate::args::Format;
use crate::mirror::problem::{Failure, UNVERIFIED};
use crate::mirror::{Millis, now, some_of};
use crate::output;

/// Once the copier has caught up, it prints its progress only this often.
const STEADY_INTERVAL: Duration = Duration::from_secs(60);
/// A leader change causes a shorter failure, which is not printed.
const LASTING_MS: Millis = 3000;
/// In one interval. `status` shows all.
const MAX_PRINTED_PROBLEMS: usize = 10;

/// Prints a line. `fields` is an object with what JSON has beside the message.
pub fn print_event(format: Format, event: &str, message: &str, mut fields: Value) {
    let time = format!("{:.0}", jiff::Timestamp::now());
    // Copying continues if stdout is closed.
    drop(match format {
        Format::Text => writeln!(output::stdout(), "{time} {message}"),
        Format::Json => {
            for (name, value) in [
                ("time", time.as_str()),
                ("event", event),
                ("message", message),
            ] {
                fields[name] = value.into();
            }
            output::stdout().json(&fields.to_string())
        }
    });
}

#[derive(Default)]
struct Monitor {
    total: Progress,
    /// The last line of progress, its time, and whether the copier had caught up.
    printed_progress: Option<(String, Instant, bool)>,
    printed_problems: HashSet<String>,
}

pub(super) async fn run(copier: &Copier<'_>, page: &MetricsPage) {
    let (mut monitor, mut sampled_at) = (Monitor::default(), Instant::now());
    loop {
        if copier.arguments.http_listen.is_some() {
            page.update(copier);
        }
        sleep(copier.arguments.interval).await;
        let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
        monitor.print_problems(copier);
        monitor.sample(copier, elapsed);
    }
}

impl Monitor {
    fn sample(&mut self, copier: &Copier<'_>, elapsed: Duration) {
        let (mut topics, mut lag, mut bytes) = (0, Some(0u64), 0);
        let (recent, mut is_steady) = (now() - 2 * elapsed.as_millis() as i64, true);
        for topic in copier.topics.borrow_mut().by_name.values_mut() {
            let own_lag = topic.lag();
            topic.progress.sample(own_lag, topic.copied_bytes, elapsed);
            bytes += topic.copied_bytes;
            if topic.is_copying() {
                topics += 1;
                lag = lag.zip(own_lag).map(|it| it.0.saturating_add(it.1));
                is_steady &= topic
                    .partitions
                    .iter()
                    .all(|it| it.lag() == Some(0) || it.caught_up_at > recent);
            }
        }
        self.total.sample(lag, bytes, elapsed);
        let Some(lag) = lag else {
            return;
        };
        let (rate, seconds_left) = (self.total.bytes_per_second, self.total.seconds_left());
        let left = match seconds_left.filter(|_| lag > 0) {
            Some(seconds) => format!(", {} left", HumanDuration(Duration::from_secs(seconds))),
            None => String::new(),
        };
        let plural = if topics == 1 { "" } else { "s" };
        let line = format!(
            "copying {topics} topic{plural} at {}/s: lag {}{left}",
            HumanBytes(rate),
            HumanCount(lag)
        );
        let is_known = self
            .printed_progress
            .as_ref()
            .is_some_and(|(printed, at, was_steady)| {
                *printed == line
                    || (is_steady && *was_steady && rate > 0 && at.elapsed() < STEADY_INTERVAL)
            });
        if !is_known {
            let fields = json!({ "copying": topics, "lag": lag, "bytes_per_second": rate, "seconds_left": seconds_left });
            print_event(copier.format, "progress", &line, fields);
            self.printed_progress = Some((line, Instant::now(), is_steady));
        }
    }

    /// Prints each problem when it appears.
    fn print_problems(&mut self, copier: &Copier<'_>) {
        let (topics, refusals, now) = (copier.topics.borrow(), copier.refusals.borrow(), now());
        let lasts = |it: &Failure| now - it.since >= LASTING_MS;
        let mut problems: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (name, topic) in &topics.by_name {
            let report = topic.report(None, None, now);
            let left_behind = report.left_behind().filter(|_| topic.is_promoted());
            let problem = match (report.stop, report.failure.filter(lasts), left_behind) {
                (Some(stop), ..) => format!("stopped: {stop}"),
                (_, Some(failure), _) => format!("retrying: {}", failure.message),
                (.., Some(problem)) => problem.to_string(),
                _ if topic.is_unverified => UNVERIFIED.to_owned(),
                _ => continue,
            };
            problems.entry(problem).or_default().push(name);
        }
        for (name, problem) in refusals.iter() {
            problems
                .entry(format!("not copied: {problem}"))
                .or_default()
                .push(name);
        }
        for failure in copier.shared_failures().filter(lasts) {
            problems.insert(format!("retrying: {}", failure.message), Vec::new());
        }

        let (before, mut printed) = (std::mem::take(&mut self.printed_problems), 0);
        if problems.is_empty() && !before.is_empty() {
            print_event(
                copier.format,
                "recovered",
                "all problems have ended",
                json!({}),
            );
        }
        for (problem, topics) in problems {
            let line = match topics.is_empty() {
                true => format!("problem: {problem}"),
                false => format!("problem: {}: {problem}", some_of(&topics)),
            };
            if !before.contains(&line) && printed < MAX_PRINTED_PROBLEMS {
                print_event(copier.format, "problem", &line, json!({ "topics": topics }));
                printed += 1;
            }
            self.printed_problems.insert(line);
        }
    }
}
