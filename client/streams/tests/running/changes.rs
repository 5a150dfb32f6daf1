//! Changes of a topology, or of what the cluster keeps for it, that would lose state or count twice.

use std::time::Duration;

use corelog_client::{Offset, OffsetQuery};
use corelog_streams::{
    BoxError, Codec, Decode, Encode, Json, KTable, Key, MessagePack, Repartition, Store,
    StreamsBuilder, Text, TimeWindows, Topology,
};

use super::harness::{
    CHANGELOG, Cluster, RESET, TIMEOUT, assert_mentions, counting, failure, first_partition, start,
};
use super::tables::summing;

const REPARTITION: &str = "app-views-repartition";

fn topology(add: impl FnOnce(&StreamsBuilder)) -> Topology {
    let builder = StreamsBuilder::new();
    add(&builder);
    builder.build().unwrap()
}

fn counting_values(name: &str) -> Topology {
    topology(|builder| {
        let input = builder.stream::<(), String>("in", Text);
        input
            .group_by(name, |(), it| it.clone())
            .count(name)
            .to("out", Text);
    })
}

/// Runs the instance `a` for one more record, until it has this result.
async fn run(cluster: &Cluster, topology: &Topology, input: &str, result: &str) {
    cluster.write("in", [input]).await;
    let streams = start(topology, &cluster.config("a")).await;
    cluster.until_last("out", result).await;
    streams.close_and_leave(TIMEOUT).await.unwrap();
}

async fn cluster() -> Cluster {
    Cluster::with_topics(&[("in", 1), ("out", 1)]).await
}

#[tokio::test]
async fn a_renamed_or_removed_grouping_is_refused_until_its_offsets_are_deleted() {
    let cluster = cluster().await;
    let config = cluster.config("a");
    run(&cluster, &counting_values("views"), "k=home", "home=1").await;
    let removed = topology(|it| it.stream::<String, String>("in", Text).to("out", Text));
    for changed in [&counting_values("renamed"), &removed] {
        let message = failure(changed, &config).await;
        assert_mentions(
            &message,
            &[REPARTITION, "gone or renamed", "delete-offsets", RESET],
        );
    }
    run(&cluster, &counting_values("views"), "k=home", "home=2").await;

    let abandoned = [first_partition(REPARTITION)].into();
    cluster
        .admin
        .delete_group_offsets("app", &abandoned)
        .await
        .unwrap();
    run(&cluster, &counting_values("renamed"), "k=shop", "shop=1").await;
}

/// Writes `#` and the digits, and also reads MessagePack.
struct Marked;

impl Encode<u64> for Marked {
    fn encode(&self, value: &u64, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Text.encode(&format!("#{value}"), out)
    }
}

impl Decode<u64> for Marked {
    fn decode(&self, bytes: &[u8]) -> Result<u64, BoxError> {
        match bytes {
            [b'#', digits @ ..] if !digits.is_empty() => Text.decode(digits),
            _ => MessagePack.decode(bytes),
        }
    }
}

/// JSON would read MessagePack's 49 as 1.
#[tokio::test]
async fn a_store_can_change_only_to_a_codec_of_the_program() {
    fn counting_in(codec: impl Codec<u64>) -> Topology {
        topology(|builder| {
            let input = builder.stream::<String, String>("in", Text);
            let store = Store::named("counts").with_codec(codec);
            input.group_by_key().count(store).to("out", Text);
        })
    }
    let cluster = cluster().await;
    cluster.write("in", ["k="; 48]).await;
    run(&cluster, &counting_in(MessagePack), "k=", "k=49").await;
    let message = failure(&counting_in(Json), &cluster.config("a")).await;
    assert_mentions(&message, &["counts had the codec MessagePack", RESET]);
    run(&cluster, &counting_in(Marked), "k=", "k=50").await;
}

/// The bytes of a small integer are a valid `String`.
#[tokio::test]
async fn a_store_cannot_change_from_integer_keys_to_strings() {
    fn counting_by<K: Key>(key: K) -> Topology {
        topology(|builder| {
            let input = builder.stream::<String, String>("in", Text);
            let keyed = input.select_key(move |_, _| key.clone());
            let counts = keyed.mark_as_partitioned().group_by_key().count("counts");
            counts
                .updates()
                .select_key(|_, _| "k".to_owned())
                .to("out", Text);
        })
    }
    let cluster = cluster().await;
    run(&cluster, &counting_by(7_u64), "k=", "k=1").await;
    let message = failure(&counting_by("7".to_owned()), &cluster.config("a")).await;
    assert_mentions(&message, &["counts had another key type", "64 bits", RESET]);
    run(&cluster, &counting_by(Some(7_i64)), "k=", "k=2").await;
}

#[tokio::test]
async fn a_repartition_can_change_its_formats_only_when_it_is_read_to_its_end() {
    fn through<K: Key>(codec: impl Codec<u64>) -> Topology {
        topology(|builder| {
            let topic = Repartition::named("views").with_codec(codec);
            let input = builder.stream::<K, u64>("in", Text);
            input.repartition(topic).to("out", Text);
        })
    }
    let cluster = cluster().await;
    run(&cluster, &through::<String>(MessagePack), "ab=5", "ab=5").await;
    run(&cluster, &through::<String>(Json), "ab=6", "ab=6").await;
    cluster.write(REPARTITION, ["cd=7"]).await;
    for (changed, conflict) in [
        (through::<String>(MessagePack), "the codec Json"),
        (through::<u16>(Json), "another key type"),
    ] {
        let message = failure(&changed, &cluster.config("a")).await;
        assert_mentions(&message, &[REPARTITION, "unread records", conflict]);
    }
    run(&cluster, &through::<String>(Json), "ab=8", "ab=8").await;
    assert_eq!(cluster.read("out", 4).await[2], "cd=7");
}

