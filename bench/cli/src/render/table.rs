//! A table of a report, which is built column by column.
//!
//! Widths and gaps count characters, and matter only to the text. Notes, bars and curves are only
//! on the page.

use std::fmt::Display;

use corelog_testbed::latency::{Distribution, LatencySummary, Micros};

use super::words::bracketed;

pub(super) struct Table {
    pub(super) columns: Vec<Column>,
    pub(super) rows: Vec<Row>,
}

pub(super) struct Column {
    pub(super) kind: Kind,
    pub(super) head: String,
    /// A head above this column and those neighbours that have the same.
    pub(super) group: &'static str,
    /// Blanks in front of the column.
    pub(super) gap: usize,
    /// Longer cells move the rest of their line to the right.
    pub(super) width: usize,
    pub(super) is_in_text: bool,
    pub(super) is_on_page: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// The first column, whose head is the table's title.
    Names,
    Left,
    Right,
}

#[derive(Default)]
pub(super) struct Row {
    /// A line above this row and those that follow it.
    pub(super) subheading: Option<String>,
    /// One for each column.
    pub(super) cells: Vec<Cell>,
    /// The bar's share of its full width, which may exceed 1.
    pub(super) bar: Option<f64>,
    pub(super) curve: Option<Curve>,
}

#[derive(Default)]
pub(super) struct Cell {
    pub(super) text: String,
    /// In small print.
    pub(super) note: String,
}

/// A row's latencies, for a chart above the table.
#[derive(Clone)]
pub(super) struct Curve {
    pub(super) measured: Distribution,
    /// The same path without a broker. Empty if that was not measured.
    pub(super) ceiling: Distribution,
}

impl Curve {
    pub(super) fn new(measured: Distribution) -> Self {
        let ceiling = Distribution::default();
        Self { measured, ceiling }
    }
}

impl Table {
    pub(super) fn title(&self) -> &str {
        let names = self.columns.first().filter(|it| it.kind == Kind::Names);
        names.map_or("", |it| &it.head)
    }
}

/// Makes a row of each item. Every column has a function from an item to its cell.
pub(super) struct TableBuilder<T> {
    items: Vec<T>,
    table: Table,
}

impl<T: Copy> TableBuilder<T> {
    pub(super) fn new(items: impl IntoIterator<Item = T>) -> Self {
        let items = Vec::from_iter(items);
        let table = Table {
            columns: Vec::new(),
            rows: items.iter().map(|_| Row::default()).collect(),
        };
        Self { items, table }
    }

    pub(super) fn build(self) -> Table {
        self.table
    }

    pub(super) fn names<D: Display>(self, title: &str, width: usize, of: impl Fn(T) -> D) -> Self {
        self.column(Kind::Names, title, width, of).gap(2)
    }

    pub(super) fn left<D: Display>(self, head: &str, width: usize, of: impl Fn(T) -> D) -> Self {
        self.column(Kind::Left, head, width, of).gap(3)
    }

    pub(super) fn right<D: Display>(self, head: &str, width: usize, of: impl Fn(T) -> D) -> Self {
        self.column(Kind::Right, head, width, of)
    }

    /// Adds p50, p99, p99.9 and the maximum. Those beyond `widths` are only on the page. With
    /// `tails_are_void`, tail latencies are bracketed as unreliable.
    pub(super) fn percentiles(
        mut self,
        widths: &[usize],
        tails_are_void: bool,
        of: impl Fn(T) -> LatencySummary,
    ) -> Self {
        type Pick = fn(LatencySummary) -> f64;
        // Each with the records that it needs.
        let percentiles: [(&str, Pick, u64); 4] = [
            ("p50", |it| it.p50_us, 0),
            ("p99", |it| it.p99_us, 100),
            ("p99.9", |it| it.p999_us, 1_000),
            ("max", |it| it.max_us, 1),
        ];
        for (index, (head, pick, fewest)) in percentiles.into_iter().enumerate() {
            let width = widths.get(index).copied();
            let cell = |it| bracketed(Micros(pick(of(it))), index > 0 && tails_are_void);
            self = self
                .right(head, width.unwrap_or(0), cell)
                .notes(|it| or_blank((of(it).count < fewest).then_some("too few records")))
                .change_last(|it| it.is_in_text = width.is_some());
        }
        self
    }

