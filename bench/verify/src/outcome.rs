//! The result of any kind of verification, ready to be shown.

use std::fmt::Display;

use anyhow::{Context, Result};
use corelog_testbed::machine;
use serde::Serialize;

use crate::Options;
use crate::faults::Faults;

/// The result of one kind of verification, as text and as JSON.
pub(crate) trait Report: Display + Serialize {
    fn faults(&self) -> &Faults;
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    pub text: String,
    pub json: String,
    /// No fault was found.
    pub is_good: bool,
}

#[derive(Serialize)]
struct Json<R> {
    #[serde(flatten)]
    report: R,
    /// Why the run's own brokers ran without io_uring, if they did.
    #[serde(skip_serializing_if = "Option::is_none")]
    io_fallback: Option<String>,
}

impl Outcome {
    pub(crate) fn new(report: &impl Report, options: &Options) -> Result<Self> {
        let io_fallback = match options.brokers {
            Some(_) => None,
            None => machine::io_fallback(&options.data_dir),
        };
        let warning = io_fallback.as_ref().map(|it| format!("Warning: {it}\n"));
        let json = serde_json::to_string_pretty(&Json {
            report,
            io_fallback,
        });
        Ok(Self {
            text: format!("{}{report}", warning.unwrap_or_default()),
            json: json.context("cannot write JSON")?,
            is_good: report.faults().is_empty(),
        })
    }
}
