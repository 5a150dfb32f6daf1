//! The messages about brokers, the quorum and moves of replicas.

use corelog_protocol::native::*;
use corelog_protocol::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ShardId, Timestamp, TopicId,
};

pub(crate) fn describe_cluster_response() -> DescribeClusterResponse {
    DescribeClusterResponse {
        cluster_id: "AAAAAAAAAAAAAAAAAAAAAQ".to_owned(),
        seen_by: BrokerId::new(1),
        controller: Some(BrokerId::new(1)),
        term: 7,
        committed: 1234,
        brokers: vec![RegisteredBroker {
            id: BrokerId::new(2),
            host: "b.example".to_owned(),
            port: 9190,
            shards: 8,
            rack: Some("east".to_owned()),
            fenced: true,
        }],
        members: vec![QuorumMember {
            id: BrokerId::new(2),
            voter: true,
            address: Some("b.example:9190".to_owned()),
            holds: Some(0),
            silent_ms: Some(0),
            version: Some("0.1.0".to_owned()),
            trouble: Some("shard 3 hangs".to_owned()),
        }],
    }
}

pub(crate) fn change_voter_request() -> ChangeVoterRequest {
    ChangeVoterRequest {
        id: BrokerId::new(4),
        votes: true,
    }
}

pub(crate) fn change_voter_response() -> ChangeVoterResponse {
    ChangeVoterResponse {
        error: ErrorCode::InvalidRequest,
        error_message: Some("broker 4 is no member of the quorum".to_owned()),
    }
}

pub(crate) fn remove_broker_request() -> RemoveBrokerRequest {
    RemoveBrokerRequest {
        id: BrokerId::new(4),
        abandon_partitions: true,
    }
}

pub(crate) fn remove_broker_response() -> RemoveBrokerResponse {
    RemoveBrokerResponse {
        error: ErrorCode::InvalidRequest,
        error_message: Some("broker 4 is alive".to_owned()),
        abandoned: 3,
    }
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId::new).collect()
}

pub(crate) fn describe_replicas_request() -> DescribeReplicasRequest {
    DescribeReplicasRequest {
        topics: Some(vec![TopicSelector::Name("orders".to_owned())]),
        with_logs: true,
    }
}

pub(crate) fn describe_replicas_response() -> DescribeReplicasResponse {
    let partition = PartitionReplicas {
        index: PartitionIndex::new(3),
        leader: Some(BrokerId::new(1)),
        leader_epoch: LeaderEpoch::new(7),
        min_in_sync: 2,
        replicas: brokers(&[1, 2, 4, 3]),
        in_sync: brokers(&[1]),
        eligible: brokers(&[2]),
        adding: brokers(&[4]),
        removing: brokers(&[3]),
        last_known_leader: Some(BrokerId::new(0)),
        successor: Some(BrokerId::new(2)),
        recovering_since: Some(LeaderEpoch::new(0)),
        logs: vec![ReplicaLog {
            broker: BrokerId::new(2),
            log_start_offset: Offset::new(10),
            high_watermark: Offset::new(90),
            log_end_offset: Offset::new(100),
            last_epoch: Some(LeaderEpoch::new(6)),
            size_bytes: 4096,
        }],
    };
    DescribeReplicasResponse {
        broker: BrokerId::new(2),
        feature_level: 2,
        disk_bytes: Some(1 << 40),
        disk_free_bytes: Some(0),
        brokers: vec![BrokerStanding {
            id: BrokerId::new(3),
            fenced: true,
            draining: true,
            rack: Some("east".to_owned()),
            highest_feature_level: 2,
        }],
        topics: vec![TopicReplicas {
            error: ErrorCode::None,
            name: "orders".to_owned(),
            id: TopicId::from_bytes([7; 16]),
            internal: true,
            throttled: true,
            partitions: vec![partition],
        }],
    }
}

pub(crate) fn describe_replicas_response_with_damage() -> ReplicasWithDamage {
    let mut response = ReplicasWithDamage::from(describe_replicas_response());
    let topic = &response.replicas.topics[0];
    let mut damage = PartitionDamage::new(topic.id, topic.partitions[0].index);
    (damage.awaited, damage.damaged) = (brokers(&[1, 4]), brokers(&[2]));
    response.damage.push(damage);
    let quarantine = response.quarantine.insert(Quarantine::default());
    quarantine.path = "/var/lib/corelog/quarantine".to_owned();
    quarantine.count = 101;
    quarantine.folders = vec!["orders-3.1700000000000.cut".to_owned()];
    response
}

pub(crate) fn elect_leaders_request() -> ElectLeadersRequest {
    ElectLeadersRequest {
        unclean: true,
        validate_only: true,
        partitions: vec![Election {
            topic: "orders".to_owned(),
            partition: PartitionIndex::new(3),
            leader: Some(BrokerId::new(0)),
        }],
    }
}

