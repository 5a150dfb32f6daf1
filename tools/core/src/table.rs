//! Columns of text.

use std::io;

use corelog_telemetry::printable::Printable;

use crate::output::TextWriter;

/// Rows under a heading; each column is as wide as its widest cell.
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(heading: &[&str]) -> Self {
        Self {
            rows: vec![heading.iter().map(|cell| (*cell).to_owned()).collect()],
        }
    }

    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        // Escaped here already, so that the widths are those of what is printed.
        let cells = cells.into_iter().map(|cell| Printable(cell).to_string());
        self.rows.push(cells.collect());
    }

    pub fn write(&self, out: &mut TextWriter, indent: &str) -> io::Result<()> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let widths: Vec<usize> = (0..columns)
            .map(|column| {
                let cells = self.rows.iter().filter_map(|row| row.get(column));
                cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
            })
            .collect();
        for row in &self.rows {
            let mut line = String::from(indent);
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(&format!("{cell:width$}  "));
            }
            writeln!(out, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Formats a missing table value as a dash.
pub fn dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn columns_line_up_and_lines_have_no_tail() {
        let mut table = Table::new(&["NAME", "N"]);
        table.row(["a-long-name".to_owned(), "1".to_owned()]);
        table.row(["b\n".to_owned(), "22".to_owned()]);
        let mut out = TextWriter::new(Vec::new());
        table.write(&mut out, "  ").unwrap();
        assert_eq!(
            String::from_utf8(out.into_inner()).unwrap(),
            "  NAME         N\n  a-long-name  1\n  b\\n          22\n"
        );
    }
}
