//! Reads and checks a workload file. The keys and their defaults are those of the benchmark's class
//! `Workload`; unlike there, an unknown key is an error.

use std::fmt::Display;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use corelog_testbed::payload::{Payloads, STAMP_AND_SENT};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde::Deserialize;

use super::{KeyDistributor, Load, check_backlog};
use crate::plan::{LARGEST_RECORD, text_file};

const LARGEST_POOL: usize = 2 << 30;
const WEEK_MINUTES: f64 = 7.0 * 24.0 * 60.0;

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    rename_all = "camelCase",
    expecting = "keys such as `topics: 1`"
)]
struct File {
    name: Option<String>,
    topics: usize,
    partitions_per_topic: i32,
    #[serde(default)]
    key_distributor: KeyDistributor,
    message_size: usize,
    #[serde(default)]
    use_randomized_payloads: bool,
    #[serde(default)]
    random_bytes_ratio: f64,
    #[serde(default)]
    randomized_payload_pool_size: usize,
    payload_file: Option<PathBuf>,
    #[serde(default)]
    subscriptions_per_topic: usize,
    producers_per_topic: usize,
    #[serde(default)]
    consumer_per_subscription: usize,
    #[serde(default)]
    producer_rate: u64,
    #[serde(default, rename = "consumerBacklogSizeGB")]
    consumer_backlog_size_gb: f64,
    backlog_drain_ratio: Option<f64>,
    test_duration_minutes: f64,
    warmup_duration_minutes: Option<f64>,
    sample_rate_millis: Option<u64>,
}

pub(crate) fn read(path: &Path) -> Result<(Load, Payloads)> {
    let text = text_file::read(path)?;
    parse(&text, path).with_context(|| path.display().to_string())
}

fn parse(text: &str, path: &Path) -> Result<(Load, Payloads)> {
    // The first error has the line.
    let mut file: File =
        yaml_serde::from_str(text).or_else(|error| with_loose_numbers(text).ok_or(error))?;
    if file.consumer_per_subscription == 0 {
        file.subscriptions_per_topic = 0;
    }
    let message_bytes = within(
        "messageSize",
        file.message_size,
        STAMP_AND_SENT..=LARGEST_RECORD.0,
    )?;
    let subscriptions = within(
        "subscriptionsPerTopic",
        file.subscriptions_per_topic,
        0..=10_000,
    )?;
    let backlog_gb = within(
        "consumerBacklogSizeGB",
        file.consumer_backlog_size_gb,
        0.0..=1e6,
    )?;
    let millis = |key, minutes, least| {
        within(key, minutes, least..=WEEK_MINUTES).map(|it| (it * 60_000.0).round() as u64)
    };
    let pool = file.payload_pool(path)?;
    let stem = || path.file_stem().unwrap_or_default().display().to_string();
    let load = Load {
        name: file.name.unwrap_or_else(stem),
        topics: within("topics", file.topics, 1..=10_000_000)?,
        partitions_per_topic: within(
            "partitionsPerTopic",
            file.partitions_per_topic,
            1..=1_000_000,
        )?,
        key_distributor: file.key_distributor,
        message_bytes,
        payload_crc: pool.as_deref().map_or(0, crc32c::crc32c),
        producers_per_topic: within("producersPerTopic", file.producers_per_topic, 1..=10_000)?,
        subscriptions_per_topic: subscriptions,
        consumers_per_subscription: within(
            "consumerPerSubscription",
            file.consumer_per_subscription,
            0..=10_000,
        )?,
        rate: Some(within(
            "producerRate",
            file.producer_rate,
            0..=1_000_000_000,
        )?)
        .filter(|it| *it > 0),
        backlog_bytes: (backlog_gb * f64::from(1 << 30)) as u64,
        backlog_drain_ratio: within(
            "backlogDrainRatio",
            file.backlog_drain_ratio.unwrap_or(1.0),
            0.0..=1.0,
        )?,
        warm_up_ms: millis(
            "warmupDurationMinutes",
            file.warmup_duration_minutes.unwrap_or(1.0),
            0.0,
        )?,
        duration_ms: millis("testDurationMinutes", file.test_duration_minutes, 0.01)?,
        sample_ms: file
            .sample_rate_millis
            .map(|it| within("sampleRateMillis", it, 100..=86_400_000))
            .transpose()?,
    };
    check_backlog(&load)?;
    let payloads = match pool {
        Some(pool) => Payloads::of_pool(pool, message_bytes),
        None => Payloads::new(message_bytes),
    };
    Ok((load, payloads))
}

/// That benchmark's parser also takes `10_000` and `"500"` as numbers.
fn with_loose_numbers(text: &str) -> Option<File> {
    let mut keys: yaml_serde::Mapping = yaml_serde::from_str(text).ok()?;
    for (_, value) in keys
        .iter_mut()
        .filter(|(key, _)| key.as_str() != Some("name"))
    {
        let number = value
            .as_str()
            .and_then(|it| it.replace('_', "").parse().ok());
        if let Some(number) = number {
            *value = yaml_serde::Value::Number(number);
        }
    }
    yaml_serde::from_value(keys.into()).ok()
}

impl File {
    /// The payloads, one after the other, if the file names any. Every share makes the same ones.
    fn payload_pool(&self, workload: &Path) -> Result<Option<Vec<u8>>> {
        let size = self.message_size;
        if !self.use_randomized_payloads {
            let name = self.payload_file.as_ref();
            return name.map(|it| read_payload(it, workload, size)).transpose();
        }
        let ratio = within("randomBytesRatio", self.random_bytes_ratio, 0.0..=1.0)?;
        let count = self.randomized_payload_pool_size;
        let count = within("randomizedPayloadPoolSize", count, 1..=LARGEST_POOL / size)?;
        let (mut pool, mut random) = (vec![0; count * size], SmallRng::seed_from_u64(0));
        for payload in pool.chunks_exact_mut(size) {
            random.fill_bytes(&mut payload[..(size as f64 * ratio) as usize]);
        }
        Ok(Some(pool))
    }
}

/// Looks in the current directory, as that benchmark does, then beside the workload file and above
/// it, where its repository has the payloads.
fn read_payload(name: &Path, workload: &Path, size: usize) -> Result<Vec<u8>> {
    let beside = workload.parent().unwrap_or(Path::new(""));
    let places = [
        name.to_owned(),
        beside.join(name),
        beside.join("..").join(name),
    ];
    let Some(path) = places.iter().find(|it| it.is_file()) else {
        bail!(
            "payloadFile {} is not in the current directory, beside the workload file or above it",
            name.display()
        );
    };
    let cannot_read = || format!("cannot read payloadFile {}", path.display());
    let length = fs::metadata(path).with_context(cannot_read)?.len();
    ensure!(
        length == size as u64,
        "payloadFile {} has {length} bytes, but messageSize is {size}",
        path.display()
    );
    fs::read(path).with_context(cannot_read)
}

fn within<T: PartialOrd + Display>(key: &str, value: T, range: RangeInclusive<T>) -> Result<T> {
    let (least, most) = (range.start(), range.end());
    ensure!(
        range.contains(&value),
        "{key} is {value}, and must be from {least} to {most}"
    );
    Ok(value)
}
