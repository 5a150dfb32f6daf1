#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use serde_json::Value;

use super::{of_several, page, runs_in};
use crate::render::compare::{Comparison, Run};
use crate::render::text::tests::report;
use crate::results::{RateCeiling, Report};

/// The page's markup and text, without the embedded JSON.
fn seen(page: &str) -> &str {
    page.split_once("<script").unwrap().0
}

/// Puts `text` in place of every name that a report has from outside.
fn replace_text(value: &mut Value, text: &str) {
    /// Their values are among a few words.
    const WORDS: [&str; 3] = ["until", "kind", "durability"];
    match value {
        Value::String(old) => *old = text.to_owned(),
        Value::Array(values) => values.iter_mut().for_each(|it| replace_text(it, text)),
        Value::Object(fields) => fields
            .iter_mut()
            .filter(|(name, _)| !WORDS.contains(&name.as_str()))
            .for_each(|(_, it)| replace_text(it, text)),
        _ => {}
    }
}

#[test]
fn no_text_from_outside_becomes_markup() {
    const MARKUP: &str = "<img src=x onerror='alert(1)'>\"</script><b>&amp;";
    let mut json = serde_json::to_value(report()).unwrap();
    json["notes"] = Value::Array(vec!["a reason".into()]);
    replace_text(&mut json, MARKUP);
    let hostile = || -> Report { serde_json::from_value(json.clone()).unwrap() };
    let names = ["<i>one</i>", MARKUP].map(str::to_owned);
    let runs = names.map(|name| Run {
        name,
        report: hostile(),
    });
    let several = of_several(&Comparison::new(runs.into()).unwrap());
    for page in [page(&hostile()), several] {
        assert!(page.contains("&lt;img src=x onerror=&#39;alert(1)&#39;&gt;&quot;"));
        for markup in ["<img", "<i>one", "\"</script>", "<b>&amp;amp;"] {
            assert!(!page.contains(markup), "{markup} is in the page");
        }
        // Only that of the data.
        assert_eq!(page.matches("<script").count(), 1);
        assert_eq!(page.matches("</script").count(), 1);
    }
}

#[test]
fn nothing_is_loaded_from_elsewhere() {
    let page = page(&report());
    assert!(page.contains("default-src 'none'; style-src 'unsafe-inline'"));
    for reference in ["src=", "href=", "url(", "@import", "http:", "https:"] {
        assert!(
            !seen(&page).contains(reference),
            "{reference} is in the page"
        );
    }
}

#[test]
fn a_page_is_read_back_as_the_run_that_it_shows() {
    let mut written = report();
    written.command = "corelog-bench --topic '</script><a>'".to_owned();
    let runs = runs_in(&page(&written), "page.html").unwrap();
    assert_eq!(runs.len(), 1);
    assert_eq!(runs[0].name, "page.html");
    assert_eq!(
        serde_json::to_value(runs[0].report.json()).unwrap(),
        serde_json::to_value(written.json()).unwrap()
    );
}

#[test]
fn the_page_of_a_comparison_holds_its_runs_with_their_names() {
    let runs = ["before.json", "after.json"].map(|name| Run {
        name: name.to_owned(),
        report: report(),
    });
    let page = of_several(&Comparison::new(runs.into()).unwrap());
    let names = runs_in(&page, "comparison.html").unwrap().into_iter();
    assert_eq!(
        names.map(|it| it.name).collect::<Vec<_>>(),
        ["before.json", "after.json"]
    );
}

#[test]
fn a_page_that_holds_no_run_is_rejected() {
    assert!(runs_in("<!DOCTYPE html><p>Hello</p>", "hello.html").is_err());
    let page = page(&report());
    assert!(runs_in(&page[..page.len() - 100], "cut.html").is_err());
}

#[test]
fn the_headline_is_the_figure_with_its_share_and_that_all_came_back() {
    let page = page(&report());
    for part in [
        "<h1>Producer throughput: 750 MB/s at durability written</h1>",
        "That is 75 % of what this machine does without a broker",
        "All 1,234,567 records were read back intact.",
    ] {
        assert!(page.contains(part), "{part} is not in {}", seen(&page));
    }
}

#[test]
fn what_is_safe_on_the_disk_comes_before_what_is_faster() {
    let mut report = report();
    let mut safe = super::tests::report().throughput.remove(0);
    safe.what = "produce, sync, 1 MiB".into();
    safe.mb_per_s = 322.0;
    report.throughput.push(safe);
    let headline = "<h1>Producer throughput: 322 MB/s at durability sync</h1>";
    assert!(page(&report).contains(headline));
    // There are no acknowledgements at acks=0.
    report.settings.acks = "0".into();
    assert!(page(&report).contains("<h1>Producer throughput: 322 MB/s at acks=0</h1>"));
}

#[test]
fn a_latency_in_the_headline_is_of_the_strongest_durability_and_says_so() {
    let mut report = report();
    report.throughput.clear();
    let mut weaker = super::tests::report().latency.remove(0);
    weaker.what = "memory, one at a time".into();
    weaker.measured.p50_us = 50.0;
    report.latency.insert(0, weaker);
    let headline = "<h1>End-to-end latency: p50 of 400 µs at durability sync</h1>";
    assert!(page(&report).contains(headline), "{}", seen(&page(&report)));
}

#[test]
fn a_failed_run_says_so_at_the_top_in_red() {
    let mut report = report();
    report.verdict.read_back -= 7;
    let page = page(&report);
    let headline = "<h1 class=\"bad\">This run failed: 7 records did not come back</h1>";
    assert!(page.contains(headline), "{}", seen(&page));
    assert!(page.contains("<title>Load test: This run failed"));
    assert!(!page.contains("were read back intact"), "{}", seen(&page));
    assert!(!page.contains("class=\"tiles\""));
}

#[test]
fn more_than_the_machine_does_without_a_broker_is_a_multiple() {
    let mut report = report();
    report.throughput[0].ceiling = Some(RateCeiling::new("bare loop", 441.0, 750.0));
    let page = page(&report);
    assert!(page.contains("data-head=\"share\">170 %</td>"));
    assert!(page.contains("That is 1.7 × what this machine does without a broker"));
    // The bar is full, and has a mark at the ceiling.
    assert!(page.contains("<i style=\"width:100%\"></i><u style=\"left:59%\"></u>"));
}

#[test]
fn latencies_are_percentiles_and_no_durability_is_promised() {
    let page = page(&report());
    for part in [
        ">p50</th>",
        ">p99</th>",
        "one record at a time; 1,000 records",
    ] {
        assert!(page.contains(part), "{part} is not in {}", seen(&page));
    }
    assert!(!page.contains("survives") && !page.contains("safe on"));
}

#[test]
fn what_was_not_measured_has_no_section() {
    let mut report = report();
    report.latency.clear();
    report.ceilings = None;
    report.throughput[0].cpu_per_gb = None;
    report.throughput[0].acknowledged_after = None;
    report.throughput[0].timeline_mb_per_s.0.clear();
    let page = page(&report);
    let headings: Vec<_> = page
        .split("<h2>")
        .skip(1)
        .map(|it| it.split('<').next().unwrap())
        .collect();
    assert_eq!(headings, ["Throughput", "Notes", "Setup"]);
}
