//! The report as a self-contained HTML page without scripts.
//!
//! Every page begins with the verdict. All external text
//! passes through [`Escaped`]. Documents and captions are plain text, which this module must escape.

mod axis;
mod chart;
mod comparison;
mod contest;
mod core_sweep;
mod curves;
mod data;
mod dips;
mod escape;
mod facts;
mod failure;
mod headline;
mod html;
mod latency_over_time;
mod run;
mod sweep;
mod time_line;

pub(crate) use comparison::{of_several, of_two};
pub(crate) use core_sweep::page as of_core_sweep;
pub(crate) use data::runs_in;
pub(crate) use failure::page as of_failure;
pub(crate) use run::page;
pub(crate) use sweep::page as of_sweep;

use super::words::Caption;
use crate::results::outcome::{Outcome, Status};
use data::Data;
use escape::Escaped;

/// A Content-Security-Policy that blocks scripts and external resources.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

const LOOK: &str = include_str!("look.css");

/// The page around its parts, which are HTML. `title` is plain text.
fn whole(outcome: &Outcome, title: &str, parts: &[String], data: &Data) -> String {
    let title = match outcome.status {
        Status::Valid | Status::Failed => format!("Load test: {title}"),
        status => format!("Load test, {status}: {title}"),
    };
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
         <title>{}</title>\n<style>\n{LOOK}</style>\n</head>\n<body>\n{}{}\n{data}</body>\n</html>\n",
        Escaped(&title),
        verdict(outcome),
        parts.concat()
    )
}

fn verdict(Outcome { status, reasons }: &Outcome) -> String {
    let class = if *status == Status::Valid {
        "good"
    } else {
        "bad"
    };
    let reason = |it: &String| format!("<p>{}</p>", Escaped(it));
    let reasons: String = reasons.iter().map(reason).collect();
    format!("<div class=\"verdict {class}\"><b>Verdict: {status}</b>{reasons}</div>\n")
}

/// The title of a page of several runs, and the HTML of its top. No run wins if one has failed.
fn top(
    outcome: &Outcome,
    (heading, lead): (String, String),
    differences: &[&str],
) -> (String, String) {
    const FAILED: &str = "A run failed";
    if outcome.status == Status::Failed {
        return (
            FAILED.to_owned(),
            format!("<h1 class=\"bad\">{FAILED}</h1>\n"),
        );
    }
    let mut html = format!(
        "<h1>{}</h1>\n<p class=\"lead\">{}</p>\n",
        Escaped(&heading),
        Escaped(&lead)
    );
    for difference in differences {
        html += &format!("<p><b>{}</b></p>\n", Escaped(difference));
    }
    (heading, html)
}

/// `content` under a result's heading. Empty if `content` is.
fn under(words: &Caption, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    let (title, detail) = (Escaped(&words.title), Escaped(&words.detail));
    format!("<h3>{title}<small>{detail}</small></h3>\n{content}")
}

/// A section with a heading and an introduction. Empty if `content` is.
fn section(heading: &str, about: &str, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    let (heading, about) = (Escaped(heading), Escaped(about));
    format!("\n<h2>{heading}</h2>\n<p>{about}</p>\n{content}")
}

/// A collapsed `details` element. Empty if `content` is.
fn folded(summary: &str, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    let summary = Escaped(summary);
    format!("<details><summary>{summary}</summary>\n{content}</details>\n")
}

#[cfg(test)]
mod tests;