    /// Sets the last column's gap.
    pub(super) fn gap(self, gap: usize) -> Self {
        self.change_last(|it| it.gap = gap)
    }

    /// Leaves the last column out of the page.
    pub(super) fn text_only(self) -> Self {
        self.change_last(|it| it.is_on_page = false)
    }

    /// Adds small print to the cells of the last column.
    pub(super) fn notes<D: Display>(self, of: impl Fn(T) -> D) -> Self {
        self.change_rows(|row, it| {
            row.cells.last_mut().expect("a column was added").note = of(it).to_string();
        })
    }

    /// The columns that `add` adds are only on the page.
    pub(super) fn page_only(self, add: impl FnOnce(Self) -> Self) -> Self {
        self.add_and_change(add, |it| it.is_in_text = false)
    }

    /// The columns that `add` adds have `group` above them.
    pub(super) fn group(self, group: &'static str, add: impl FnOnce(Self) -> Self) -> Self {
        self.add_and_change(add, |it| it.group = group)
    }

    /// Lets `add` add columns about a part that items may lack. Such items have blank cells. If
    /// all lack it, nothing is added.
    pub(super) fn part<P: Copy>(
        mut self,
        of: impl Fn(T) -> Option<P>,
        add: impl FnOnce(TableBuilder<P>) -> TableBuilder<P>,
    ) -> Self {
        let parts = self.items.iter().filter_map(|it| of(*it));
        let Table { columns, rows } = add(TableBuilder::new(parts)).table;
        if rows.is_empty() {
            return self;
        }
        self.table.columns.extend(columns);
        let (mut rows, count) = (rows.into_iter(), self.table.columns.len());
        self.change_rows(|row, it| {
            let cells = of(it).and_then(|_| rows.next()).unwrap_or_default().cells;
            row.cells.extend(cells);
            row.cells.resize_with(count, Cell::default);
        })
    }

    /// Neighbours with the same subheading share it.
    pub(super) fn subheadings(self, of: impl Fn(T) -> Option<String>) -> Self {
        let mut above = None;
        self.change_rows(|row, it| {
            row.subheading = of(it).filter(|it| Some(it) != above.as_ref());
            above = of(it);
        })
    }

    pub(super) fn bars(self, of: impl Fn(T) -> f64) -> Self {
        self.change_rows(|row, it| row.bar = Some(of(it)))
    }

    pub(super) fn curves(self, of: impl Fn(T) -> Option<Curve>) -> Self {
        self.change_rows(|row, it| row.curve = of(it))
    }

    fn column<D: Display>(
        mut self,
        kind: Kind,
        head: &str,
        width: usize,
        of: impl Fn(T) -> D,
    ) -> Self {
        self.table.columns.push(Column {
            kind,
            head: head.to_owned(),
            group: "",
            gap: 0,
            width,
            is_in_text: true,
            is_on_page: true,
        });
        self.change_rows(|row, it| {
            let (text, note) = (of(it).to_string(), String::new());
            row.cells.push(Cell { text, note });
        })
    }

    fn change_rows(mut self, mut change: impl FnMut(&mut Row, T)) -> Self {
        for (row, item) in self.table.rows.iter_mut().zip(&self.items) {
            change(row, *item);
        }
        self
    }

    fn change_last(mut self, change: impl FnOnce(&mut Column)) -> Self {
        change(self.table.columns.last_mut().expect("a column was added"));
        self
    }

    fn add_and_change(self, add: impl FnOnce(Self) -> Self, change: impl Fn(&mut Column)) -> Self {
        let first = self.table.columns.len();
        let mut added = add(self);
        added.table.columns[first..].iter_mut().for_each(change);
        added
    }
}

pub(super) fn or_blank(cell: Option<impl Display>) -> String {
    cell.map(|it| it.to_string()).unwrap_or_default()
}

pub(super) fn or_dash(cell: Option<impl Display>) -> String {
    cell.map_or("-".to_owned(), |it| it.to_string())
}

/// Width of the column of names, with a blank after the longest.
pub(super) fn width_of(names: impl IntoIterator<Item = impl Display>) -> usize {
    const LEAST: usize = 30;
    let widths = names
        .into_iter()
        .map(|it| it.to_string().chars().count() + 1);
    widths.fold(LEAST, usize::max)
}
