//! The reports, embedded in the page as inert JSON for `compare` to read.

use std::fmt;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::render::compare::Run;
use crate::results::Report;

const BEGIN: &str = "<script type=\"application/json\" id=\"run\">";
const END: &str = "</script>";

/// JSON with every `<` escaped, so that it cannot close its `script` element.
pub(super) struct Data(Option<String>);

impl Data {
    pub(super) fn of(data: &impl Serialize) -> Self {
        let json = serde_json::to_string(data).expect("reports are made of names and numbers");
        // In JSON, `<` occurs only in strings, where it may be escaped (RFC 8259, section 7).
        Self(Some(json.replace('<', "\\u003c")))
    }

    /// For a page without a report.
    pub(super) fn none() -> Self {
        Self(None)
    }
}

impl fmt::Display for Data {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(json) => writeln!(out, "{BEGIN}{json}{END}"),
            None => Ok(()),
        }
    }
}

/// The runs of a page, or of a report's JSON. A single one is called `name`; those of a comparison
/// have their own names.
///
/// # Errors
/// It holds no run.
pub(crate) fn runs_in(text: &str, name: &str) -> Result<Vec<Run>> {
    let json = match text.split_once(BEGIN) {
        Some((_, rest)) => rest.split_once(END).context("the page is cut off")?.0,
        None => text,
    };
    if json.trim_start().starts_with('[') {
        return Ok(serde_json::from_str(json)?);
    }
    let report: Report = serde_json::from_str(json)?;
    let name = name.to_owned();
    Ok(vec![Run { name, report }])
}
