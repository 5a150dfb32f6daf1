//! Dump output, as text or as one JSON document per line.

use std::fmt::Display;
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

#[derive(Serialize)]
struct Document<'a, T> {
    file: &'a Path,
    kind: &'static str,
    #[serde(flatten)]
    item: &'a T,
}

#[derive(Serialize)]
struct Remark<'a> {
    remark: &'a str,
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

    pub(super) fn item<T: Serialize + Display>(
        &mut self,
        kind: &'static str,
        item: &T,
    ) -> io::Result<()> {
        match self.format {
            Format::Text => writeln!(self.out, "  {item}"),
            Format::Json => self.document(kind, item),
        }
    }

    pub(super) fn remark(&mut self, remark: &str) -> io::Result<()> {
        match self.format {
            Format::Text => writeln!(self.out, "  ({remark})"),
            Format::Json => self.document("remark", &Remark { remark }),
        }
    }

    /// Reports data that is too corrupt to print.
    pub(super) fn damage(&mut self, problem: &str) -> io::Result<()> {
        self.met_damage = true;
        match self.format {
            Format::Text => writeln!(self.out, "  DAMAGE: {problem}"),
            Format::Json => self.document("damage", &Remark { remark: problem }),
        }
    }

    pub(super) fn record_damage(&mut self) {
        self.met_damage = true;
    }

    fn document<T: Serialize>(&mut self, kind: &'static str, item: &T) -> io::Result<()> {
        let document = Document {
            file: &self.file,
            kind,
            item,
        };
        self.out.json(&serde_json::to_string(&document)?)
    }

    pub(super) fn met_damage(&self) -> bool {
        self.met_damage
    }

    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.out.flush()
    }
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
