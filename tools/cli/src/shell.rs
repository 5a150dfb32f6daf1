//! Quotes the words of commands that an operator copies into a shell.

use corelog_telemetry::printable::Printable;

/// Shells disagree on quotes and backslashes, and terminals act on control characters.
pub(crate) fn is_quotable(word: &str) -> bool {
    !word.contains(['\'', '\\']) && Printable(word).to_string() == word
}

/// `word` must be [quotable](is_quotable).
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.:".contains(it);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{word}'"),
    }
}
