//! Dump output, as text or as one JSON document per line.

use std::fmt;
use std::io::{self, BufWriter, Stdout};
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::args::Format;
use crate::output::TextWriter;

pub(super) struct Lines {
    format: Format,
    out: TextWriter<BufWriter<Stdout>>,
    file: PathBuf,
    met_damage: bool,
}

/// Prints one item of this kind. Its JSON document has the fields in this order, and its text names
/// them. A field after the semicolon is left out of the document if it is `None`.
macro_rules! item {
    ($lines:expr, $kind:expr, $text:literal, $($name:ident = $value:expr),+ $(,)? $(; $optional:ident)?) => {{
        let ($($name,)+) = ($(&$value,)+);
        $lines.print($kind, format_args!($text), &|document| {
            $(document.add(stringify!($name), $name)?;)+
            $(if $optional.is_some() {
                document.add(stringify!($optional), &$optional)?;
            })?
            Ok(())
        })
    }};
}
pub(super) use item;

/// A JSON object without its closing brace.
pub(super) struct Document(Vec<u8>);

impl Document {
    pub(super) fn add(&mut self, name: &str, value: &impl Serialize) -> io::Result<()> {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
        serde_json::to_writer(&mut self.0, name)?;
        self.0.push(b':');
        Ok(serde_json::to_writer(&mut self.0, value)?)
    }
}

impl Lines {
    pub(super) fn to_stdout(format: Format) -> Lines {
        Lines {
            format,
            out: TextWriter::new(BufWriter::new(io::stdout())),
            file: PathBuf::new(),
            met_damage: false,
        }
    }

    /// Starts the output for `file`.
    pub(super) fn begin(&mut self, file: &Path) -> io::Result<()> {
        self.file = file.to_owned();
        match self.format {
            Format::Text => writeln!(self.out, "{}:", file.display()),
            Format::Json => Ok(()),
        }
    }

    /// See [`item`].
    pub(super) fn print(
        &mut self,
        kind: &str,
        text: fmt::Arguments<'_>,
        add_fields: &dyn Fn(&mut Document) -> io::Result<()>,
    ) -> io::Result<()> {
        match self.format {
            Format::Text => writeln!(self.out, "  {text}"),
            Format::Json => {
                let mut document = Document(Vec::new());
                document.add("file", &self.file)?;
                document.add("kind", &kind)?;
                add_fields(&mut document)?;
                document.0.push(b'}');
                self.out.json(&String::from_utf8_lossy(&document.0))
            }
        }
    }

    pub(super) fn remark(&mut self, remark: &str) -> io::Result<()> {
        item!(self, "remark", "({remark})", remark = remark)
    }

    /// Reports data that is too corrupt to print.
    pub(super) fn damage(&mut self, problem: &str) -> io::Result<()> {
        self.met_damage = true;
        item!(self, "damage", "DAMAGE: {remark}", remark = problem)
    }

    pub(super) fn record_damage(&mut self) {
        self.met_damage = true;
    }

    pub(super) fn met_damage(&self) -> bool {
        self.met_damage
    }

    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The text of a field that only some items have: `label` and the value.
pub(super) fn labelled(label: &str, value: Option<impl fmt::Display>) -> String {
    value.map_or_else(String::new, |value| format!(" {label}: {value}"))
}

/// Formats bytes as text if they are UTF-8, else as hex.
pub(super) fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => format!("{text:?}"),
        Err(_) => {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("0x{hex}")
        }
    }
}
