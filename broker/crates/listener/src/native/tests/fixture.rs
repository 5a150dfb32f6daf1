//! A broker of one shard on a simulated machine.

use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_log::{JournalOptions, LogOptions, Recovered, ShardLog, recover};
use corelog_metadata::MetadataRecord;
use corelog_protocol::{ShardId, TopicId};
use corelog_runtime::{BufferPool, Listener, Progress, Storage, sleep, timeout};
use corelog_security::SecurityRecord;
use corelog_shard::testing::one_topic::OneTopic;
use corelog_shard::testing::parts::only_shard;
use corelog_shard::{Router, Shard, ShardParts};
use corelog_telemetry::metrics::ShardMetrics;

use crate::admin::NoAdmin;
use crate::native::NativeListener;
use crate::{Acceptor, ListenerOptions, ReceiveBudget};

pub(super) const TOPIC: TopicId = TopicId::from_bytes([7; 16]);
pub(super) const PARTITIONS: i32 = 3;
const ONLY: OneTopic = OneTopic {
    id: TOPIC,
    name: "topic",
    partitions: PARTITIONS,
    configs: &[("segment.bytes", "1048576")],
};
const SHARD: ShardId = ShardId::new(0);
const MEMORY: usize = 4 << 20;
/// In simulated time. Far above the listener's timeouts, which are a few seconds.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) fn address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 9190).into()
}

pub(crate) struct Broker {
    shard: Shard,
    listener: NativeListener,
    _acceptor: Acceptor,
    log: ShardLog,
    metrics: Rc<ShardMetrics>,
    pool: BufferPool,
    recovered: Recovered,
}

impl Broker {
    /// Recovers the log, which must show no corruption, and starts serving.
    pub(super) async fn start(storage: Storage) -> Self {
        let (socket, options) = (Listener::bind(address()).unwrap(), native_options());
        let acceptor = Acceptor::open(
            [socket],
            corelog_peer::peer_acceptor(1).0,
            &options,
            Progress::default(),
        );
        Self::start_behind(storage, acceptor, options).await
    }

    pub(crate) async fn start_behind(
        storage: Storage,
        acceptor: Acceptor,
        options: ListenerOptions,
    ) -> Self {
        let topics = ONLY.known();
        let recovered = recover(&storage, &topics).await.unwrap();
        assert!(recovered.suspects.is_empty(), "{:?}", recovered.suspects);
        let pool = BufferPool::new(MEMORY);
        let generation = recovered.generation;
        let log = ShardLog::start_alone(storage, pool.clone(), log_options(), SHARD, generation)
            .await
            .unwrap();
        let metrics = Rc::<ShardMetrics>::default();
        let shard = Shard::new(ShardParts {
            metrics: Rc::clone(&metrics),
            mailbox_capacity: 4,
            ..only_shard(log.clone(), pool.clone())
        });
        let progress = Progress::default();
        shard
            .open_partitions(Arc::new(ONLY.image()), &recovered, &progress)
            .await;
        let config = Arc::new(BrokerConfig::default());
        let budget =
            ReceiveBudget::new(options.receive_budget, Rc::clone(shard.router().metrics()));
        let listener =
            NativeListener::start(shard.router(), options, config, budget, Rc::new(NoAdmin));
        listener.admit(&acceptor, Rc::default());
        Self {
            shard,
            listener,
            _acceptor: acceptor,
            log,
            metrics,
            pool,
            recovered,
        }
    }

    pub(crate) fn router(&self) -> Router {
        self.shard.router()
    }

    pub(crate) async fn apply(&self, record: SecurityRecord) {
        let image = self
            .router()
            .image()
            .apply(&[MetadataRecord::Security(record)]);
        self.shard
            .open_partitions(
                Arc::new(image.unwrap()),
                &self.recovered,
                &Progress::default(),
            )
            .await;
    }

    pub(super) fn fetch_memory_in_use(&self) -> usize {
        self.log.fetch_memory().lent()
    }

    pub(super) fn fetch_memory_limit(&self) -> usize {
        self.log.fetch_memory().limit()
    }

    /// The first step of shutdown.
    pub(super) async fn stop_clients(&self) {
        self.listener.stop().await;
    }

    /// Shuts down cleanly, and checks that nothing hangs or leaks.
    pub(super) async fn stop(self, context: &str) {
        let in_time = |what| format!("{context}: {what} does not end");
        timeout(TIMEOUT, self.listener.stop())
            .await
            .unwrap_or_else(|_| panic!("{}", in_time("the listener")));
        let metrics = &self.metrics;
        assert_eq!(metrics.connections.get(), 0, "{context}");
        assert_eq!(metrics.subscriptions.get(), 0, "{context}");
        let requests_gone = async {
            while metrics.receive_bytes.get() > 0 || self.fetch_memory_in_use() > 0 {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, requests_gone)
            .await
            .unwrap_or_else(|_| panic!("{}", in_time("a request")));
        timeout(TIMEOUT, self.shard.close_logs())
            .await
            .unwrap_or_else(|_| panic!("{}", in_time("the log")))
            .unwrap();
        self.shard.end();
        let pool = self.pool.clone();
        drop(self);
        let memory_released = async {
            while pool.in_use() > 0 {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, memory_released)
            .await
            .unwrap_or_else(|_| panic!("{context}: {} bytes never come back", pool.in_use()));
    }
}

fn log_options() -> LogOptions {
    LogOptions {
        journal: JournalOptions {
            file_bytes: 1 << 20,
            files: 2,
            checkpoint_bytes: 4 << 20,
            ..JournalOptions::default()
        },
        write_out_bytes: 64 << 10,
        cache_bytes_per_partition: 128 << 10,
        read_bytes: 64 << 10,
        // Enough for only a few responses, so that fetches contend for memory.
        lent_bytes: 512 << 10,
        open_files: 4,
        index_bytes: 4 << 10,
        ..LogOptions::default()
    }
}

fn native_options() -> ListenerOptions {
    ListenerOptions {
        max_in_flight_requests: 8,
        max_in_flight_bytes: 1 << 20,
        receive_budget: 1 << 20,
        hello_timeout: Duration::from_secs(1),
        frame_timeout: Duration::from_secs(2),
        send_timeout: Duration::from_secs(2),
        idle_timeout: Duration::from_secs(5),
        keepalive: Duration::from_secs(1),
        drain_timeout: Duration::from_secs(1),
        ..ListenerOptions::default()
    }
}
