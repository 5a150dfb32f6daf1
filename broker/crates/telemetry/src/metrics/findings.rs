//! The metric `corelog_findings`, which a broker, a mirror's copier and the console export alike.
//! Its labels let one alert rule serve every kind.

use std::collections::BTreeMap;

use super::Exposition;
use crate::{TroubleKind, metrics};

/// How many findings there are of each kind.
#[derive(Debug, Default)]
pub struct Findings(BTreeMap<TroubleKind, u64>);

impl FromIterator<TroubleKind> for Findings {
    fn from_iter<I: IntoIterator<Item = TroubleKind>>(kinds: I) -> Self {
        let mut counts = BTreeMap::new();
        (kinds.into_iter()).for_each(|it| *counts.entry(it).or_default() += 1);
        Self(counts)
    }
}

impl Findings {
    /// The metric's lines, for a page in Prometheus's text format.
    pub fn into_text(self) -> String {
        Exposition::text(move |page| self.add_metrics(page))
    }

    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        let kinds = self.0.iter().map(|(kind, count)| {
            (
                kind.name(),
                kind.impact().name(),
                kind.manual_entry(),
                *count,
            )
        });
        metrics! {
            to page;
            /// The problems that this process has found, by kind. `runbook` is the remedy's place
            /// in the manual.
            gauge findings by (kind, impact, runbook) = kinds;
        }
    }
}
