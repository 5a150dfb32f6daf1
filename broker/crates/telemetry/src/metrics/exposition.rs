//! Writes metrics as Prometheus text (OpenMetrics 1.0).

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::HistogramSnapshot;

const INFALLIBLE: &str = "writing to a string does not fail";

/// A page that is being written. It takes the rows of [`metrics!`](crate::metrics!).
pub(super) struct Exposition<'a>(DescriptorEncoder<'a>);

impl Exposition<'_> {
    /// The lines of what `write` adds, without the `# EOF` that ends a page.
    pub(super) fn text(write: impl Fn(&mut Exposition<'_>) + Send + Sync + 'static) -> String {
        let (mut registry, mut text) = (Registry::with_prefix("corelog"), String::new());
        registry.register_collector(Box::new(Writer(Box::new(write))));
        text::encode_registry(&mut text, &registry).expect(INFALLIBLE);
        text
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, series: impl Series) {
        series.write(&mut self.family(name, help, MetricType::Counter));
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str, series: impl Series) {
        series.write(&mut self.family(name, help, MetricType::Gauge));
    }

    pub(super) fn histogram(&mut self, name: &str, help: &str, series: impl Series) {
        series.write(&mut self.family(name, help, MetricType::Histogram));
    }

    fn family<'a>(&'a mut self, name: &'a str, help: &str, kind: MetricType) -> Family<'a> {
        let encoder = self.0.encode_descriptor(name, help, None, kind);
        Family(encoder.expect(INFALLIBLE), kind)
    }
}

struct Writer(Box<dyn Fn(&mut Exposition<'_>) + Send + Sync>);

impl Collector for Writer {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut Exposition(encoder));
        Ok(())
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writer")
    }
}

pub(super) type Labels = Vec<(&'static str, String)>;

/// The series of one metric: a value, or [`Labeled`] values.
pub(super) trait Series {
    fn write(self, family: &mut Family<'_>);
}

/// The labels and the value of each series.
pub(super) struct Labeled<I>(pub(super) I);

impl<I: Iterator<Item = (Labels, V)>, V: Series> Series for Labeled<I> {
    fn write(self, family: &mut Family<'_>) {
        for (labels, value) in self.0 {
            let encoder = family.0.encode_family(&labels).expect(INFALLIBLE);
            value.write(&mut Family(encoder, family.1));
        }
    }
}

/// A metric whose heading is written.
pub(super) struct Family<'a>(MetricEncoder<'a>, MetricType);

macro_rules! series_of_numbers {
    ($($number:ty),+) => {$(
        impl Series for $number {
            fn write(self, Family(encoder, kind): &mut Family<'_>) {
                let written = match kind {
                    MetricType::Counter => encoder.encode_counter::<NoLabelSet, _, u64>(&self, None),
                    _ => encoder.encode_gauge(&self),
                };
                written.expect(INFALLIBLE);
            }
        }
    )+};
}

series_of_numbers!(u64, usize, f64);

impl Series for bool {
    fn write(self, family: &mut Family<'_>) {
        u64::from(self).write(family);
    }
}

/// Only a gauge can be negative.
impl Series for i64 {
    fn write(self, family: &mut Family<'_>) {
        family.0.encode_gauge(&self).expect(INFALLIBLE);
    }
}

impl Series for HistogramSnapshot {
    fn write(self, family: &mut Family<'_>) {
        (family.0)
            .encode_histogram::<NoLabelSet>(self.sum_seconds, self.count, &self.buckets, None)
            .expect(INFALLIBLE);
    }
}
