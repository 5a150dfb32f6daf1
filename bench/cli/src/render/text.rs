//! The text report.

pub(crate) use super::sections::describe;

#[cfg(test)]
pub(super) mod tests;
