//! The page of a run that failed without a report.

use super::data::Data;
use super::escape::Escaped;
use super::whole;
use crate::results::outcome::Outcome;

pub(crate) fn page(outcome: &Outcome, command: &str) -> String {
    const HEADLINE: &str = "This run failed";
    let body = format!(
        "<p class=\"kind\">Load test</p>\n<h1 class=\"bad\">{HEADLINE}</h1>\n\
         <dl>\n<dt>Command</dt><dd><code>{}</code></dd>\n</dl>\n",
        Escaped(command)
    );
    whole(outcome, HEADLINE, &[body], &Data::none())
}
