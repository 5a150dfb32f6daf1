//! The settings of failover, balancing and new topics.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// This broker's rack or zone, for the placement of replicas and votes, and for follower reads.
        "broker.rack" =>
            broker_rack: Option<String> = None,
            Allowed::OptionalText("a name");

        /// A broker is fenced after this long without a heartbeat.
        "broker.session.timeout.ms" =>
            broker_session_timeout: Duration = Duration::from_secs(3),
            Allowed::millis(100, 600_000);

        /// The interval of broker heartbeats; at most half of `broker.session.timeout.ms`. A single
        /// broker sends none.
        "broker.heartbeat.interval.ms" =>
            broker_heartbeat_interval: Duration = Duration::from_millis(250),
            Allowed::millis(10, 60_000);

        /// How long a starting voter waits for absent voters, once a majority runs, to check that
        /// its disk has not rolled back. 0: it trusts its disk.
        "controller.quorum.restart.timeout.ms" =>
            controller_quorum_restart_timeout: Duration = Duration::from_secs(10),
            Allowed::millis(0, 86_400_000);

        /// A follower leaves the ISR when it has not caught up with the leader for this long; until
        /// then it delays `acks=all`. It also leaves, even for idle partitions, when its
        /// replication stream has closed (after 5 s of silence) and it has been silent for this
        /// long.
        "replica.lag.time.max.ms" =>
            replica_lag_time_max: Duration = Duration::from_secs(5),
            Allowed::millis(100, 3_600_000);

        /// Whether leadership returns to the preferred replica once that is in the ISR.
        "auto.leader.rebalance.enable" =>
            auto_leader_rebalance_enable: bool = true,
            Allowed::Boolean;

        /// Whether a broker that is much slower or harder to reach than its peers loses its
        /// leaderships.
        "broker.outlier.detection.enable" =>
            broker_outlier_detection_enable: bool = true,
            Allowed::Boolean;

        /// A broker counts as slow only if its fsyncs take this long, or a link's round trip has grown
        /// by this much.
        "broker.outlier.latency.min.ms" =>
            broker_outlier_latency_min: Duration = Duration::from_millis(50),
            Allowed::millis(1, 600_000);

        /// How often the controller checks for leaders that are not preferred.
        "leader.imbalance.check.interval.seconds" =>
            leader_imbalance_check_interval_seconds: u32 = 30,
            Allowed::integer(1, i32::MAX as i64);

        /// Whether the controller moves replicas and preferred leaders by itself. In a cluster that
        /// was formed below feature level 6, only if this is set explicitly.
        "auto.balance.enable" =>
            auto_balance_enable: bool = true,
            Allowed::Boolean;

        /// How often the controller asks the brokers for their load, and plans moves.
        "balance.interval.ms" =>
            balance_interval: Duration = Duration::from_secs(30),
            Allowed::millis(10, 3_600_000);

        /// How long a broker must be fenced before other brokers get its replicas and its vote.
        "balance.dead.after.ms" =>
            balance_dead_after: Duration = Duration::from_secs(900),
            Allowed::millis(100, i32::MAX as u64);

        /// Whether the brokers of a rack are replaced when all of them are down. The other racks then
        /// take its replicas, as far as they have room.
        "balance.dead.racks.enable" =>
            balance_dead_racks_enable: bool = false,
            Allowed::Boolean;

        /// How long every live broker must have served before racks, replica counts and leaders are
        /// evened out.
        "balance.stable.after.ms" =>
            balance_stable_after: Duration = Duration::from_secs(300),
            Allowed::millis(0, i32::MAX as u64);

        /// How long the controller waits before it moves a partition again to even out counts or
        /// leaders, and before it tries a broker again after a copy to it has stalled.
        "balance.backoff.ms" =>
            balance_backoff: Duration = Duration::from_secs(3_600),
            Allowed::millis(0, i32::MAX as u64);

        /// The controller cancels its move if the copy makes no progress for this long.
        "balance.copy.timeout.ms" =>
            balance_copy_timeout: Duration = Duration::from_secs(600),
            Allowed::millis(100, i32::MAX as u64);

        /// The controller starts no move to a broker that is receiving this many replicas.
        /// Copies that are less urgent than the move do not count, and 64 empty replicas count as one.
        /// The default applies to every eight shards of that broker.
        "balance.copies.max" =>
            balance_copies_max: usize = 4,
            Allowed::integer(1, 10_000);

        /// Replicas leave a disk that is fuller than this. Replacing a dead broker fills no disk beyond
        /// it. Drains and reassignments may fill a disk to 90 %, or to this if it is higher.
        "balance.disk.high.percent" =>
            balance_disk_high_percent: u16 = 80,
            Allowed::integer(1, 100);

        /// Replicas leave a full disk until it is down to this, and other moves fill no disk beyond it.
        /// If `balance.disk.high.percent` is lower, that applies.
        "balance.disk.low.percent" =>
            balance_disk_low_percent: u16 = 70,
            Allowed::integer(1, 100);

        /// How long a stopping broker tries to transfer its leaderships. 0 disables controlled
        /// shutdown.
        "controlled.shutdown.timeout.ms" =>
            controlled_shutdown_timeout: Duration = Duration::from_secs(30),
            Allowed::millis(0, 3_600_000);

        /// The default replication factor. Unless set explicitly, it is capped at the number of
        /// brokers.
        "default.replication.factor" =>
            default_replication_factor: u16 = 3,
            Allowed::integer(1, i16::MAX as i64);

        /// Whether topics can be deleted.
        "delete.topic.enable" =>
            delete_topic_enable: bool = true,
            Allowed::Boolean;

        /// The default number of partitions.
        "num.partitions" =>
            num_partitions: u32 = 1,
            Allowed::integer(1, 10_000);

        /// The most partitions that one topic may have.
        "topic.partitions.max" =>
            topic_partitions_max: u32 = 10_000,
            Allowed::integer(1, 100_000);

        /// The most partitions that the cluster may have.
        "partitions.max" =>
            partitions_max: u32 = 100_000,
            Allowed::integer(1, 10_000_000);
    } };
}

pub(super) use append_rows;
