//! `docs/configuration.md`, made from the tables.

use super::{Allowed, BrokerConfig, ClientMetricsConfig, GroupConfig, Key, TopicConfig};

const HEAD: &str = "\
# Configuration

This page is generated from the tables in `broker/src/config`; a test fails when it differs.

A broker reads its settings from a TOML file (`--config FILE`, or the variable `CORELOG_CONFIG`), then from the
environment, then from its flags. The later one wins. In the file, a name may be written with dots or as a table:

```toml
listen = \"127.0.0.1:9190\"
log.retention.ms = \"3d\"

[journal]
file.bytes = \"256 MiB\"
```

- **Environment**: `log.segment.bytes` is `CORELOG_LOG_SEGMENT_BYTES`: capitals, and `_` for each dot.
- **Flags**: `--set log.segment.bytes=1GiB` for any setting. `--data-dir`, `--listen`, `--kafka-listen`,
  `--http-listen`, `--cores`, `--broker-id` and `--cluster-nodes` are short for the most used ones.
- **Units**: bytes may have `KiB`, `MiB`, `GiB` or `TiB`; milliseconds `ms`, `s`, `min`, `h` or `d`;
  microseconds `us`, `ms` or `s`.

`--print-config` shows what these three give. Settings that were changed while the broker ran, with
`kafka-configs`, win over them, also after a restart: `corelog config describe --broker 1` shows them.

The broker does not start with an unknown name, or with a value that is not allowed. `CORELOG_BROKERS` and
`CORELOG_LOG` are variables of the command line, and those that begin with `CORELOG_TEST_` are for tests.
";

/// The broker's settings, by what somebody looks for. Each belongs to the first area that names it, or the
/// beginning of its name.
const AREAS: [(&str, &[&str]); 13] = [
    (
        "Addresses",
        &["listen", "advertised.", "kafka.", "http.listen"],
    ),
    (
        "The broker",
        &["data.dir", "broker.id", "cluster.id", "cores", "shutdown."],
    ),
    (
        "The cluster",
        &["cluster.", "broker.", "controller.", "peer.", "process."],
    ),
    (
        "Replicas and leaders",
        &[
            "default.replication.factor",
            "replica.",
            "auto.leader.",
            "leader.",
            "controlled.",
        ],
    ),
    (
        "Topics and partitions",
        &[
            "auto.create.",
            "num.partitions",
            "topic.partitions.max",
            "partitions.max",
        ],
    ),
    ("Producers", &["shard.producers.max", "producer.id."]),
    ("Memory of a core", &["shard.", "partition."]),
    ("Journal", &["journal.", "metadata.log."]),
    ("Retention and compaction", &["log."]),
    (
        "Connections and requests",
        &[
            "max.connections",
            "connection",
            "frame.",
            "socket.",
            "fetch.",
        ],
    ),
    ("Groups and their offsets", &["offset", "group."]),
    ("Transactions", &["transaction"]),
    ("Metrics", &["metrics."]),
];

const TOPICS: &str = "
## Settings of a topic

They have Kafka's names. A topic that does not set one has the broker's, which is the second name in the row.
Those can be changed while the broker runs, for all brokers or for one (`kafka-configs --entity-type brokers`).

`min.compaction.lag.ms` must not be above `max.compaction.lag.ms`.
";

const GROUPS: &str = "
## Settings of a group

`kafka-configs --entity-type groups` changes them. A group that does not set one has the broker's.
";

const CLIENT_METRICS: &str = "
## Metrics of clients

`kafka-client-metrics` changes them. They are kept and shown, but no client is asked for its metrics.
";

/// The whole page.
pub(super) fn page() -> String {
    let mut page = HEAD.to_owned();
    let area_of = |name: &str| {
        let names = |(_, names): &(&str, &[&str])| {
            names.iter().any(|it| match it.ends_with('.') {
                true => name.starts_with(it),
                false => name == *it || (!it.contains('.') && name.starts_with(it)),
            })
        };
        let area = AREAS.iter().position(names);
        area.unwrap_or_else(|| panic!("`{name}` belongs to no area of the page"))
    };
    for (index, (title, _)) in AREAS.iter().enumerate() {
        let keys = BrokerConfig::KEYS.iter();
        let keys = keys.filter(|key| area_of(key.name) == index);
        table(&mut page, &format!("\n## {title}\n"), keys);
    }
    table(&mut page, TOPICS, TopicConfig::KEYS.iter());
    table(&mut page, GROUPS, GroupConfig::KEYS.iter());
    table(&mut page, CLIENT_METRICS, ClientMetricsConfig::KEYS.iter());
    page
}

fn table<C: Default + 'static>(
    page: &mut String,
    head: &str,
    keys: impl Iterator<Item = &'static Key<C>>,
) {
    page.push_str(head);
    page.push_str("\n| setting | default | meaning |\n|---|---|---|\n");
    for key in keys {
        row(page, key, &C::default());
    }
}

fn row<C>(page: &mut String, key: &Key<C>, default: &C) {
    let default = match (key.get(default), key.allowed) {
        (text, _) if text.is_empty() => "not set".to_owned(),
        (text, Allowed::Bytes { .. }) => match text.parse() {
            Ok(bytes) if bytes >= 1024 => {
                format!("{text} ({})", super::ByteSize::bytes(bytes))
            }
            _ => text,
        },
        (text, _) => format!("`{text}`"),
    };
    let broker_name = match key.broker_name {
        Some(name) => format!("<br>`{name}`"),
        None => String::new(),
    };
    let meaning = format!("{} Allowed: {}.", key.explanation(), key.allowed);
    page.push_str(&format!(
        "| `{}`{broker_name} | {default} | {} |\n",
        key.name,
        meaning.replace('|', "\\|").replace('\n', " "),
    ));
}