pub(crate) fn elect_leaders_response() -> ElectLeadersResponse {
    ElectLeadersResponse {
        partitions: vec![MoveOutcome {
            error: ErrorCode::ElectionNotNeeded,
            message: Some("broker 1 leads it".to_owned()),
        }],
    }
}

pub(crate) fn reassign_request() -> ReassignRequest {
    let to = |partition, replicas| Reassignment {
        topic: "orders".to_owned(),
        partition: PartitionIndex::new(partition),
        replicas,
    };
    ReassignRequest {
        validate_only: true,
        partitions: vec![to(3, Some(brokers(&[1, 2, 4]))), to(4, None)],
    }
}

pub(crate) fn reassign_response() -> ReassignResponse {
    ReassignResponse {
        partitions: vec![MoveOutcome {
            error: ErrorCode::InvalidReplicaAssignment,
            message: Some("there is no broker 4".to_owned()),
        }],
    }
}

pub(crate) fn drain_broker_request() -> DrainBrokerRequest {
    DrainBrokerRequest {
        id: BrokerId::new(4),
        draining: true,
        replicas: true,
        validate_only: true,
    }
}

pub(crate) fn drain_broker_response() -> DrainBrokerResponse {
    DrainBrokerResponse {
        error: ErrorCode::BrokerIdNotRegistered,
        message: Some("there is no broker 4".to_owned()),
    }
}

pub(crate) fn finalize_upgrade_request() -> FinalizeUpgradeRequest {
    FinalizeUpgradeRequest {
        level: 2,
        validate_only: true,
    }
}

pub(crate) fn finalize_upgrade_response() -> FinalizeUpgradeResponse {
    FinalizeUpgradeResponse {
        error: ErrorCode::InvalidUpdateVersion,
        error_message: Some("broker 4 knows level 1 only".to_owned()),
    }
}

pub(crate) fn alter_broker_configs_request() -> AlterBrokerConfigsRequest {
    AlterBrokerConfigsRequest {
        broker: Some(BrokerId::new(0)),
        changes: vec![ConfigChange {
            name: "leader.replication.throttled.rate".to_owned(),
            value: Some("1048576".to_owned()),
        }],
    }
}

pub(crate) fn alter_broker_configs_response() -> AlterBrokerConfigsResponse {
    AlterBrokerConfigsResponse {
        error: ErrorCode::InvalidRequest,
        error_message: Some("`listen` does not change while brokers run".to_owned()),
    }
}

pub(crate) fn describe_traffic_request() -> DescribeTrafficRequest {
    let mut request = DescribeTrafficRequest::default();
    request.duration_ms = 2000;
    request
}

pub(crate) fn describe_traffic_response() -> DescribeTrafficResponse {
    let mut wait = ProduceWait::default();
    (wait.cause, wait.follower) = ("follower".to_owned(), Some(BrokerId::new(0)));
    wait.time_us = 6;
    let mut client = ClientTraffic::default();
    (client.user, client.address) = (Some("alice".to_owned()), Some("::1".to_owned()));
    (client.client_id, client.software) = (Some("job".to_owned()), Some(String::new()));
    (client.requests, client.produce_bytes, client.errors) = (7, 8, 9);
    (client.produce_batches, client.fetch_bytes) = (10, 11);
    client.throttled_us = 12;
    let mut topic = TopicTraffic::default();
    (topic.topic, topic.partitions) = (Some("orders".to_owned()), 13);
    (topic.produce_bytes, topic.produce_records) = (14, 15);
    (topic.fetch_bytes, topic.busiest_produce_bytes) = (16, 17);
    topic.busiest_partition = Some(PartitionIndex::ZERO);
    let mut response = DescribeTrafficResponse::default();
    (
        response.duration_us,
        response.cpu_time_us,
        response.delay_us,
    ) = (1, 2, 18);
    (response.produces, response.fsyncs, response.fsync_time_us) = (3, 4, 5);
    (response.waits, response.topics) = (vec![wait], vec![topic]);
    response.clients = vec![client, ClientTraffic::default()];
    response
}

pub(crate) fn describe_node_request() -> DescribeNodeRequest {
    let mut request = DescribeNodeRequest::default();
    (request.node, request.with_details) = (BrokerId::new(2), true);
    request
}

pub(crate) fn describe_node_response() -> DescribeNodeResponse {
    let (mut trouble, mut setting) = (NodeTrouble::default(), NodeSetting::default());
    (trouble.kind, trouble.impact) = ("shard_silent".to_owned(), "failed".to_owned());
    trouble.remedy = Some("restart it".to_owned());
    trouble.message = Some("shard 0 does not answer".to_owned());
    (setting.name, setting.value) = ("num.partitions".to_owned(), "3".to_owned());
    setting.is_dynamic = true;
    let mut response = DescribeNodeResponse::default();
    response.version = Some("0.1.0".to_owned());
    (response.troubles, response.settings) = (vec![trouble], vec![setting]);
    response.metrics = Some("# EOF\n".to_owned());
    response
}

