//! The page of a run that ended because the broker lost records.

use super::data::Data;
use super::escape::Escaped;
use super::whole;

/// `fault` names the lost records and the measurement that lost them.
pub(crate) fn page(fault: &str, command: &str) -> String {
    const HEADLINE: &str = "This run failed: the broker does not keep what it is given";
    let (fault, command) = (Escaped(fault), Escaped(command));
    let body = format!(
        "<p class=\"kind\">Load test</p>\n<h1 class=\"bad\">{HEADLINE}</h1>\n<p class=\"lead\">{fault}</p>\n\
         <p>Whatever such a broker was measured at is worth nothing, so there are no figures.</p>\n\
         <dl>\n<dt>Do it again</dt><dd><code>{command}</code></dd>\n</dl>\n"
    );
    whole(HEADLINE, &[body], &Data::none())
}
