//! Escapes text for logs and terminals.
//!
//! Clients choose group, client and transactional ids freely. Printed as they are, these could
//! forge a line or command the reader's terminal. Backslashes are kept, so escaping twice changes
//! nothing, and the result is for reading rather than parsing.

use std::fmt::{self, Display, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Displays a value on one line, with escapes such as `\n`, `\x1b` and `\u{202e}`.
pub struct Printable<T>(pub T);

impl<T: Display> Display for Printable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaping(f), "{}", self.0)
    }
}

/// Like [`Printable`], but keeps the line ends. For messages that quote the operator's own files.
pub fn printable_lines(text: &str) -> String {
    let lines = text.lines().map(|line| Printable(line).to_string());
    Vec::from_iter(lines).join("\n")
}

/// Displays a serialized JSON document with JSON's own escapes, so it parses to the same values.
pub struct PrintableJson<'a>(pub &'a str);

impl Display for PrintableJson<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // In strings, JSON has escaped all below the space. The others occur only in strings.
        let is_left = |(_, c): &(usize, char)| *c > ' ' && needs_escape(*c);
        let mut written = 0;
        for (at, c) in self.0.char_indices().filter(is_left) {
            write!(f, "{}\\u{:04x}", &self.0[written..at], u32::from(c))?;
            written = at + c.len_utf8();
        }
        f.write_str(&self.0[written..])
    }
}

/// Escapes a metric's label value, as in `\u{1b}`. Text that looks like such an escape is escaped
/// too, so distinct values stay distinct. Line feeds are left to the exposition format.
pub(crate) fn printable_label(text: &str) -> String {
    let mut label = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match (c != '\n' && needs_escape(c)) || text[at..].starts_with(r"\u{") {
            true => label.extend(c.escape_unicode()),
            false => label.push(c),
        }
    }
    label
}

/// `tracing`'s usual format of messages and fields, escaped.
pub struct PrintableFields;

impl<'writer> FormatFields<'writer> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'writer>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

/// True for control characters, Unicode's line and paragraph separators, and the bidirectional
/// embeddings, overrides and isolates, which reorder the rest of a line.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut written = 0;
        for (at, c) in text.char_indices().filter(|(_, c)| needs_escape(*c)) {
            self.0.write_str(&text[written..at])?;
            match c.is_ascii() {
                true => write!(self.0, "{}", (c as u8).escape_ascii())?,
                false => write!(self.0, "{}", c.escape_unicode())?,
            }
            written = at + c.len_utf8();
        }
        self.0.write_str(&text[written..])
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::io;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn characters_that_move_or_hide_text_are_escaped() {
        assert_eq!(
            Printable("a\r\n\t\0\x1b[2J\x7f\u{9b}é\u{2028}\u{202e}\u{2066}z").to_string(),
            r"a\r\n\t\x00\x1b[2J\x7f\u{9b}é\u{2028}\u{202e}\u{2066}z"
        );
        assert_eq!(printable_lines("a\x07\nb"), "a\\x07\nb");
    }

    #[test]
    fn text_in_any_script_is_unchanged() {
        for text in [
            "",
            "größe 注文 הזמנות",
            "e\u{301} 👩\u{200d}💻",
            r#"a\n "b""#,
        ] {
            assert_eq!(Printable(text).to_string(), text);
        }
    }

    #[test]
    fn an_event_is_one_line_whatever_its_message_fields_and_spans_hold() {
        let (reader, writer) = io::pipe().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(Arc::new(writer))
            .with_ansi(false)
            .fmt_fields(PrintableFields)
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let name = "a\nERROR\x1b[2J";
            let _span = tracing::info_span!("request", client = %name).entered();
            tracing::info!(group = %name, "{name} joined");
        });
        let log = io::read_to_string(reader).unwrap();
        assert_eq!(log.lines().count(), 1, "{log}");
        assert_eq!(log.matches(r"a\nERROR\x1b[2J").count(), 3, "{log}");
    }
}
