//! Prints the sentences and tables of a report as HTML.

use super::chart::colour;
use super::curves;
use super::escape::Escaped;
use crate::render::document::{Block, Section};
use crate::render::table::{Cell, Column, Kind, Row, Table, or_blank};

const ABOUT_BARS: &str = "A full bar is what the figure is compared with, measured in the same run. \
     Where the broker did more, a mark shows how much that was. Other bars compare the rows with each other.";

pub(super) fn blocks(section: &Section) -> String {
    let block = |block: &Block| match block {
        Block::Heading(text) => heading(text),
        Block::Table(it) if !it.rows.is_empty() => heading(it.title()) + &table(it),
        other => or_blank(
            other
                .sentence()
                .map(|it| format!("<p class=\"line\">{}</p>\n", Escaped(it))),
        ),
    };
    section.0.iter().map(block).collect()
}

fn heading(text: &str) -> String {
    match text.is_empty() {
        true => String::new(),
        false => format!("\n<h2>{}</h2>\n", Escaped(text)),
    }
}

/// The table without its title. If its rows have curves, it is the legend of their chart.
pub(super) fn table(table: &Table) -> String {
    let has_bars = table.rows.iter().any(|it| it.bar.is_some());
    let mut html = curves::figure(table.rows.iter().filter_map(|it| it.curve.as_ref()));
    if has_bars {
        html += &format!("<p>{ABOUT_BARS}</p>\n");
    }
    let columns = Vec::from_iter(table.columns.iter().filter(|it| it.is_on_page));
    html += "<table class=\"rows\"><thead>";
    if columns.iter().any(|it| !it.group.is_empty()) {
        let group = |it: &[&Column]| {
            format!(
                "<th class=\"n\" colspan=\"{}\">{}</th>",
                it.len(),
                it[0].group
            )
        };
        let groups = columns.chunk_by(|a, b| a.group == b.group).map(group);
        html += &format!("<tr>{}</tr>", groups.collect::<String>());
    }
    if columns
        .iter()
        .any(|it| it.kind != Kind::Names && !it.head.is_empty())
    {
        let head = |column: &&Column| match column.kind {
            Kind::Names => format!("<th colspan=\"{}\"></th>", 1 + usize::from(has_bars)),
            kind => format!(
                "<th class=\"{}\">{}</th>",
                class(kind),
                Escaped(&column.head)
            ),
        };
        html += &format!("<tr>{}</tr>", columns.iter().map(head).collect::<String>());
    }
    html += "</thead>\n";
    let mut colours = (0..).map(colour);
    for it in &table.rows {
        let colour = it.curve.as_ref().and_then(|_| colours.next());
        html += &row(&table.columns, it, colour);
    }
    html + "</table>\n"
}

/// `colour` is that of the row's curve.
fn row(columns: &[Column], row: &Row, colour: Option<&str>) -> String {
    let cells = columns.iter().zip(&row.cells);
    let cells = Vec::from_iter(cells.filter(|(it, _)| it.is_on_page));
    let mut html = String::new();
    if let Some(subheading) = &row.subheading {
        let span = cells.len() + usize::from(row.bar.is_some());
        let subheading = Escaped(subheading);
        html += &format!(
            "<tr><th scope=\"rowgroup\" colspan=\"{span}\"><b>{subheading}</b></th></tr>\n"
        );
    }
    html += "<tr>";
    for (column, cell) in cells {
        let content = content(cell);
        if column.kind == Kind::Names {
            let key = colour.map(|it| format!("<span class=\"key {it}\"></span>"));
            html += &format!(
                "<th scope=\"row\">{}{content}</th>",
                key.unwrap_or_default()
            );
            html.extend(row.bar.map(bar));
        } else {
            // Narrow pages hide the row of heads, and show each head in its cells.
            let (class, head) = (class(column.kind), Escaped(&column.head));
            let head = format!("{} {head}", column.group);
            html += &format!(
                "<td class=\"{class}\" data-head=\"{}\">{content}</td>",
                head.trim()
            );
        }
    }
    html + "</tr>\n"
}

fn class(kind: Kind) -> &'static str {
    if kind == Kind::Right { "n" } else { "words" }
}

fn content(Cell { text, note }: &Cell) -> String {
    match note.is_empty() {
        true => Escaped(text).to_string(),
        false => format!("{}<small>{}</small>", Escaped(text), Escaped(note)),
    }
}

/// A cell with a bar. A `share` above 100 % fills it, and a mark shows where 100 % is.
pub(super) fn bar(share: f64) -> String {
    let width = (share * 100.0).clamp(0.0, 100.0);
    let mark = match is_beyond(share) {
        true => format!("<u style=\"left:{:.0}%\"></u>", 100.0 / share),
        false => String::new(),
    };
    format!("<td class=\"bar\"><span><i style=\"width:{width:.0}%\"></i>{mark}</span></td>")
}

/// More than 100 %, as it is rounded.
pub(super) fn is_beyond(share: f64) -> bool {
    share >= 1.005
}
