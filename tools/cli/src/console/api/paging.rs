//! Cuts lists into pages. Only a page's rows are rendered.

use serde::Deserialize;
use serde_json::{Value, json};

const DEFAULT_LIMIT: usize = 100;
pub(super) const MAX_LIMIT: usize = 1000;

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Unchecked")]
pub(super) struct Paging {
    limit: usize,
    /// The number of rows before this page.
    after: usize,
}

#[derive(Deserialize)]
struct Unchecked {
    limit: Option<usize>,
    after: Option<usize>,
}

impl TryFrom<Unchecked> for Paging {
    type Error = String;

    fn try_from(given: Unchecked) -> Result<Self, String> {
        let after = given.after.unwrap_or(0);
        match given.limit.unwrap_or(DEFAULT_LIMIT) {
            limit @ 1..=MAX_LIMIT => Ok(Self { limit, after }),
            limit => Err(format!("limit is {limit}, but must be 1 to {MAX_LIMIT}")),
        }
    }
}

impl Paging {
    pub(super) fn after(self, after: usize) -> Self {
        Self { after, ..self }
    }

    pub(super) fn visible<T>(self, items: &[T]) -> &[T] {
        let rest = items.get(self.after..).unwrap_or_default();
        &rest[..rest.len().min(self.limit)]
    }

    pub(super) fn page<T>(self, items: &[T], row: impl Fn(&T) -> Value) -> Value {
        self.filtered_page(items.len(), items, row)
    }

    /// A page of the `matching` ones among `total` items.
    pub(super) fn filtered_page<T>(
        self,
        total: usize,
        matching: &[T],
        row: impl Fn(&T) -> Value,
    ) -> Value {
        let end = self.after.saturating_add(self.limit);
        let next = (end < matching.len()).then(|| end.to_string());
        let mut page = json!({ "total": total, "matching": matching.len(), "next": next });
        page["rows"] = self.visible(matching).iter().map(row).collect();
        page
    }
}

/// Matches the names that contain `text`, in any case.
pub(super) fn name_filter(text: &str) -> impl Fn(&str) -> bool {
    let text = text.to_lowercase();
    move |name| text.is_empty() || name.to_lowercase().contains(&text)
}
