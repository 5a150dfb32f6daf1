//! The table in which an owner declares its metrics.

use super::{HistogramSnapshot, ShardSnapshot};

/// Adds metrics to a shard's snapshot, through [`AddMetric`], or to a page. A row has the help text,
/// the type, the name without `corelog_` and `_total`, and the value.
///
/// On a page, a row may have labels, as in `gauge brokers by (state) = [("live", 3)];`. Its value
/// then yields a tuple for each series: the labels' values, and the number.
#[macro_export]
macro_rules! metrics {
    (
        to $to:ident;
        $($(#[doc = $help:literal])+ $kind:ident $name:ident $(by $labels:tt)? = $value:expr;)+
    ) => {
        $($to.$kind(
            stringify!($name),
            concat!($($help),+).trim_ascii(),
            $crate::metrics!(@series $value $(, $labels)?),
        );)+
    };
    (@series $value:expr) => { $value };
    (@series $series:expr, ($($label:ident),+)) => {
        $crate::metrics::Labeled($series.into_iter().map(|($($label,)+ value)| {
            (vec![$((stringify!($label), $label.to_string())),+], value)
        }))
    };
}

/// The rows that a snapshot takes. They are in a trait to stay out of the released interface.
pub trait AddMetric {
    fn counter(&mut self, name: &'static str, help: &'static str, value: impl TryInto<u64>);
    fn gauge(&mut self, name: &'static str, help: &'static str, value: impl TryInto<u64>);
    fn histogram(&mut self, name: &'static str, help: &'static str, value: HistogramSnapshot);
}

impl AddMetric for ShardSnapshot {
    fn counter(&mut self, name: &'static str, help: &'static str, value: impl TryInto<u64>) {
        let value = value.try_into().unwrap_or(u64::MAX);
        self.counters.push((name, help, value));
    }

    fn gauge(&mut self, name: &'static str, help: &'static str, value: impl TryInto<u64>) {
        let value = value.try_into().unwrap_or(u64::MAX);
        self.gauges.push((name, help, value));
    }

    fn histogram(&mut self, name: &'static str, help: &'static str, value: HistogramSnapshot) {
        self.histograms.push((name, help, value));
    }
}
