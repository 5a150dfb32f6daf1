//! Verdicts, comparisons and sweeps, in every output.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use corelog_protocol::Durability;
use corelog_testbed::latency::Latencies;
use serde_json::json;

use super::compare::{Comparison, Run};
use super::side_by_side::SideBySide;
use super::text::tests::report;
use super::{histograms, openmessaging, page};
use crate::results::Report;
use crate::results::openmessaging::{EncodedLatencies, Results};
use crate::results::outcome::{Outcome, Status};
use crate::results::rounds::Rounds;
use crate::results::sweep::Sweep;
use crate::results::thresholds::{Baseline, Thresholds};

/// Two seconds at 1,000 records/s, with only the fields that every release stores.
fn workload(latency_ms: u64, change: impl FnOnce(&mut Results)) -> Report {
    let mut latencies = Latencies::new();
    latencies.record(Duration::from_millis(latency_ms));
    let it = EncodedLatencies::new(&latencies);
    let second = json!({
        "acknowledged": 1000, "consumed": 1000, "until_sent": it, "until_acknowledged": it,
        "until_consumed": it, "sent_to_acknowledged": it, "sent_to_consumed": it,
    });
    let load = json!({
        "name": "orders", "topics": 1, "partitions_per_topic": 1, "key_distributor": "NO_KEY",
        "message_bytes": 1000, "payload_crc": 0, "producers_per_topic": 1, "rate": 1000,
        "subscriptions_per_topic": 1, "consumers_per_subscription": 1, "backlog_bytes": 0,
        "backlog_drain_ratio": 1, "warm_up_ms": 0, "duration_ms": 2000,
    });
    let stored = json!({
        "load": load, "durability": "sync", "batch_bytes": 1024, "linger_ms": 1, "run_id": "a",
        "measured_ms": 2000, "sent": 2000, "acknowledged": 2000, "received": 2000, "damaged": 0,
        "sent_checksum": 0, "received_checksums": [0], "late_us": 0, "read": [],
        "warm_up": {"acknowledged": 0, "consumed": 0}, "intervals": [second, second],
        "was_rate_rising": false, "is_complete": true,
    });
    let mut results = serde_json::from_value(stored).unwrap();
    change(&mut results);
    report().with_openmessaging(results)
}

fn fail(results: &mut Results) {
    (results.is_complete, results.failure) = (false, Some("the broker is <gone>".to_owned()));
    results.traffic.acknowledged -= 500;
}

fn compare(reports: [Report; 2]) -> Comparison {
    let named = ["a", "b"].map(str::to_owned).into_iter().zip(reports);
    Comparison::new(named.map(|(name, report)| Run { name, report }).collect()).unwrap()
}

fn rounds(reports: Vec<Vec<Report>>) -> Rounds {
    Rounds {
        names: vec!["a".to_owned(), "<b>".to_owned()],
        reports,
        ending: Outcome::default(),
    }
}

#[track_caller]
fn assert_begin_with(status: Status, text: &str, page: &str) {
    assert!(text.starts_with(&format!("Verdict: {status}\n")), "{text}");
    let first = page
        .split_once("<body>\n")
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap();
    assert!(first.contains(&format!("Verdict: {status}<")), "{first}");
    assert!(!page.contains("<gone>"));
}