pub(crate) fn describe_shard_response() -> DescribeShardResponse {
    let mut flushes = MetricHistogram::default();
    flushes.name = "journal_flush_seconds".to_owned();
    flushes.sum_us = 900;
    flushes.buckets = vec![
        HistogramBucket::new(25, 3),
        HistogramBucket::new(u64::MAX, 1),
    ];
    let mut response = DescribeShardResponse::default();
    response.cpu_time_us = 1_500_000;
    response.disk_full = true;
    response.failure = Some("fsync failed".to_owned());
    response.counters = vec![Metric::new("produce_bytes", 1 << 60)];
    response.gauges = vec![Metric::new("connections", 7)];
    response.histograms = vec![flushes];
    response
}

pub(crate) fn reassign_with_pins() -> ReassignWithPins {
    ReassignWithPins::new(reassign_request(), PinChange::Unpin)
}

pub(crate) fn describe_balance_response() -> DescribeBalanceResponse {
    let mut moved = BalanceMove::default();
    (moved.topic, moved.partition) = ("orders".to_owned(), PartitionIndex::new(2));
    (moved.from, moved.to) = (vec![BrokerId::new(3)], vec![BrokerId::new(4)]);
    (moved.rule, moved.reason) = ("dead".to_owned(), "replaces dead broker 3".to_owned());
    moved.age_ms = Some(1_500);
    let mut unmet = UnmetRule::default();
    [unmet.rule, unmet.what, unmet.remedy] =
        ["full", "a disk is full", "enlarge it"].map(String::from);
    let mut pinned = PinnedPartitions::default();
    (pinned.topic, pinned.partitions) = ("audit".to_owned(), vec![PartitionIndex::new(1)]);
    let mut response = DescribeBalanceResponse::default();
    (response.enabled, response.waiting) = (true, Some("for broker 2".to_owned()));
    (response.avoided, response.moves) = (vec![BrokerId::new(5)], vec![moved]);
    (response.unmet, response.pinned) = (vec![unmet], vec![pinned]);
    response
}

pub(crate) fn describe_balance_response_with_automation() -> DescribeBalanceResponse {
    let mut planned = ControllerAction::default();
    (planned.kind, planned.what) = ("move".to_owned(), "orders-0 moves".to_owned());
    let mut taken = planned.clone();
    taken.time = Some(Timestamp::new(1_000));
    planned.waits_for = Some("the end of the pause".to_owned());
    let mut plan = AutomationPlan::default();
    (plan.actions, plan.omitted) = (vec![planned], 2);
    plan.notes = vec!["counts wait".to_owned()];
    let mut status = AutomationStatus::default();
    (status.time_ms, status.paused_until) = (2_000, Some(Timestamp::new(3_000)));
    (status.plan, status.actions) = (Some(plan), vec![taken]);
    let mut response = describe_balance_response();
    response.automation = Some(status);
    response
}

pub(crate) fn describe_balance_response_with_space() -> DescribeBalanceResponse {
    let mut topic = TopicOnDisk::default();
    (topic.topic, topic.size_bytes, topic.bytes_per_second) = ("orders".to_owned(), 1, 2);
    let mut disk = DiskForecast::default();
    (disk.broker, disk.used_bytes, disk.free_bytes) = (BrokerId::new(3), 4, 5);
    (disk.incoming_bytes, disk.outgoing_bytes, disk.growth_bytes) = (6, 7, 8);
    (disk.bytes_per_second, disk.full_in_ms, disk.topics) = (9, Some(0), vec![topic]);
    let mut partition = GrowingPartition::default();
    (partition.partition, partition.growth_bytes) = (PartitionIndex::new(2), 8);
    let mut growing = GrowingTopic::default();
    (growing.topic, growing.partitions) = ("orders".to_owned(), vec![partition]);
    let mut space = ClusterSpace::default();
    (space.low_percent, space.high_percent) = (70, 80);
    (space.disks, space.growing) = (vec![disk], vec![growing]);
    let mut response = describe_balance_response();
    response.space = Some(space);
    response
}

pub(crate) fn describe_replicas_response_with_shards() -> ReplicasWithDamage {
    let mut response = ReplicasWithDamage::from(describe_replicas_response());
    let mut it = ReplicaShard::default();
    (it.topic_id, it.index) = (response.replicas.topics[0].id, PartitionIndex::new(3));
    (it.slot, it.assigned_shard) = (Some(40_000), ShardId::new(2));
    (it.shard, it.obstacle) = (Some(ShardId::new(0)), Some("the disk is full".to_owned()));
    response.shards.push(it);
    response
}

pub(crate) fn move_to_shards_request() -> MoveToShardsRequest {
    let mut it = MoveToShardsRequest::default();
    it.validate_only = true;
    it.partitions = vec![ShardMove::new(
        "orders",
        PartitionIndex::new(3),
        ShardId::new(5),
    )];
    it
}

pub(crate) fn move_to_shards_response() -> MoveToShardsResponse {
    let mut it = MoveToShardsResponse::default();
    it.partitions = reassign_response().partitions;
    it
}
