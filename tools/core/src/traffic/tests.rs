use corelog_client::{PartitionIndex, ProduceWait};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A second with 100 produces, each of which has waited so many milliseconds.
fn shard(fsync_ms: u64, waits: &[(&str, Option<i32>, u64)]) -> ShardTraffic {
    let mut shard = ShardTraffic::default();
    (shard.duration_us, shard.produces) = (1_000_000, 100);
    (shard.fsyncs, shard.fsync_time_us) = (10, fsync_ms * 10_000);
    for (cause, follower, ms) in waits {
        let mut wait = ProduceWait::default();
        (wait.cause, wait.follower) = (cause.to_string(), follower.map(BrokerId::new));
        wait.time_us = ms * 100_000;
        shard.waits.push(wait);
    }
    shard
}

/// Each shard is that of another broker, from 1 on.
fn traffic<const N: usize>(shards: [ShardTraffic; N], limit: usize) -> Traffic {
    let ids = (1..).map(|it| (BrokerId::new(it), ShardId::new(0)));
    Traffic::of(&ids.zip(shards).collect(), SECOND, limit)
}

fn summary<const N: usize>(shards: [ShardTraffic; N]) -> Vec<String> {
    let statements = traffic(shards, 5).summary;
    statements.into_iter().map(|it| it.what).collect()
}

#[test]
fn a_follower_is_blamed_for_its_disk_only_if_its_disk_is_slow() {
    let leader = || shard(1, &[("disk", None, 2), ("follower", Some(2), 58)]);
    assert_eq!(
        summary([leader(), shard(40, &[("disk", None, 60)])]),
        ["a produce waits 60 ms, 98 % of that for the disk of broker 2; its fsyncs take 40 ms"]
    );
    assert_eq!(
        summary([leader(), shard(1, &[("disk", None, 2)])]),
        [
            "a produce waits 31 ms, 94 % of that for follower 2; its fsyncs take 1.0 ms, and its shards run 0.00 ms late"
        ]
    );
}

#[test]
fn no_broker_is_blamed_for_a_wait_that_all_have_and_a_quota_hides_nothing() {
    assert_eq!(
        summary([2, 3, 3].map(|ms| shard(
            1,
            &[("disk", None, ms), ("shard", None, 1), ("quota", None, 50)]
        ))),
        ["a produce waits 3.7 ms, 73 % of that for disks, on several brokers"]
    );
}

#[test]
fn an_idle_cluster_has_nothing_to_say_and_a_stalled_one_names_its_cause() {
    let mut stalled = shard(0, &[("follower", Some(3), 10)]);
    (stalled.produces, stalled.fsyncs) = (0, 0);
    assert_eq!(summary([ShardTraffic::default()]), [""; 0]);
    assert!(
        summary([stalled])[0].starts_with("produces stand still, 100 % of that for follower 3")
    );
}

#[test]
fn a_partition_is_hot_by_its_share_of_a_topic_on_all_brokers() {
    let part = |partition, bytes| {
        let (mut shard, mut topic) = (shard(1, &[]), TopicTraffic::default());
        (topic.topic, topic.partitions) = (Some("orders".to_owned()), 6);
        (topic.produce_bytes, topic.busiest_produce_bytes) = (bytes, bytes);
        topic.produce_records = if partition == 5 { 1 } else { 1000 };
        topic.busiest_partition = PartitionIndex::try_from(partition).ok();
        shard.topics.push(topic);
        shard
    };
    assert_eq!(
        summary([part(0, 1 << 20), part(4, 3 << 20)]),
        [
            "partition orders-4 is hot: it gets 75 % of the bytes of 6 partitions, on shard 0 of broker 2"
        ]
    );
    assert!(summary([0, 1, 2].map(|it| part(it, 1 << 20))).is_empty());
    assert!(summary([part(0, 16 << 10)]).is_empty(), "it is one batch");
    assert!(summary([part(5, 1 << 20)]).is_empty(), "it is one record");
}

#[test]
fn rates_of_a_client_add_up_over_shards_that_measured_for_different_times() {
    let part = |seconds: u64, names: &[&str]| {
        let mut shard = shard(1, &[]);
        shard.duration_us = seconds * 1_000_000;
        for name in names {
            let mut client = ClientTraffic::default();
            (client.user, client.address) = (Some(name.to_string()), Some("::1".to_owned()));
            (client.produce_bytes, client.produce_batches) = (3000, 3);
            (client.client_id, client.requests) = (Some("job".to_owned()), 3);
            shard.clients.push(client);
        }
        shard
    };
    let traffic = traffic([part(1, &["a", "b", "c"]), part(2, &["b"])], 1);
    let rows = traffic.clients.iter();
    let rows = rows.map(|it| (it.user.as_deref(), it.requests, it.mean_batch_bytes));
    assert_eq!(
        Vec::from_iter(rows),
        [(Some("b"), 4.5, Some(1000)), (None, 6.0, Some(1000))]
    );
}

#[test]
fn a_flood_of_requests_outweighs_a_few_bytes_and_failures_are_named() {
    let mut shard = shard(1, &[]);
    for (name, requests, produce_bytes, errors) in [("tiny", 2, 156, 2), ("poller", 318, 0, 0)] {
        let mut client = ClientTraffic::default();
        (client.user, client.address) = (Some("ann".to_owned()), Some("::1".to_owned()));
        (client.client_id, client.requests) = (Some(name.to_owned()), requests);
        (client.produce_bytes, client.errors) = (produce_bytes, errors);
        shard.clients.push(client);
    }
    assert_eq!(traffic([shard.clone()], 1).clients[0].requests, 318.0);
    let summary = summary([shard]);
    assert_eq!(
        summary[0],
        "the busiest is client poller of user ann at ::1: 0 % of the bytes, 99 % of the requests"
    );
    assert!(summary[1].starts_with("client tiny of user ann at ::1 gets 2.0 errors a second"));
}
