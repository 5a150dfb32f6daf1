//! Prints a report as text.

use std::fmt::{self, Display, Formatter};

use super::document::{Block, Document};
use super::table::{Column, Kind, Table};

pub(crate) use super::sections::openmessaging::describe;

/// Paragraphs are broken at this width.
const COLUMNS: usize = 100;

impl Display for Document {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.outcome)?;
        for section in [&self.top, &self.setup, &self.results] {
            section.0.iter().try_for_each(|it| it.fmt(out))?;
        }
        if !self.notes.0.is_empty() {
            writeln!(out)?;
        }
        self.notes.0.iter().try_for_each(|it| it.fmt(out))
    }
}

impl Display for Block {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Heading(text) => writeln!(out, "\n{text}"),
            Self::Line(text) | Self::Drawing(text) => writeln!(out, "{text}"),
            Self::Paragraph { text, indent } => write_wrapped(text, indent, out),
            Self::Table(table) => write_table(table, out),
        }
    }
}

fn write_wrapped(text: &str, indent: &str, out: &mut Formatter<'_>) -> fmt::Result {
    let mut line = String::new();
    for word in text.split(' ') {
        if line.chars().count() + word.chars().count() > COLUMNS {
            writeln!(out, "{}", line.trim_end())?;
            indent.clone_into(&mut line);
        }
        line += word;
        line.push(' ');
    }
    writeln!(out, "{}", line.trim_end())
}

fn write_table(table: &Table, out: &mut Formatter<'_>) -> fmt::Result {
    let title = table.title();
    if !title.is_empty() {
        writeln!(out)?;
    }
    let groups = table.columns.chunk_by(|a, b| a.group == b.group);
    let groups = groups.map(|columns| {
        let width = columns.iter().map(|it| it.gap + it.width).sum();
        format!("{:>width$}", columns[0].group)
    });
    let heads = table.columns.iter().map(|it| match it.kind {
        Kind::Names => "",
        _ => &it.head,
    });
    // The title takes the place of the blanks in front of the heads.
    let heads = line(&table.columns, heads);
    let width = heads.chars().count().saturating_sub(title.chars().count());
    let heads = format!("{title}{:>width$}", heads.trim_start());
    for line in [groups.collect(), heads] {
        if !line.trim_end().is_empty() {
            writeln!(out, "{}", line.trim_end())?;
        }
    }
    for row in &table.rows {
        if let Some(subheading) = &row.subheading {
            writeln!(out, "  {subheading}")?;
        }
        let cells = row.cells.iter().map(|it| it.text.as_str());
        writeln!(out, "{}", line(&table.columns, cells).trim_end())?;
    }
    Ok(())
}

fn line<'a>(columns: &[Column], cells: impl Iterator<Item = &'a str>) -> String {
    let padded = |(
        &Column {
            kind, gap, width, ..
        },
        cell,
    ): (&Column, &str)| match kind {
        Kind::Right => format!("{:gap$}{cell:>width$}", ""),
        Kind::Left | Kind::Names => format!("{:gap$}{cell:<width$}", ""),
    };
    let shown = columns.iter().zip(cells).filter(|(it, _)| it.is_in_text);
    shown.map(padded).collect()
}

#[cfg(test)]
pub(super) mod tests;
