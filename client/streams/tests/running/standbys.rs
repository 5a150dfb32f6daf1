//! Tasks move to stores that are ready. Some tests trim the changelog once a standby has read it, so
//! that a task that restores more than the rest fails.

use std::fs;
use std::time::Duration;

use corelog_client::{
    DeleteUntil, Offset, OffsetQuery, PartitionIndex, Producer, ProducerRecord, TopicPartition,
};
use corelog_streams::{
    Store, StreamPartitioner, Streams, StreamsBuilder, StreamsError, TaskState, Text, TimeWindows,
    Timestamp, Topology,
};

use super::harness::{
    CHANGELOG, Cluster, TIMEOUT, assert_mentions, counting, start, until, until_running,
};
use super::warnings::Warnings;

/// No file can stand in for its standby.
fn counting_in_memory() -> Topology {
    counting(Store::named("counts").in_memory())
}

/// An input in which every round adds a record to each partition, always with the same key.
struct Rounds {
    cluster: Cluster,
    keys: Vec<String>,
    done: usize,
}

impl Rounds {
    async fn new(partitions: i32) -> Self {
        let key_of = |partition| {
            let mut keys = (0..).map(|it| format!("k{it}"));
            let partitioner = StreamPartitioner::Murmur2;
            keys.find(|it| {
                let found = partitioner.partition(it.as_bytes(), partitions as usize);
                found.get() == partition
            })
        };
        Self {
            cluster: Cluster::with_topics(&[("in", partitions), ("out", 1)]).await,
            keys: (0..partitions).filter_map(key_of).collect(),
            done: 0,
        }
    }

    /// Returns once every task has counted its record.
    async fn play(&mut self) {
        let records = self.keys.iter().map(|it| format!("{it}="));
        self.cluster.write("in", records).await;
        let before = self.done * self.keys.len();
        self.done += 1;
        let mut all = self.cluster.read("out", before + self.keys.len()).await;
        let mut expected = Vec::from_iter(self.keys.iter().map(|it| format!("{it}={}", self.done)));
        all[before..].sort();
        expected.sort();
        assert_eq!(all[before..], expected);
    }

    fn partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..).take(self.keys.len()).map(PartitionIndex::new)
    }

    /// No restore of the changelog ends until the returned producer aborts.
    async fn block_restores(&self) -> Producer {
        self.block_restores_of(CHANGELOG).await
    }

    async fn block_restores_of(&self, changelog: &str) -> Producer {
        let config = self.cluster.connection.clone();
        let producer = Producer::new(&config.set("transactional.id", "other")).await;
        let producer = producer.unwrap();
        producer.begin().unwrap();
        for partition in self.partitions() {
            let record = ProducerRecord::to(changelog).partition(partition).key("k");
            producer.send(record).await.unwrap().await.unwrap();
        }
        producer
    }

    async fn trim_changelog(&self) {
        (self.cluster)
            .configure(CHANGELOG, "cleanup.policy", "delete")
            .await;
        let until = DeleteUntil::Offset(Offset::new(1));
        let partitions = self.partitions();
        let deletions = partitions.map(|it| (TopicPartition::new(CHANGELOG, it), until));
        let admin = &self.cluster.admin;
        let results = admin.delete_records(&Vec::from_iter(deletions)).await;
        assert!(results.values().all(Result::is_ok), "{results:?}");
    }

    /// Like a crash, and then the session timeout of one worker after the other.
    async fn kill(&self, streams: Streams, instance: &str) {
        drop(streams);
        let lock = fs::File::open(self.cluster.file(instance, "lock")).unwrap();
        until(async || lock.try_lock().is_ok()).await;
        let admin = &self.cluster.admin;
        let group = admin.describe_groups(&["app"]).await.remove(0).unwrap();
        for member in group.members {
            if member.client_id.ends_with(&format!(" at {instance}")) {
                let removed = admin.remove_group_member("app", &member.member_id).await;
                removed.unwrap();
            }
        }
    }
}

async fn until_standbys(streams: &Streams, have_caught_up: &[bool]) {
    until(async || {
        let standbys = streams.metrics().standbys;
        (standbys.iter().map(|it| &it.has_caught_up)).eq(have_caught_up)
    })
    .await;
}

