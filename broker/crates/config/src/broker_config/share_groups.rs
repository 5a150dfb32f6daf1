//! The settings of share groups.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// A member that sends no heartbeat for this long is removed from its share group.
        "group.share.session.timeout.ms" =>
            group_share_session_timeout: Duration = Duration::from_secs(45),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// The lower limit of a group's `share.session.timeout.ms`.
        "group.share.min.session.timeout.ms" =>
            group_share_min_session_timeout: Duration = Duration::from_secs(45),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// The upper limit of a group's `share.session.timeout.ms`.
        "group.share.max.session.timeout.ms" =>
            group_share_max_session_timeout: Duration = Duration::from_secs(60),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// The heartbeat interval of a share group's members.
        "group.share.heartbeat.interval.ms" =>
            group_share_heartbeat_interval: Duration = Duration::from_secs(5),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// The lower limit of a group's `share.heartbeat.interval.ms`.
        "group.share.min.heartbeat.interval.ms" =>
            group_share_min_heartbeat_interval: Duration = Duration::from_secs(5),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// The upper limit of a group's `share.heartbeat.interval.ms`.
        "group.share.max.heartbeat.interval.ms" =>
            group_share_max_heartbeat_interval: Duration = Duration::from_secs(15),
            Allowed::millis(1, LONGEST_GROUP_MILLIS);

        /// How long a member may hold a record before the record is delivered again.
        "group.share.record.lock.duration.ms" =>
            group_share_record_lock_duration: Duration = Duration::from_secs(30),
            Allowed::millis(1000, 3_600_000);

        /// The lower limit of a group's `share.record.lock.duration.ms`.
        "group.share.min.record.lock.duration.ms" =>
            group_share_min_record_lock_duration: Duration = Duration::from_secs(15),
            Allowed::millis(1000, 30_000);

        /// The upper limit of a group's `share.record.lock.duration.ms`.
        "group.share.max.record.lock.duration.ms" =>
            group_share_max_record_lock_duration: Duration = Duration::from_secs(60),
            Allowed::millis(30_000, 3_600_000);

        /// The most deliveries of one record to a share group.
        "group.share.delivery.count.limit" =>
            group_share_delivery_count_limit: u16 = 5,
            Allowed::integer(2, 10);

        /// The lower limit of a group's `share.delivery.count.limit`.
        "group.share.min.delivery.count.limit" =>
            group_share_min_delivery_count_limit: u16 = 2,
            Allowed::integer(2, 5);

        /// The upper limit of a group's `share.delivery.count.limit`.
        "group.share.max.delivery.count.limit" =>
            group_share_max_delivery_count_limit: u16 = 10,
            Allowed::integer(5, 25);

        /// The most records of a partition from its oldest unfinished record to the last delivered.
        "group.share.partition.max.record.locks" =>
            group_share_partition_max_record_locks: u32 = 2000,
            Allowed::integer(100, 10_000);

        /// The lower limit of a group's `share.partition.max.record.locks`.
        "group.share.min.partition.max.record.locks" =>
            group_share_min_partition_max_record_locks: u32 = 100,
            Allowed::integer(100, 2000);

        /// The upper limit of a group's `share.partition.max.record.locks`.
        "group.share.max.partition.max.record.locks" =>
            group_share_max_partition_max_record_locks: u32 = 4000,
            Allowed::integer(2000, 10_000);

        /// The most members of a share group.
        "group.share.max.size" =>
            group_share_max_size: u32 = 200,
            Allowed::integer(1, 1000);

        /// The most share sessions on this broker, times its shards with `kafka.shard.listeners`.
        "group.share.max.share.sessions" =>
            group_share_max_share_sessions: u32 = 2000,
            Allowed::integer(1, i32::MAX as i64);

        /// The name of a dead-letter topic must begin with this.
        "errors.deadletterqueue.topic.name.prefix" =>
            errors_deadletterqueue_topic_name_prefix: Option<String> = Some("dlq.".to_owned()),
            Allowed::OptionalText("a text");

        /// Whether a missing dead-letter topic is created for its first record.
        "errors.deadletterqueue.auto.create.topics.enable" =>
            errors_deadletterqueue_auto_create_topics_enable: bool = false,
            Allowed::Boolean;
    } };
}

pub(super) use append_rows;
