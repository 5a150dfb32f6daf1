//! Results as the OpenMessaging Benchmark writes them (its class `TestResult`), for its charts.
//!
//! Series have one value for every ten seconds. Latencies count from when a record was sent, in
//! milliseconds. The publish delay before that is in whole microseconds.

use corelog_testbed::latency::Latencies;
use serde_json::{Map, Value, json};

use crate::results::openmessaging::{EncodedLatencies, Interval, Results};

const SAMPLE_S: u64 = 10;

const PERCENTILES: [(&str, f64); 7] = [
    ("50pct", 50.0),
    ("75pct", 75.0),
    ("95pct", 95.0),
    ("99pct", 99.0),
    ("999pct", 99.9),
    ("9999pct", 99.99),
    ("Max", 100.0),
];

/// The fields of one kind of latency.
struct Fields {
    series: &'static str,
    aggregated: &'static str,
    is_in_micros: bool,
    pick: fn(&Interval) -> &EncodedLatencies,
}

const LATENCIES: [Fields; 3] = [
    Fields {
        series: "publishLatency",
        aggregated: "aggregatedPublishLatency",
        is_in_micros: false,
        pick: |it| &it.sent_to_acknowledged,
    },
    Fields {
        series: "publishDelayLatency",
        aggregated: "aggregatedPublishDelayLatency",
        is_in_micros: true,
        pick: |it| &it.until_sent,
    },
    Fields {
        series: "endToEndLatency",
        aggregated: "aggregatedEndToEndLatency",
        is_in_micros: false,
        pick: |it| &it.sent_to_consumed,
    },
];

/// `driver` names the brokers.
pub(crate) fn to_json(results: &Results, driver: &str) -> Value {
    let load = &results.load;
    let each = match load.sample_ms {
        Some(_) => 1,
        None => (SAMPLE_S / load.interval().as_secs()) as usize,
    };
    let samples = results.traffic.intervals.chunks(each);
    let samples = Vec::from_iter(samples.map(|it| Interval::sum(it.iter())));
    let rates = |count: fn(&Interval) -> u64| {
        let samples = samples.iter().enumerate();
        Vec::from_iter(
            samples.map(|(index, it)| count(it) as f64 / results.seconds_of(index * each, each)),
        )
    };
    // The first record that fails ends a run, so all errors are in the last sample.
    let mut error_rates = rates(|_| 0);
    if let Some(last) = error_rates.last_mut() {
        *last =
            results.publish_errors() as f64 / results.seconds_of((samples.len() - 1) * each, each);
    }
    let backlog = samples
        .iter()
        .scan(results.traffic.warm_up, |so_far, sample| {
            so_far.acknowledged += sample.arrivals.acknowledged;
            so_far.consumed += sample.arrivals.consumed;
            let to_read = so_far.acknowledged * load.subscriptions_per_topic as u64;
            Some(to_read.saturating_sub(so_far.consumed))
        });
    let mut result = json!({
        "workload": load.name,
        "driver": driver,
        "messageSize": load.message_bytes,
        "topics": load.topics,
        "partitions": load.partitions_per_topic,
        "producersPerTopic": load.producers_per_topic,
        "consumersPerTopic": load.consumers_per_subscription,
        "publishRate": rates(|it| it.arrivals.acknowledged),
        "publishErrorRate": error_rates,
        "sampleRateMillis": load.sample_ms.unwrap_or(SAMPLE_S * 1000),
        "consumeRate": rates(|it| it.arrivals.consumed),
        "backlog": Vec::from_iter(backlog),
    });
    let all = Interval::sum(samples.iter());
    for fields in &LATENCIES {
        let of_samples = samples
            .iter()
            .map(|it| fields.statistics(&(fields.pick)(it).decode()));
        let of_samples = Vec::from_iter(of_samples);
        let all = (fields.pick)(&all).decode();
        for (index, (name, value)) in fields.statistics(&all).into_iter().enumerate() {
            result[format!("{}{name}", fields.aggregated)] = value;
            result[format!("{}{name}", fields.series)] =
                of_samples.iter().map(|it| it[index].1.clone()).collect();
        }
        result[format!("{}Quantiles", fields.aggregated)] = fields.quantiles(&all).into();
    }
    result
}

impl Fields {
    fn value(&self, nanos: u64) -> Value {
        match self.is_in_micros {
            true => (nanos / 1000).into(),
            false => (nanos as f64 / 1e6).into(),
        }
    }

    fn statistics(&self, latencies: &Latencies) -> Vec<(&'static str, Value)> {
        let histogram = latencies.histogram();
        let mean = histogram.mean() / if self.is_in_micros { 1e3 } else { 1e6 };
        let percentiles =
            PERCENTILES.map(|(name, it)| (name, self.value(histogram.value_at_percentile(it))));
        [("Avg", mean.into())]
            .into_iter()
            .chain(percentiles)
            .collect()
    }

    /// By percentile, from 0 to 100.
    fn quantiles(&self, latencies: &Latencies) -> Map<String, Value> {
        let steps = latencies.histogram().iter_quantiles(100);
        let steps = steps.map(|it| {
            (
                format!("{:?}", it.percentile()),
                self.value(it.value_iterated_to()),
            )
        });
        steps.collect()
    }
}
