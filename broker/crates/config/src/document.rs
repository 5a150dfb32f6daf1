//! `docs/configuration.md`, made from the tables.

use std::collections::BTreeSet;
use std::path::Path;

use corelog_collections::InsertAll;

use super::kafka::{synonyms, unsupported};
use super::{
    Allowed, BrokerConfig, ByteSize, Endpoints, GroupConfig, Key, MIN_IN_SYNC, Settings,
    ShareGroupConfig, TopicConfig,
};

const HEAD: &str = "\
# Configuration

This page is generated from `broker/crates/config`. A *shard* is the thread of one core, and its *journal* is its
write-ahead log. *Native* clients use Corelog's own protocol. *The store* is the object store of tiered topics.

A broker reads its settings from a TOML file (`--config FILE`, or the variable `CORELOG_CONFIG`), then from the
environment, then from its flags. Later sources win. In the file, a name may be written with dots or as a table:

```toml
listen = \"127.0.0.1:9190\"
log.retention.ms = \"3d\"

[journal]
file.bytes = \"256 MiB\"
```

- **Quotes**: if a TOML file sets `max.connections`, it must quote longer names such as `'max.connections.per.ip'`.
- **Environment**: `log.segment.bytes` is `CORELOG_LOG_SEGMENT_BYTES`: capitals, and `_` for each dot.
- **Flags**: `--set log.segment.bytes=1GiB` for any setting. `--data-dir`, `--listen`, `--kafka-listen`,
  `--http-listen`, `--cores`, `--broker-id` and `--cluster-nodes` are short for the most used ones.
- **Units**: bytes may have `KiB`, `MiB`, `GiB` or `TiB`; durations `ms`, `s`, `min`, `h` or `d`;
  microseconds `us`, `ms` or `s`.
- **No limit**: a value after a range, -1 or 2^63-1, means no limit unless the description gives it another meaning.
  Any negative size counts as that -1.
- **Lists** are separated by commas, except `super.users`. An empty value restores a default of *not set*.

`--print-config` shows the result. Dynamic settings, made with `corelog config set` or `kafka-configs.sh`, override all three and
survive restarts; `corelog config describe --broker 1` shows them.

