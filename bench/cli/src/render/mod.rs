//! Turns results into text, pages and files for other tools. Nothing here measures.

pub(crate) mod compare;
pub(crate) mod histograms;
pub(crate) mod openmessaging;
pub(crate) mod page;
mod sections;
pub(crate) mod side_by_side;
pub(crate) mod text;

#[cfg(test)]
mod tests;
