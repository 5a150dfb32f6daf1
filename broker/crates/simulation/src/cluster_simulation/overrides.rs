//! Broker limits far below what the settings allow, and access to the shards' routers, for
//! workloads whose brokers run for only milliseconds between crashes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_log::{CompactionOptions, JournalOptions, LogOptions, Recovered};
use corelog_protocol::ProducerEpoch;
use corelog_runtime::BufferPool;
use corelog_server::broker::shard_thread::ShardHooks;
use corelog_shard::{Router, Shard, ShardParts};

use super::cluster::Cluster;
use super::random::{draw, pick};

#[derive(Clone, Copy)]
pub(super) struct Overrides {
    /// The epoch of a new transactional producer id.
    pub(super) first_epoch: ProducerEpoch,
    pub(super) group_session_timeout: Duration,
    /// `None` disables the log cleaner.
    pub(super) cleaner_backoff: Option<Duration>,
}

/// Applies [`Overrides`] to one process. Only its tasks own this, so a crash drops the routers.
pub(super) struct Hooks {
    cluster: Rc<Cluster>,
    first_epoch: ProducerEpoch,
    routers: RefCell<Vec<Router>>,
}

impl Overrides {
    /// Changes `config`, and returns the hooks for the limits that have no setting.
    pub(super) fn apply(self, cluster: &Rc<Cluster>, config: &mut BrokerConfig) -> Rc<Hooks> {
        config.partition_mailbox_commands = 4;
        config.group_consumer_session_timeout = self.group_session_timeout;
        config.group_consumer_heartbeat_interval = self.group_session_timeout / 10;
        config.group_min_session_timeout = Duration::ZERO;
        config.group_initial_rebalance_delay = Duration::ZERO;
        match self.cleaner_backoff {
            Some(backoff) => config.log_cleaner_backoff = backoff,
            None => config.log_cleaner_enable = false,
        }
        Rc::new(Hooks {
            cluster: Rc::clone(cluster),
            first_epoch: self.first_epoch,
            routers: RefCell::default(),
        })
    }
}

impl Hooks {
    pub(super) fn metric(&self, name: &str) -> u64 {
        let routers = self.routers.borrow();
        let snapshots = routers.iter().map(Router::snapshot);
        let all = snapshots.flat_map(|it| [it.counters, it.gauges].concat());
        let values = all.filter(|it| it.0 == name).map(|it| it.2);
        values.reduce(|sum, it| sum + it).unwrap()
    }

    pub(super) fn any_router(&self) -> Router {
        pick(self.routers.borrow().as_slice())
    }
}

impl ShardHooks for Hooks {
    fn before_log(&self, recovered: &Recovered, options: &mut LogOptions, pool: &mut BufferPool) {
        // These workloads inject no corruption.
        if let Some(suspect) = recovered.suspects.first() {
            self.cluster
                .fail(format!("a partition is suspect: {suspect:?}"));
        }
        *options = log_options();
        if self.cluster.plan.has_long_tails {
            options.cache_bytes_per_partition = 1 << 20;
        }
        *pool = BufferPool::new(8 << 20);
    }

    fn before_shard(&self, parts: &mut ShardParts) {
        parts.mesh_messages = 4;
        parts.transactions.first_epoch = self.first_epoch;
    }

    fn after_start(&self, shard: &Shard) {
        self.routers.borrow_mut().push(shard.router());
    }
}

/// Small limits, so that a few dozen transactions cause checkpoints, disk reads and full compaction
/// maps.
fn log_options() -> LogOptions {
    LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 1 << draw(14..20),
            ..JournalOptions::default()
        },
        write_out_bytes: 8 << 10,
        cache_bytes_per_partition: pick(&[0, 64 << 10]),
        bypass_bytes: pick(&[8 << 10, 64 << 10]),
        read_bytes: 16 << 10,
        lent_bytes: 1 << 20,
        open_files: 16,
        compaction: CompactionOptions {
            map_bytes: 24 * pick(&[4, 100]),
            io_bytes: 16 << 10,
            ..CompactionOptions::default()
        },
        ..LogOptions::default()
    }
}
