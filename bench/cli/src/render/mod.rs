//! Turns results into text, pages and files for other tools. Nothing here measures.
//!
//! `sections` builds a `document` of sentences and tables. `text` prints it, and `page` prints it
//! with a headline and charts.

pub(crate) mod compare;
mod document;
pub(crate) mod histograms;
pub(crate) mod openmessaging;
pub(crate) mod page;
mod sections;
pub(crate) mod side_by_side;
mod table;
pub(crate) mod text;
mod words;

/// Each item once, in the order of first appearance.
fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}

#[cfg(test)]
mod tests;