#[tokio::test]
async fn a_repartition_can_be_renamed_only_when_it_is_read_to_its_end() {
    let cluster = cluster().await;
    let through = |name| {
        topology(|it| {
            it.stream::<String, String>("in", Text)
                .repartition(name)
                .to("out", Text)
        })
    };
    run(&cluster, &through("first"), "a=", "a=").await;
    run(&cluster, &through("views"), "b=", "b=").await;
    cluster.write(REPARTITION, ["c="]).await;
    let message = failure(&through("third"), &cluster.config("a")).await;
    assert_mentions(&message, &[REPARTITION, "more records"]);
}

#[tokio::test]
async fn a_recreated_changelog_is_refused_with_and_without_the_file() {
    let cluster = cluster().await;
    run(&cluster, &counting("counts"), "k=", "k=1").await;
    cluster.admin.delete_topics(&[CHANGELOG]).await.unwrap();
    cluster.create(CHANGELOG).await;
    for instance in ["a", "b"] {
        let message = failure(&counting("counts"), &cluster.config(instance)).await;
        assert_mentions(
            &message,
            &[CHANGELOG, "created again", RESET, "--to-current"],
        );
    }

    // That command would drop a frontier, so the records behind the offset would count twice.
    let mut committed = cluster.admin.group_offsets("app").await.unwrap();
    for at in committed.values_mut() {
        let mut fields = Vec::from_iter(at.metadata.split(' '));
        fields.insert(4, "01,0,5 02,3,3");
        at.metadata = fields.join(" ");
    }
    cluster
        .admin
        .alter_group_offsets("app", &committed)
        .await
        .unwrap();
    let message = failure(&counting("counts"), &cluster.config("a")).await;
    assert_mentions(&message, &["created again", RESET]);
    assert!(!message.contains("--to-current"), "{message}");
}

#[tokio::test]
async fn a_trimmed_changelog_restores_no_store() {
    let windowed = topology(|builder| {
        let grouped = builder.stream::<String, String>("in", Text).group_by_key();
        let counts = grouped
            .windowed_by(TimeWindows::tumbling(Duration::from_secs(60)))
            .count("counts");
        counts.updates().map_values(|it| it.value).to("out", Text);
    });
    for topology in [counting("counts"), windowed] {
        let cluster = cluster().await;
        run(&cluster, &topology, "k=", "k=1").await;
        cluster
            .configure(CHANGELOG, "cleanup.policy", "delete")
            .await;
        cluster.delete_before(CHANGELOG, Offset::new(1)).await;
        let message = failure(&topology, &cluster.config("b")).await;
        assert_mentions(&message, &[CHANGELOG, "has lost its records", RESET]);
    }
}

#[tokio::test]
async fn a_current_file_outlasts_the_deletion_of_all_records_of_its_changelog() {
    let cluster = cluster().await;
    run(&cluster, &counting("counts"), "k=", "k=1").await;
    cluster
        .configure(CHANGELOG, "cleanup.policy", "delete")
        .await;
    let end = cluster.offset(CHANGELOG, OffsetQuery::Latest).await;
    cluster.delete_before(CHANGELOG, end).await;
    run(&cluster, &counting("counts"), "k=", "k=2").await;
}

#[tokio::test]
async fn a_store_can_be_added_to_a_stream_but_not_to_a_table_with_rows() {
    let cluster = cluster().await;
    let with_table = |add: fn(KTable<String, i64>)| {
        topology(|builder| {
            let table = builder.table("in", Text, "rows");
            table.clone().to("out", Text);
            add(table);
        })
    };
    run(&cluster, &with_table(drop), "a=100", "a=100").await;
    let joined = with_table(|it| drop(it.clone().join(it, "sum", |_, a, b| a + b)));
    for added in [summing(), joined] {
        let message = failure(&added, &cluster.config("a")).await;
        assert_mentions(&message, &["store sum is new", "table rows", RESET]);
    }
    let counted = with_table(|it| it.updates().group_by_key().count("updates").to("out", Text));
    cluster.write("in", ["b=30"]).await;
    let streams = start(&counted, &cluster.config("a")).await;
    let mut results = cluster.read("out", 3).await;
    results.sort();
    assert_eq!(results, ["a=100", "b=1", "b=30"]);
    streams.close(TIMEOUT).await.unwrap();
}

/// The offsets have expired. If the task before the repartition started anyway, it would send all
/// of its input to the counts again, while the operator mends the topic that has the state.
#[tokio::test]
async fn no_task_runs_until_all_lost_offsets_are_set() {
    let cluster = cluster().await;
    let (topology, config) = (counting_values("views"), cluster.config("a"));
    run(&cluster, &topology, "k=home", "home=1").await;
    cluster
        .admin
        .delete_groups(&["app"])
        .await
        .remove(0)
        .unwrap();
    let both = format!("--topic in --topic {REPARTITION}`");
    for (advice, topic) in [(&*both, REPARTITION), ("--topic in`", "in")] {
        assert_mentions(&failure(&topology, &config).await, &["store views", advice]);
        let end = cluster.offset(topic, OffsetQuery::Latest).await;
        cluster.set_offset(topic, end).await;
    }
    run(&cluster, &topology, "k=shop", "shop=1").await;
    assert_eq!(cluster.read("out", 2).await, ["home=1", "shop=1"]);
}
