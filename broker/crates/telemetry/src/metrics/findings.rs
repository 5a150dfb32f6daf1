//! The metric `corelog_findings`, which a broker, a mirror's copier and the console export alike.
//! Its labels let one alert rule serve every kind.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::prometheus::PREFIX;
use crate::TroubleKind;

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
        let (mut registry, mut text) = (Registry::with_prefix(PREFIX), String::new());
        registry.register_collector(Box::new(self));
        text::encode_registry(&mut text, &registry).expect("writing to a string does not fail");
        text
    }
}

impl Collector for Findings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "The problems that this process has found, by kind. `runbook` is the remedy's place in the manual.";
        let mut metric = encoder.encode_descriptor("findings", help, None, MetricType::Gauge)?;
        for (kind, count) in &self.0 {
            let labels = [
                ("kind", kind.name()),
                ("impact", kind.impact().name()),
                ("runbook", kind.manual_entry()),
            ];
            metric.encode_family(&labels)?.encode_gauge(count)?;
        }
        Ok(())
    }
}
