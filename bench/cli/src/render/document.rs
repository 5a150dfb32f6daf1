//! What a report says, before it is printed as text or as a page.

use std::fmt::Display;

use super::table::{Table, TableBuilder};
use crate::results::Report;
use crate::results::outcome::Outcome;

/// The text has the sections in this order.
#[derive(Default)]
pub(super) struct Document {
    pub(super) outcome: Outcome,
    /// Warnings and findings. A page has a headline instead.
    pub(super) top: Section,
    /// The machine, the load and the clients.
    pub(super) setup: Section,
    pub(super) results: Section,
    pub(super) notes: Section,
}

#[derive(Default)]
pub(super) struct Section(pub(super) Vec<Block>);

pub(super) enum Block {
    Heading(String),
    Line(String),
    /// A line that the text breaks between words. `indent` begins the lines after the first.
    Paragraph {
        text: String,
        indent: &'static str,
    },
    /// A line of a chart made of characters. A page has its own charts.
    Drawing(String),
    Table(Table),
}

impl Document {
    /// Begins with the warnings about these reports.
    pub(super) fn new<'a>(outcome: Outcome, reports: impl IntoIterator<Item = &'a Report>) -> Self {
        let mut document = Self {
            outcome,
            ..Self::default()
        };
        document.top.lines(Report::warnings(reports));
        document
    }
}

impl Block {
    /// That of a line or a paragraph, unless it is blank.
    pub(super) fn sentence(&self) -> Option<&str> {
        match self {
            Self::Line(text) | Self::Paragraph { text, .. } if !text.is_empty() => Some(text),
            _ => None,
        }
    }
}

impl Section {
    pub(super) fn heading(&mut self, text: impl Display) {
        self.0.push(Block::Heading(text.to_string()));
    }

    pub(super) fn line(&mut self, text: impl Display) {
        self.0.push(Block::Line(text.to_string()));
    }

    pub(super) fn lines(&mut self, lines: impl IntoIterator<Item = impl Display>) {
        lines.into_iter().for_each(|it| self.line(it));
    }

    pub(super) fn blank_line(&mut self) {
        self.line("");
    }

    pub(super) fn paragraph(&mut self, text: impl Display, indent: &'static str) {
        let text = text.to_string();
        self.0.push(Block::Paragraph { text, indent });
    }

    pub(super) fn drawing(&mut self, line: impl Display) {
        self.0.push(Block::Drawing(line.to_string()));
    }

    pub(super) fn table<T: Copy>(&mut self, table: TableBuilder<T>) {
        self.0.push(Block::Table(table.build()));
    }

    pub(super) fn remove_empty_tables(&mut self) {
        self.0
            .retain(|it| !matches!(it, Block::Table(table) if table.rows.is_empty()));
    }
}
