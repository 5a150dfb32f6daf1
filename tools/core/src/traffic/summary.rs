//! Says what stands out in the traffic. Whether a wait is long depends on the machine, so the
//! statements name the largest shares and give the figures.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelog_collections::DynSort;
use corelog_telemetry::clients::load;
use indicatif::HumanBytes;
use serde::Serialize;

use super::{Broker, Client, Shards, Topic, Traffic, cpu_share, per_second};

/// A shard that is on the CPU for this share of the time is saturated.
const SATURATED: f64 = 0.85;
/// A broker is named as a cause from this share of all waiting on.
const NOTABLE_WAIT: f64 = 0.4;
/// A hot partition has over half of its topic's bytes, and this many times an even share.
const HOT_FACTOR: f64 = 1.8;
/// Producers fill one batch at a time, so fewer bytes or records say nothing about the spread.
const HOT_MIN_BYTES: f64 = 128.0 * 1024.0;
const HOT_MIN_RECORDS: f64 = 100.0;
/// The topic of a hot partition has at least this share of the cluster's produced bytes.
const HOT_TOPIC_SHARE: f64 = 0.1;
/// A client fails if it gets more errors than this for each request.
const FAILING: f64 = 0.25;

#[derive(Debug, Serialize)]
pub struct Statement {
    /// A cause of waits (`shard`, `memory`, `disk`, `follower` or `other`), `saturated_shard`,
    /// `hot_partition`, `busiest_client`, `failing_client` or `throttled_client`.
    pub kind: &'static str,
    /// The broker that is the cause.
    pub broker: Option<i32>,
    pub what: String,
}

pub(super) fn of(traffic: &Traffic, shards: &Shards) -> Vec<Statement> {
    let mut statements = waits(&traffic.brokers, shards);
    statements.extend(saturated_shard(shards));
    statements.extend(hot_partition(traffic));
    statements.extend(busiest_client(&traffic.clients));
    statements.extend(failing_client(&traffic.clients));
    statements.extend(throttled_client(traffic));
    statements
}

