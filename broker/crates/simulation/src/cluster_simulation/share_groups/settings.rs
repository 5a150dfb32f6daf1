//! The settings of a run's brokers, topics and share group.

use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_protocol::native::NewTopic;

use super::super::clients::{admin, tiered};
use super::super::random::{draw, once_in, pick};

/// Transactions write to this topic too.
pub(super) const JOBS: &str = "lasting-jobs";
/// The topic that is compacted, expires, or allows unclean elections.
pub(super) const OTHER_JOBS: &str = "other-jobs";
pub(super) const DEAD_LETTERS: &str = "dlq.jobs";
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// Most limits are below the allowed minimums, so that a short run reaches them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareSettings {
    pub(super) members: usize,
    pub(super) partitions: i32,
    pub(super) lock_duration: Duration,
    pub(super) max_locks: u32,
    pub(super) delivery_limit: i16,
    pub(super) has_dead_letters: bool,
    pub(super) copies_dead_letters: bool,
    pub(super) has_transactions: bool,
    pub(super) is_read_committed: bool,
    pub(super) special: Option<Special>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Special {
    Tiered,
    Compacted,
    Expiring,
    Unclean,
}

impl ShareSettings {
    /// One partition, with Kafka's default limits.
    pub(super) const PLAIN: Self = Self {
        members: 2,
        partitions: 1,
        lock_duration: Duration::from_secs(30),
        max_locks: 2_000,
        delivery_limit: 5,
        has_dead_letters: true,
        copies_dead_letters: true,
        has_transactions: false,
        is_read_committed: false,
        special: None,
    };

    pub(super) fn draw() -> Self {
        use Special::{Compacted, Expiring, Tiered, Unclean};
        let special = (!once_in(3)).then(|| pick(&[Tiered, Compacted, Expiring, Unclean]));
        let has_dead_letters = !once_in(3);
        Self {
            members: draw(2..5) as usize,
            partitions: if special.is_some() { 1 } else { pick(&[1, 2]) },
            lock_duration: Duration::from_millis(pick(&[200, 400, 800])),
            max_locks: pick(&[4, 20, 2_000]),
            // Without a dead letter, a record at the limit would look like a skipped one.
            delivery_limit: if has_dead_letters {
                pick(&[2, 3, 5])
            } else {
                25
            },
            has_dead_letters,
            copies_dead_letters: once_in(2),
            has_transactions: once_in(3),
            is_read_committed: !once_in(3),
            special,
        }
    }

    pub(crate) fn configure(&self, config: &mut BrokerConfig) {
        config.group_share_heartbeat_interval = HEARTBEAT_INTERVAL;
        config.group_share_session_timeout = 4 * HEARTBEAT_INTERVAL;
        config.group_share_record_lock_duration = self.lock_duration;
        config.group_share_partition_max_record_locks = self.max_locks;
        config.group_share_delivery_count_limit = self.delivery_limit as u16;
        match self.special {
            Some(Special::Expiring) => {
                config.log_retention_check_interval = Duration::from_millis(150)
            }
            Some(Special::Compacted) => config.log_cleaner_backoff = Duration::from_millis(200),
            _ => {}
        }
    }

    pub(super) fn topics(&self, replicas: usize) -> Vec<NewTopic> {
        let jobs = admin::topic(JOBS, self.partitions, replicas, &[]);
        let other = |replicas, configs: &[_]| admin::topic(OTHER_JOBS, 1, replicas, configs);
        let mut topics = match self.special {
            None => vec![jobs],
            Some(Special::Tiered) => vec![tiered::topic(JOBS, self.partitions, replicas, &[])],
            Some(Special::Compacted) => vec![jobs, other(replicas, &admin::COMPACTED)],
            Some(Special::Expiring) => {
                let configs = [("retention.ms", "400"), ("segment.ms", "200")];
                vec![jobs, other(replicas, &configs)]
            }
            Some(Special::Unclean) => {
                let configs = [
                    ("durability", pick(&["sync", "written", "memory", "memory"])),
                    ("unclean.leader.election.enable", "true"),
                    ("min.insync.replicas", "1"),
                ];
                vec![jobs, other(replicas.min(2), &configs)]
            }
        };
        if self.has_dead_letters {
            let configs = [("errors.deadletterqueue.group.enable", "true")];
            topics.push(admin::topic(DEAD_LETTERS, 1, replicas, &configs));
        }
        topics
    }

    pub(super) fn of_group(&self) -> Vec<(&'static str, &'static str)> {
        let mut configs = vec![("share.auto.offset.reset", "earliest")];
        if self.is_read_committed {
            configs.push(("share.isolation.level", "read_committed"));
        }
        if self.has_dead_letters {
            configs.push(("errors.deadletterqueue.topic.name", DEAD_LETTERS));
        }
        if self.copies_dead_letters {
            configs.push(("errors.deadletterqueue.copy.record.enable", "true"));
        }
        configs
    }
}