#[test]
fn every_output_of_a_run_begins_with_its_verdict() {
    let mut buffered = report();
    let row = &mut buffered.latency[0];
    (row.rate, row.measured_s, row.lag_s) = (Some(1000), Some(10.0), Some(4.0));
    for (status, report) in [
        // The last records are in flight at the end.
        (
            Status::Valid,
            workload(1, |it| it.traffic.intervals[1].arrivals.acknowledged = 900),
        ),
        (
            Status::RateNotHeld,
            workload(1, |it| it.traffic.intervals[1].arrivals.acknowledged = 500),
        ),
        (
            Status::RateNotHeld,
            workload(1, |it| it.traffic.intervals[1].arrivals.consumed = 500),
        ),
        (Status::RateNotHeld, buffered),
        (
            Status::Noisy,
            Report {
                steal: 0.1,
                ..report()
            },
        ),
        (
            Status::Throttled,
            Report {
                throttled: 0.5,
                ..report()
            },
        ),
        (
            Status::Interrupted,
            Report {
                interrupted: true,
                ..report()
            },
        ),
        (
            Status::Failed,
            Report {
                throttled: 0.5,
                ..workload(1, fail)
            },
        ),
    ] {
        assert_begin_with(status, &report.to_text(), &page::page(&report));
        let json = serde_json::to_string(&report.json()).unwrap();
        assert!(json.starts_with(&format!(r#"{{"outcome":{{"status":{}"#, json!(status))));
        let mut log = Vec::new();
        histograms::write(&report, &mut log).unwrap();
        assert!(log.starts_with(format!("#Verdict: {status}\n").as_bytes()));
    }
}

#[test]
fn records_that_a_dead_broker_never_acknowledged_are_publish_errors() {
    let results = workload(1, fail).openmessaging.unwrap();
    assert_eq!(
        openmessaging::to_json(&results, "")["publishErrorRate"],
        json!([250.0])
    );
}

#[test]
fn a_comparison_names_a_failed_run_and_gives_no_ratio_of_it() {
    let both = || [workload(2, |_| {}), workload(1, fail)];
    let (stored, in_turn) = (
        compare(both()),
        SideBySide::new(rounds(vec![both().into()])),
    );
    for (text, page) in [
        (stored.to_text(), page::of_several(&stored)),
        (in_turn.to_text(), page::of_two(&in_turn)),
    ] {
        assert_begin_with(Status::Failed, &text, &page);
        assert!(text.contains(": the broker is <gone>"), "{text}");
        assert!(
            text.lines()
                .find(|it| it.contains("p99"))
                .unwrap()
                .ends_with('-'),
            "{text}"
        );
    }
}

#[test]
fn runs_at_different_durabilities_are_compared_and_named_with_them() {
    let written = workload(3, |it| it.durability = Some(Durability::Written));
    let comparison = compare([workload(1, |_| {}), written]);
    let text = comparison.to_text();
    assert!(
        text.contains("[1] (sync)  [2] (written)") && text.contains("durabilities differ"),
        "{text}"
    );
    assert!(text.ends_with("3.00\n"), "{text}");
    let page = page::of_several(&comparison);
    assert!(page.contains("<h1>a (sync) has a 3.0 × lower p99 latency than b (written)</h1>"));
    assert!(page.contains("End-to-end latency of b (written)"));
}

#[test]
fn targets_at_different_durabilities_have_charts_of_their_throughput() {
    let round = [Durability::Sync, Durability::Written].map(|durability| {
        let mut report = workload(1, |it| it.durability = Some(durability));
        report.throughput[0].timeline_mb_per_s.0 = vec![1.0; 5];
        report
    });
    let page = page::of_two(&SideBySide::new(rounds(vec![round.into()])));
    assert_eq!(page.matches("MB/s over 4 seconds").count(), 2, "{page}");
}

#[test]
fn a_sweep_merges_the_rounds_of_a_rate_and_marks_what_was_not_held() {
    let round = |rate, latency_ms| {
        [1, latency_ms]
            .map(|ms| workload(ms, |it| it.load.rate = Some(rate)))
            .into()
    };
    let sweep = Sweep::new(rounds(vec![
        round(1000, 2),
        round(1000, 8),
        round(4000, 900),
    ]));
    let [held, missed] = &sweep.curves[1].points[..] else {
        panic!("each rate is one point")
    };
    let latency = held.end_to_end.unwrap();
    assert_eq!(
        [latency.p50_us, latency.p99_us].map(|us| (us / 1e3).round()),
        [2.0, 8.0]
    );
    assert_eq!((held.records_per_s, missed.records_per_s), (1000.0, 1000.0));
    let page = page::of_sweep(&sweep);
    assert_begin_with(Status::RateNotHeld, &sweep.to_text(), &page);
    assert!(page.contains("&lt;b&gt; (sync) held 1,000 records/s."));
    // Two targets in four charts.
    assert_eq!(page.matches("<polyline").count(), 8);
    assert_eq!(page.matches("class=\"hole\"").count(), 8);
}

#[test]
fn a_threshold_is_met_only_by_a_measured_figure_within_it() {
    let p99 = |us| Thresholds {
        max_p99_us: Some(us),
        ..Thresholds::default()
    };
    let rate = |rate| Thresholds {
        min_rate: Some(rate),
        ..Thresholds::default()
    };
    let stored = || Thresholds {
        baseline: Baseline::new(report(), 10.0).ok(),
        ..Thresholds::default()
    };
    let scaled = |throughput: f64, latency: f64| {
        let mut report = report();
        report.throughput[0].mb_per_s *= throughput;
        report.latency[0].measured.p99_us *= latency;
        report
    };
    let without_latency = || Report {
        latency: Vec::new(),
        ..report()
    };
    let mut other_acks = report();
    other_acks.settings.acks = "1".into();
    for (thresholds, mut report, is_met) in [
        (p99(800.0), report(), true),
        (p99(799.0), report(), false),
        (p99(800.0), without_latency(), false),
        (p99(1e9), workload(1, |it| it.load.rate = Some(4000)), false),
        (rate(732_421), report(), true),
        (rate(732_422), report(), false),
        (stored(), scaled(0.91, 1.09), true),
        (stored(), scaled(2.0, 0.5), true),
        (stored(), scaled(0.89, 1.0), false),
        (stored(), scaled(1.0, 1.11), false),
        (stored(), other_acks, false),
        (stored(), without_latency(), false),
    ] {
        report.thresholds = thresholds.check(&report);
        let expected = if is_met {
            Status::Valid
        } else {
            Status::ThresholdMissed
        };
        assert_eq!(report.outcome().status, expected, "{:?}", report.thresholds);
        assert_eq!(Baseline::new(report, 10.0).is_ok(), is_met);
    }
    assert!(Baseline::new(workload(1, fail), 10.0).is_err());
}