[Kafka's names, files and variables](moving_from_kafka.md#settings) work too. Outside those, an unknown name fails startup,
as an invalid value does. In `group.share.*` and `errors.deadletterqueue.*`, both are ignored with a warning.
The variables that Kubernetes makes for services are ignored. `CORELOG_BROKERS`,
`CORELOG_CLIENT_CONFIG`, `CORELOG_STORE_CONFIG` and `CORELOG_LOG` are variables of the command line, `CORELOG_KAFKA_ENVIRONMENT=false` turns off the `KAFKA_…` variables, and those that begin with `CORELOG_TEST_` are for tests.
";

/// The page's sections. A broker setting goes into the first that lists its name or a prefix of it.
const AREAS: [(&str, &[&str]); 18] = [
    (
        "Addresses",
        &[
            "listen",
            "advertised.",
            "kafka.",
            "native.",
            "controller.listener.",
            "inter.broker.listener.",
            "http.listen",
        ],
    ),
    (
        "The broker",
        &[
            "data.dir",
            "broker.id",
            "cluster.id",
            "cores",
            "memory.",
            "shutdown.",
        ],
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
    ("Balancing", &["auto.balance.", "balance."]),
    (
        "Topics and partitions",
        &[
            "auto.create.",
            "delete.topic.enable",
            "num.partitions",
            "topic.partitions.max",
            "partitions.max",
        ],
    ),
    ("Producers", &["shard.producers.max", "producer.id."]),
    ("Shards", &["shard.", "partition.", "io."]),
    ("Journal", &["journal.", "metadata.log."]),
    ("Disk", &["disk.", "log.scrub."]),
    ("Retention and compaction", &["log."]),
    ("Tiered storage", &["remote.", "follower.fetch."]),
    (
        "Connections and requests",
        &[
            "max.connections",
            "max.connections.",
            "max.connection.",
            "connection",
            "frame.",
            "socket.",
            "fetch.",
        ],
    ),
    ("Share groups", &["group.share.", "errors."]),
    ("Groups and their offsets", &["offset", "group."]),
    ("Transactions", &["transaction"]),
    (
        "Security",
        &[
            "security.",
            "ssl.",
            "sasl.",
            "users.",
            "super.",
            "allow.",
            "authorizer.",
            "audit.",
            "import.",
        ],
    ),
    ("Metrics", &["metrics."]),
];

const DYNAMIC_ONLY: &str = "
## Replication throttles

`leader.replication.throttled.rate` and `follower.replication.throttled.rate` limit the bytes per second that a broker
sends and receives for throttled replicas that are [catching up](replication.md#catching-up). They are unlimited by
default, and dynamic only: use `corelog topic reassign --throttle` or `kafka-configs.sh`.

## The pause

`automation.paused.until.ms` is dynamic only, too. `corelog cluster automation pause` sets it to the end of the
[pause](automation.md#pausing), in milliseconds since 1970.
";

const TOPICS: &str = "
## Topic settings

The second name is the broker setting that supplies the default, which can be
[changed dynamically](cluster.md#topic-defaults). `min.compaction.lag.ms` must not exceed `max.compaction.lag.ms`.
On a tiered topic, `remote.copy.lag.*` must not exceed `local.retention.*`, which must not exceed `retention.*`. A dynamic default
that would break this or compact the topic is refused. A second broker joins a broker with tiered topics only once both have
`remote.log.storage.url`, and the contents of the folder `remote` are copied there.
";

const GROUPS: &str = "
## Group settings

Change these with `corelog config set --group` or `kafka-configs.sh --entity-type groups`.
";

const SHARE_GROUPS: &str = "
These apply to [share groups](share_groups.md):
";

const IGNORED: &str = "
## Settings without effect

For compatibility with Kafka's tools, client metrics subscriptions (`interval.ms`, `match`, `metrics`) and these
dynamic settings are stored and described, but ignored:

";

/// A setting whose explanation contains this is listed under `IGNORED` instead of in a table.
const NO_EFFECT: &str = "Has no effect";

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
    page.push_str(DYNAMIC_ONLY);
    table(&mut page, TOPICS, TopicConfig::KEYS.iter());
    table(&mut page, GROUPS, GroupConfig::KEYS.iter());
    table(&mut page, SHARE_GROUPS, ShareGroupConfig::KEYS.iter());
    kafkas_names(&mut page);
    page.push_str(IGNORED);
    page.push_str(&ignored().join(", "));
    page.push_str(".\n");
    page
}

fn kafkas_names(page: &mut String) {
    page.push_str("\n## Kafka's other names\n\n| name | sets |\n|---|---|\n");
    for same in synonyms::ALL.chunk_by(|one, next| one.key == next.key) {
        let names = Vec::from_iter(same.iter().map(|it| it.name)).join("`, `");
        page.push_str(&format!("| `{names}` | `{}` |\n", same[0].key));
    }
    page.push_str("\n| refused | unless | because |\n|---|---|---|\n");
    for row in unsupported::ALL {
        let accepted = match row.accepted {
            [] => "empty".to_owned(),
            values => format!("`{}`", values.join("`, `")),
        };
        let names = row.names.join("`, `");
        page.push_str(&format!("| `{names}` | {accepted} | {} |\n", row.reason));
    }
}

fn ignored() -> Vec<String> {
    let none = Settings::new();
    let mut all = BrokerConfig::default().describe_changed(1, &none, &none);
    all.extend(TopicConfig::default().describe(&none));
    all.extend(GroupConfig::default().describe(&none));
    all.extend(ShareGroupConfig::default().describe(&none));
    all.retain(|it| it.documentation().contains(NO_EFFECT));
    let names: BTreeSet<&str> = all.iter().map(|it| it.name).insert_all();
    names.iter().map(|name| format!("`{name}`")).collect()
}

fn table<C: Default + 'static>(
    page: &mut String,
    head: &str,
    keys: impl Iterator<Item = &'static Key<C>>,
) {
    page.push_str(head);
    page.push_str("\n| setting | default | allowed | meaning |\n|---|---|---|---|\n");
    for key in keys.filter(|key| !key.explanation().contains(NO_EFFECT)) {
        row(page, key, &C::default());
    }
}

fn row<C>(page: &mut String, key: &Key<C>, default: &C) {
    let default = match key.get(default) {
        // The effective default depends on the replication factor.
        _ if key.name == MIN_IN_SYNC => "`2` or `1`".to_owned(),
        text if text.is_empty() => "not set".to_owned(),
        text if text == i64::MAX.to_string() => "no limit".to_owned(),
        text => format!("`{}`", short(text, key.allowed)),
    };
    let broker_name = match key.broker_name {
        Some(name) => format!("<br>`{name}`"),
        None => String::new(),
    };
    let allowed = match key.allowed == Endpoints::ALLOWED && key.name != "listeners" {
        true => "like `listeners`".to_owned(),
        false => range(key.allowed).replace(", separated by commas", ""),
    };
    let allowed = match default.as_str() {
        "not set" => allowed.trim_end_matches(", or empty"),
        _ => allowed.as_str(),
    };
    page.push_str(&format!(
        "| `{}`{broker_name} | {default} | {allowed} | {} |\n",
        key.name,
        key.explanation().replace('|', "\\|"),
    ));
}

fn range(allowed: Allowed) -> String {
    let (min, max) = match allowed {
        Allowed::Bytes { min, max, .. }
        | Allowed::Millis { min, max, .. }
        | Allowed::Micros { min, max } => (min.to_string(), max.to_string()),
        Allowed::Integer { min, max, .. } => (min.to_string(), max.to_string()),
        _ => return allowed.to_string(),
    };
    let mut range = format!("{} to {}", short(min, allowed), short(max, allowed));
    if let Allowed::Bytes { multiple_of, .. } = allowed
        && multiple_of > 1
    {
        range.push_str(&format!(", in steps of {multiple_of}"));
    }
    if let Some(unlimited) = allowed.unlimited() {
        let unlimited = short(unlimited.to_string(), allowed);
        range.push_str(&format!(", or {unlimited}"));
    }
    range
}

/// Writes sizes with a unit, and the largest numbers as powers of two.
fn short(value: String, allowed: Allowed) -> String {
    const LIMIT: u64 = 1 << 63;
    let is_size = matches!(allowed, Allowed::Bytes { .. });
    match value.parse::<u64>() {
        Ok(n) if n >= LIMIT - 2 => format!("2^63-{}", LIMIT - n),
        Ok(n) if is_size && n > 0 && n.is_multiple_of(1024) => ByteSize::bytes(n).to_string(),
        _ => value,
    }
}

/// Set `CORELOG_TEST_REGENERATE=1` to write the page anew.
#[test]
fn the_documentation_matches_the_tables() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    let page = page();
    if std::env::var_os("CORELOG_TEST_REGENERATE").is_some() {
        std::fs::write(&path, &page).expect("the page is accessible");
    }
    let written = std::fs::read_to_string(&path).expect("the page is accessible");
    assert!(
        written == page,
        "docs/configuration.md differs from the tables: run this test with \
         CORELOG_TEST_REGENERATE=1"
    );
}
