//! When each broker's disk will be full, and which topics fill it.

use std::io;
use std::time::Duration;

use corelog_client::DiskForecast;
use corelog_telemetry::TroubleKind;
use indicatif::{HumanBytes, HumanDuration};
use serde::Serialize;

use super::Overview;
use super::findings::Finding;
use crate::cluster::listed;
use crate::output::TextWriter;
use crate::table::Table;

/// A disk that will be full within this time is a finding.
const SOON_MS: u64 = 86_400_000;

#[derive(Serialize)]
pub(super) struct Forecast {
    /// 0 if it is full, and `None` if it does not fill.
    full_in_ms: Option<u64>,
    bytes_per_second: u64,
    /// Those that will add the most, and then the largest.
    topics: Vec<Topic>,
}

#[derive(Serialize)]
struct Topic {
    topic: String,
    size_bytes: u64,
    bytes_per_second: u64,
}

impl Overview {
    pub(super) fn add_forecasts(&mut self, disks: Vec<DiskForecast>) {
        for disk in disks {
            if let Some(broker) = self
                .brokers
                .iter_mut()
                .find(|it| it.id == disk.broker.get())
            {
                let forecast = Forecast::from(disk);
                self.findings.extend(forecast.finding(broker.id));
                broker.disk_forecast = Some(forecast);
            }
        }
    }

    /// Writes nothing unless a disk grows or is full.
    pub(super) fn write_forecasts(&self, out: &mut TextWriter) -> io::Result<()> {
        let brokers = self.brokers.iter();
        let forecasts = brokers.filter_map(|it| Some((it.id, it.disk_forecast.as_ref()?)));
        if forecasts
            .clone()
            .all(|(_, it)| it.bytes_per_second == 0 && it.full_in_ms.is_none())
        {
            return Ok(());
        }
        let mut table = Table::new(&["BROKER", "GROWTH", "FULL", "TOPICS"]);
        for (id, it) in forecasts {
            let growth = format!("{}/s", HumanBytes(it.bytes_per_second));
            table.row([id.to_string(), growth, it.when(), it.named_topics()]);
        }
        writeln!(out)?;
        writeln!(out, "disks at today's growth, up to the topics' retention")?;
        table.write(out, "  ")
    }
}

impl Forecast {
    fn finding(&self, broker: i32) -> Option<Finding> {
        let (state, cause) = match self.full_in_ms.filter(|it| *it <= SOON_MS)? {
            0 => ("has no room left".to_owned(), "its largest topics"),
            _ => (
                format!("will be full {} at today's growth", self.when()),
                "the topics that fill it",
            ),
        };
        let mut what = format!("the disk of broker {broker} {state}");
        if !self.topics.is_empty() {
            what += &format!("; {cause}: {}", self.named_topics());
        }
        Some(Finding {
        kind: TroubleKind::DiskFilling,
            what,
            remedy: "lower the topics' `retention.bytes` or `retention.ms`, enlarge the disk, or add a broker"
                .to_owned(),
        })
    }

    fn when(&self) -> String {
        match self.full_in_ms {
            None => "not foreseen".to_owned(),
            Some(0) => "now".to_owned(),
            Some(ms) => format!("in {}", HumanDuration(Duration::from_millis(ms))),
        }
    }

    fn named_topics(&self) -> String {
        listed(self.topics.iter().map(|it| {
            let (size, rate) = (HumanBytes(it.size_bytes), HumanBytes(it.bytes_per_second));
            format!("{} ({size}, +{rate}/s)", it.topic)
        }))
    }
}

impl From<DiskForecast> for Forecast {
    fn from(disk: DiskForecast) -> Self {
        let topics = disk.topics.into_iter().map(|it| Topic {
            topic: it.topic,
            size_bytes: it.size_bytes,
            bytes_per_second: it.bytes_per_second,
        });
        Self {
            full_in_ms: disk.full_in_ms,
            bytes_per_second: disk.bytes_per_second,
            topics: topics.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_full_within_a_day_is_a_finding_with_its_topics() {
        let found = |full_in_ms| {
            let topics = vec![Topic {
                topic: "orders".to_owned(),
                size_bytes: 1 << 30,
                bytes_per_second: 1 << 20,
            }];
            let forecast = Forecast {
                full_in_ms,
                bytes_per_second: 1 << 20,
                topics,
            };
            forecast.finding(2).map(|it| it.what).unwrap_or_default()
        };
        assert_eq!([found(None), found(Some(SOON_MS + 1))], ["", ""]);
        assert_eq!(
            found(Some(600_000)),
            "the disk of broker 2 will be full in 10 minutes at today's growth; the topics that fill it: \
             orders (1.00 GiB, +1.00 MiB/s)"
        );
        assert!(found(Some(0)).contains("no room left; its largest topics: orders"));
    }
}