#[tokio::test]
async fn a_task_runs_at_its_owner_until_the_next_one_has_caught_up() {
    let mut rounds = Rounds::new(2).await;
    let topology = counting_in_memory();
    let a = start(&topology, &rounds.cluster.config("a")).await;
    rounds.play().await;
    let blocker = rounds.block_restores().await;
    rounds.play().await;
    let b = start(&topology, &rounds.cluster.config("b")).await;
    // Of the open transaction's record, and a later record with its marker.
    until(async || b.metrics().standbys.iter().any(|it| it.lag == 3)).await;
    rounds.trim_changelog().await;
    rounds.play().await;
    let text = b.metrics().to_prometheus();
    assert_mentions(&text, &["standby_caught_up{task=\"0_1\"} 0"]);
    assert_eq!([&a, &b].map(|it| it.metrics().tasks.len()), [2, 0]);

    blocker.abort().await.unwrap();
    until_running(&b, 1).await;
    rounds.play().await;
    until_standbys(&a, &[]).await;
    until_standbys(&b, &[]).await;
}

#[tokio::test]
async fn a_task_stays_if_its_next_owner_dies_during_the_warm_up() {
    let mut rounds = Rounds::new(2).await;
    let topology = counting_in_memory();
    let a = start(&topology, &rounds.cluster.config("a")).await;
    rounds.play().await;
    let blocker = rounds.block_restores().await;
    let b = start(&topology, &rounds.cluster.config("b")).await;
    until_standbys(&b, &[false]).await;
    rounds.trim_changelog().await;
    rounds.kill(b, "b").await;
    blocker.abort().await.unwrap();
    until(async || {
        let mut groups = rounds.cluster.admin.describe_groups(&["app"]).await;
        let group = groups.remove(0).unwrap();
        group.state == corelog_client::GroupState::Stable && group.members[0].assigned.len() == 2
    })
    .await;
    rounds.play().await;
    a.close(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_task_moves_anyway_when_its_warm_up_times_out() {
    let mut rounds = Rounds::new(2).await;
    let (topology, warnings) = (counting("counts"), Warnings::record());
    let config = rounds.cluster.config("a").set("warmup.timeout.ms", 300);
    let _a = start(&topology, &config).await;
    rounds.play().await;
    let blocker = rounds.block_restores().await;
    let b = start(&topology, &rounds.cluster.config("b")).await;
    until(async || {
        let tasks = b.metrics().tasks;
        (tasks.iter()).any(|it| it.state == TaskState::Restoring && it.left_to_restore > 0)
    })
    .await;
    warnings.until_one_mentions(&["warmup.timeout.ms"]).await;
    blocker.abort().await.unwrap();
    rounds.play().await;
}

#[tokio::test]
async fn the_tasks_of_a_dead_instance_go_to_their_standbys() {
    let mut rounds = Rounds::new(8).await;
    let topology = counting_in_memory();
    let mut instances = Vec::new();
    for name in ["a", "b", "c", "d"] {
        let config = (rounds.cluster.config(name))
            .set("num.stream.threads", 2)
            .set("num.standby.replicas", 1);
        instances.push(start(&topology, &config).await);
        if name == "a" {
            rounds.play().await;
        }
    }
    for streams in &instances {
        until_running(streams, 2).await;
    }
    until(async || {
        let described = rounds.cluster.admin.group_standbys("app").await.unwrap();
        let (members, reported) = (described.group.members, described.standbys.values());
        assert!(members.iter().all(|it| it.rack_id.is_none()));
        let standbys = Vec::from_iter(instances.iter().flat_map(|it| it.metrics().standbys));
        reported.flatten().count() == 2 * 8
            && members.iter().all(|it| it.assigned.len() == 1)
            && standbys.len() == 8
            && standbys.iter().all(|it| it.has_caught_up)
    })
    .await;
    rounds.trim_changelog().await;
    rounds.kill(instances.remove(0), "a").await;
    rounds.play().await;
    for streams in instances {
        streams.close(TIMEOUT).await.unwrap();
    }
}

#[tokio::test]
async fn a_standby_follows_its_changelog_into_a_file_that_is_not_cleaned_up() {
    let cluster = Cluster::with_topics(&[("in", 1), ("out", 1)]).await;
    let config = |name| {
        (cluster.config(name))
            .set("num.standby.replicas", 1)
            .set("state.cleanup.delay.ms", 0)
            .set("statestore.checkpoint.interval.ms", 20)
    };
    let a = start(&counting("counts"), &config("a")).await;
    cluster.write("in", ["early=", "k="]).await;
    cluster.read("out", 2).await;
    let b = start(&counting("counts"), &config("b")).await;
    until_standbys(&b, &[true]).await;
    let unused = cluster.file("b", "unused-0.redb");
    fs::write(&unused, "").unwrap();
    cluster.write("in", ["k=", "later-key="]).await;
    until(async || {
        let bytes = fs::read(cluster.file("b", "counts-0.redb")).unwrap();
        !unused.exists() && bytes.windows(9).any(|it| it == b"later-key")
    })
    .await;
    (cluster.configure(CHANGELOG, "cleanup.policy", "delete")).await;
    cluster.delete_before(CHANGELOG, Offset::new(4)).await;
    a.close_and_leave(TIMEOUT).await.unwrap();
    cluster.write("in", ["early=", "k=", "later-key="]).await;
    let results = cluster.read("out", 7).await;
    assert_eq!(results[4..], ["early=2", "k=3", "later-key=2"]);
}

/// A task checks the start of a changelog only if it has to rebuild its store.
#[tokio::test]
async fn no_standby_is_built_from_a_changelog_that_has_lost_open_windows() {
    let mut rounds = Rounds::new(1).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(Duration::from_secs(1 << 32)))
        .count("counts")
        .updates()
        .map_values(|it| it.value)
        .to("out", Text);
    let (topology, warnings) = (builder.build().unwrap(), Warnings::record());
    let a = start(&topology, &rounds.cluster.config("a")).await;
    rounds.play().await;
    rounds.trim_changelog().await;
    let config = rounds.cluster.config("b").set("num.standby.replicas", 1);
    let b = start(&topology, &config).await;
    until_standbys(&b, &[false]).await;
    (warnings.until_one_mentions(&["a standby is not restored", CHANGELOG])).await;
    a.close_and_leave(TIMEOUT).await.unwrap();
    let ended = tokio::time::timeout(TIMEOUT, b.ended()).await.unwrap();
    assert!(
        matches!(ended, Err(StreamsError::ChangelogTrimmed { .. })),
        "{ended:?}"
    );
}

/// After a failover the group evens out the balance, and may take a task from the worker that has
/// only just promoted its standby.
#[tokio::test]
async fn a_task_that_is_closed_during_its_restore_leaves_its_stores_to_the_next_worker() {
    let mut rounds = Rounds::new(1).await;
    let topology = counting_in_memory();
    let a = start(&topology, &rounds.cluster.config("a")).await;
    rounds.play().await;
    let config = rounds.cluster.config("b").set("num.standby.replicas", 1);
    let b = start(&topology, &config).await;
    until_standbys(&b, &[true]).await;
    let blocker = rounds.block_restores().await;
    rounds.trim_changelog().await;
    a.close_and_leave(TIMEOUT).await.unwrap();
    until(async || b.metrics().tasks.iter().any(|it| it.left_to_restore > 0)).await;

    rounds.cluster.remove_members().await;
    until(async || {
        let mut groups = rounds.cluster.admin.describe_groups(&["app"]).await;
        let members = groups.remove(0).unwrap().members;
        members.iter().any(|it| !it.assigned.is_empty())
    })
    .await;
    blocker.abort().await.unwrap();
    tokio::select! {
        () = rounds.play() => {}
        ended = b.ended() => panic!("{ended:?}"),
    }
}

/// The task purges its changelog past the place where a standby's load has stalled. That is no loss,
/// and no reason to advise a reset.
#[tokio::test]
async fn a_standby_that_a_purge_overtakes_starts_again_without_a_warning() {
    const PURGED: &str = "app-overtaken-changelog";
    let rounds = Rounds::new(1).await;
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in", Text)
        .group_by_key()
        .windowed_by(TimeWindows::tumbling(Duration::from_secs(1)))
        .count("overtaken")
        .on_window_close()
        .map_values(|it| it.value)
        .to("out", Text);
    let (topology, warnings) = (builder.build().unwrap(), Warnings::record());
    let config = |name| {
        (rounds.cluster.config(name))
            .set("num.standby.replicas", 1)
            .set("repartition.purge.interval.ms", 20)
    };
    let mut hours = (1..).map(|it| Timestamp::new(it * 3_600_000));
    let mut advance = async || {
        let record = ProducerRecord::to("in").key("k").value("");
        (rounds.cluster.send(record.timestamp(hours.next().unwrap()))).await;
    };
    let _a = start(&topology, &config("a")).await;
    advance().await;
    advance().await;
    rounds.cluster.read("out", 1).await;
    let blocker = rounds.block_restores_of(PURGED).await;
    let blocked = rounds.cluster.offset(PURGED, OffsetQuery::Latest).await;
    let b = start(&topology, &config("b")).await;
    until(async || b.metrics().standbys.iter().any(|it| it.lag > 0)).await;
    until(async || {
        advance().await;
        rounds.cluster.offset(PURGED, OffsetQuery::Earliest).await > blocked
    })
    .await;
    blocker.abort().await.unwrap();
    until_standbys(&b, &[true]).await;
    warnings.assert_none_mentions(&["a standby is not restored", PURGED]);
}
