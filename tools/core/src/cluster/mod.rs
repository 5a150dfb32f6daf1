//! The state of a whole cluster.

pub mod describe;

/// `1, 2, 3`.
pub fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(", ")
}

/// `1, 2, 3 and 7 more`, if `named` are the first of ten.
pub(crate) fn first_of(
    total: usize,
    named: impl ExactSizeIterator<Item = impl ToString>,
) -> String {
    match total.saturating_sub(named.len()) {
        0 => listed(named),
        more => format!("{} and {more} more", listed(named)),
    }
}
