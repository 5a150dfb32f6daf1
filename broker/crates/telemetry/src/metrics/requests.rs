//! Request latency by API.

use std::cell::OnceCell;
use std::time::Duration;

use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::native::ApiKey;

use super::{AddedMetrics, Histogram, HistogramSnapshot};

/// An API of either protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Native(ApiKey),
    Kafka(KafkaApi),
}

impl RequestKind {
    /// The value of the `protocol` label.
    pub fn protocol(self) -> &'static str {
        match self {
            Self::Native(_) => "native",
            Self::Kafka(_) => "kafka",
        }
    }

    /// The value of the `request` label.
    pub fn name(self) -> String {
        match self {
            Self::Native(api) => api.to_string(),
            Self::Kafka(api) => api.name().to_owned(),
        }
    }
}

/// Latency histograms, indexed by API key and allocated on first use.
#[derive(Debug)]
pub struct RequestTimes {
    native: Vec<Times>,
    kafka: Vec<Times>,
    /// Stored here because this part of `ShardMetrics` may grow. Released programs share an
    /// `Rc<ShardMetrics>` with partitions, so a wrapper would cost every update another pointer.
    pub(super) added: AddedMetrics,
}

type Times = OnceCell<Box<Histogram>>;

impl Default for RequestTimes {
    fn default() -> Self {
        let places = |keys: &mut dyn Iterator<Item = usize>| {
            let last = keys.max().unwrap_or_default();
            (0..=last).map(|_| Times::new()).collect()
        };
        Self {
            native: places(&mut ApiKey::ALL.iter().map(|api| native_index(*api))),
            kafka: places(&mut KafkaApi::ALL.iter().map(|api| kafka_index(*api))),
            added: AddedMetrics::default(),
        }
    }
}

impl RequestTimes {
    pub fn observe(&self, kind: RequestKind, duration: Duration) {
        let times = match kind {
            RequestKind::Native(api) => &self.native[native_index(api)],
            RequestKind::Kafka(api) => &self.kafka[kafka_index(api)],
        };
        times.get_or_init(Box::default).observe(duration);
    }

    /// Returns the histograms of the APIs that have been used, in key order.
    pub fn snapshot(&self) -> Vec<(RequestKind, HistogramSnapshot)> {
        let native = ApiKey::ALL.iter();
        let native =
            native.map(|api| (RequestKind::Native(*api), &self.native[native_index(*api)]));
        let kafka = KafkaApi::ALL.iter();
        let kafka = kafka.map(|api| (RequestKind::Kafka(*api), &self.kafka[kafka_index(*api)]));
        native
            .chain(kafka)
            .filter_map(|(kind, times)| Some((kind, times.get()?.snapshot())))
            .collect()
    }
}

fn native_index(api: ApiKey) -> usize {
    api.code().into()
}

fn kafka_index(api: KafkaApi) -> usize {
    usize::from(api.key().unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_histogram_of_its_own() {
        let times = RequestTimes::default();
        assert!(times.snapshot().is_empty());
        let native = ApiKey::ALL.iter().copied().map(RequestKind::Native);
        let kafka = KafkaApi::ALL.iter().copied().map(RequestKind::Kafka);
        let kinds: Vec<_> = native.chain(kafka).collect();
        for (seconds, kind) in (0..).zip(&kinds) {
            times.observe(*kind, Duration::from_secs(seconds));
        }
        let observed = times.snapshot();
        let sums = observed.iter().map(|(kind, it)| (*kind, it.sum_seconds));
        let expected = (0..).zip(&kinds).map(|(it, kind)| (*kind, f64::from(it)));
        assert!(sums.eq(expected), "{observed:?}");
    }
}