/// The milliseconds that produces wait in each second, by cause and by the broker that has it.
/// Quotas are left out: one throttled connection would outweigh all other clients.
type Causes = BTreeMap<(&'static str, Option<i32>), f64>;

fn causes(brokers: &[Broker], shards: &Shards) -> Causes {
    let mut causes = Causes::new();
    for ((leader, _), shard) in shards {
        for wait in shard
            .waits
            .iter()
            .filter(|it| it.time_us > 0 && it.cause != "quota")
        {
            let mut known = ["shard", "memory", "disk", "follower"].into_iter();
            let kind = known.find(|it| *it == wait.cause).unwrap_or("other");
            let broker = Some(wait.follower.unwrap_or(*leader).get());
            *causes.entry((kind, broker)).or_default() += per_second(wait.time_us, shard) / 1e3;
        }
    }
    // Leaders wait for a follower with a slow disk, and so do its own produces: that is one cause.
    for follower in brokers {
        let id = follower.broker;
        let waits = brokers
            .iter()
            .filter_map(|it| it.wait_ms.followers.get(&id));
        let longest = waits.copied().fold(0.0, f64::max);
        // A produce waits for the fsync in progress, and then for its own. A follower that leads
        // partitions shows whether its disk delays those too.
        if follower
            .fsync_ms
            .is_some_and(|it| 3.0 * (it - follower.delay_ms) >= longest)
            && (follower.produces == 0.0 || 2.0 * follower.wait_ms.disk >= longest)
            && let Some(time) = causes.remove(&("follower", Some(id)))
        {
            *causes.entry(("disk", Some(id))).or_default() += time;
        }
    }
    causes
}

/// Names a broker only if it stands out. Otherwise it names the largest cause of all brokers together.
fn waits(brokers: &[Broker], shards: &Shards) -> Vec<Statement> {
    let causes = causes(brokers, shards);
    let mut by_kind = Causes::new();
    for ((kind, _), time) in &causes {
        *by_kind.entry((kind, None)).or_default() += time;
    }
    let total: f64 = causes.values().sum();
    let mut notable = Vec::from_iter(causes);
    notable.retain(|(_, time)| *time >= NOTABLE_WAIT * total);
    notable.dyn_sort_by_key(|(_, time)| Reverse((time * 1e3) as u64));
    if notable.is_empty() {
        notable.extend(by_kind.into_iter().max_by(|a, b| a.1.total_cmp(&b.1)));
    }
    let all = match brokers.iter().map(|it| it.produces).sum::<f64>() {
        0.0 => "produces stand still".to_owned(),
        produces => format!("a produce waits {}", millis(total / produces)),
    };
    let statements = notable.into_iter().map(|((kind, broker), time)| {
        let (share, cause) = (percent(time / total), describe(kind, broker, brokers));
        let what = format!("{all}, {share} of that for {cause}");
        Statement { kind, broker, what }
    });
    statements.collect()
}

fn describe(kind: &str, broker: Option<i32>, brokers: &[Broker]) -> String {
    const OTHER: &str = "a coordinator or a leader change";
    let Some(id) = broker else {
        return match kind {
            "memory" => "memory, on several brokers".to_owned(),
            "other" => format!("{OTHER}, on several brokers"),
            _ => format!("{kind}s, on several brokers"),
        };
    };
    let broker = brokers.iter().find(|it| it.broker == id);
    let fsyncs = match broker.and_then(|it| it.fsync_ms) {
        Some(ms) => format!("its fsyncs take {}", millis(ms)),
        None => "it has completed no fsync".to_owned(),
    };
    match (kind, broker.map(|it| millis(it.delay_ms))) {
        ("shard", _) => format!("the shards of broker {id}"),
        ("memory", _) => format!("memory on broker {id}; {fsyncs}"),
        ("disk", _) => format!("the disk of broker {id}; {fsyncs}"),
        ("follower", Some(delay)) => {
            format!("follower {id}; {fsyncs}, and its shards run {delay} late")
        }
        ("follower", None) => format!("follower {id}, which has not measured"),
        _ => format!("{OTHER} on broker {id}"),
    }
}

fn saturated_shard(shards: &Shards) -> Option<Statement> {
    let saturated = shards.iter().filter(|(_, it)| cpu_share(it) >= SATURATED);
    let ((broker, id), shard) = saturated.clone().max_by_key(|(_, it)| it.produces)?;
    let mut what = format!(
        "shard {id} of broker {broker} uses {} of its core",
        percent(cpu_share(shard))
    );
    if let Some(topic) = shard.topics.first().and_then(|it| it.topic.as_ref()) {
        what += &format!("; its busiest topic is {topic}");
    }
    if let others @ 1.. = saturated.count() - 1 {
        what += &format!("; other saturated shards: {others}");
    }
    Some(Statement {
        kind: "saturated_shard",
        broker: Some(broker.get()),
        what,
    })
}

fn hot_partition(traffic: &Traffic) -> Option<Statement> {
    let all: f64 = traffic.topics.iter().map(|it| it.produce_bytes).sum();
    let seconds = traffic.duration_ms as f64 / 1e3;
    let hot = |topic: &Topic| {
        let (name, busiest) = (topic.topic.as_ref()?, topic.busiest_partition?);
        let share = busiest.produce_bytes / topic.produce_bytes;
        let is_hot = share > 0.5
            && share * f64::from(topic.partitions) >= HOT_FACTOR
            && busiest.produce_bytes * seconds >= HOT_MIN_BYTES
            && topic.produce_records * seconds >= HOT_MIN_RECORDS
            && topic.produce_bytes >= HOT_TOPIC_SHARE * all;
        is_hot.then(|| Statement {
            kind: "hot_partition",
            broker: Some(busiest.broker),
            what: format!(
                "partition {name}-{} is hot: it gets {} of the bytes of {} partitions, on shard {} of broker {}",
                busiest.partition,
                percent(share),
                topic.partitions,
                busiest.shard,
                busiest.broker
            ),
        })
    };
    traffic.topics.iter().find_map(hot)
}

fn busiest_client(clients: &[Client]) -> Option<Statement> {
    let bytes = |it: &Client| it.produce_bytes + it.fetch_bytes;
    let all_bytes = clients
        .iter()
        .map(bytes)
        .sum::<f64>()
        .max(f64::MIN_POSITIVE);
    let all_requests: f64 = clients.iter().map(|it| it.requests).sum();
    let shares = |it: &Client| (bytes(it) / all_bytes, it.requests / all_requests);
    let named = clients
        .iter()
        .filter(|it| it.user.is_some() && it.requests > 0.0);
    let client = named.max_by_key(|it| load(bytes(it), it.requests) as u64)?;
    let (of_bytes, of_requests) = shares(client);
    Some(Statement {
        kind: "busiest_client",
        broker: None,
        what: format!(
            "the busiest is {}: {} of the bytes, {} of the requests",
            name(client),
            percent(of_bytes),
            percent(of_requests)
        ),
    })
}

fn failing_client(clients: &[Client]) -> Option<Statement> {
    let failing = clients
        .iter()
        .filter(|it| it.user.is_some() && it.errors > FAILING * it.requests);
    let client = failing.max_by_key(|it| (it.errors * 1e3) as u64)?;
    Some(Statement {
        kind: "failing_client",
        broker: None,
        what: format!(
            "{} gets {:.1} errors a second; the metric corelog_request_errors_total names them",
            name(client),
            client.errors
        ),
    })
}

fn throttled_client(traffic: &Traffic) -> Option<Statement> {
    let throttled = traffic.clients.iter().filter(|it| it.throttled_ms > 0);
    let client = throttled.max_by_key(|it| (it.user.is_some(), it.throttled_ms))?;
    Some(Statement {
        kind: "throttled_client",
        broker: None,
        what: format!("a quota has throttled {}", name(client)),
    })
}

fn name(client: &Client) -> String {
    let (Some(user), Some(address)) = (&client.user, &client.address) else {
        return "other clients".to_owned();
    };
    let who = match client.client_id.as_deref() {
        None => "the sum of many client ids".to_owned(),
        Some("") => "a client without an id".to_owned(),
        Some(id) => format!("client {id}"),
    };
    match user.as_str() {
        "" | "ANONYMOUS" => format!("{who} at {address}"),
        _ => format!("{who} of user {user} at {address}"),
    }
}

pub fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}

pub fn millis(ms: f64) -> String {
    match ms {
        ..0.995 => format!("{ms:.2} ms"),
        ..9.95 => format!("{ms:.1} ms"),
        _ => format!("{ms:.0} ms"),
    }
}

pub fn throughput(bytes_per_second: f64) -> String {
    format!("{}/s", HumanBytes(bytes_per_second.round() as u64))
}
