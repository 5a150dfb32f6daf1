//! A consumer's requests and responses, whatever its protocol.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::native::AbortedTransaction;
use corelog_protocol::{ErrorCode, IsolationLevel, Offset};

use super::super::cluster::Cluster;
use super::super::model::PartitionId;
use super::super::plan::{KAFKA_PORT, Node};
use super::super::random::{once_in, pick};
use super::ConsumerOptions;
use super::kafka::KafkaFetcher;
use super::native::NativeFetcher;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Session,
    Sessionless,
    NativeFetch,
    Subscription,
}

impl Mode {
    pub(crate) fn draw() -> Self {
        use Mode::{NativeFetch, Session, Sessionless, Subscription};
        pick(&[Session, Session, Sessionless, NativeFetch, Subscription])
    }

    pub(crate) fn counted_as(self) -> &'static str {
        match self {
            Self::Session => "reads by fetch sessions",
            Self::Sessionless => "reads by Kafka's sessionless fetches",
            Self::NativeFetch => "reads by native fetches",
            Self::Subscription => "reads by subscriptions",
        }
    }
}

/// A request's fields beside its partitions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchParams {
    pub(crate) mode: Mode,
    pub(crate) isolation: IsolationLevel,
    pub(crate) min_bytes: u32,
    pub(crate) max_bytes: u32,
    pub(crate) partition_max_bytes: u32,
    pub(crate) max_wait_ms: u32,
}

impl FetchParams {
    pub(crate) fn draw() -> Self {
        Self {
            mode: Mode::draw(),
            isolation: pick(&[
                IsolationLevel::ReadCommitted,
                IsolationLevel::ReadUncommitted,
            ]),
            min_bytes: 1,
            max_bytes: pick(&[1, 2_000, 50_000, 50 << 20, 50 << 20]),
            partition_max_bytes: pick(&[1, 2_000, 1 << 20, 1 << 20]),
            max_wait_ms: 0,
        }
    }

    /// Draws what changes from one fetch to the next.
    pub(crate) fn draw_wait(&mut self) {
        (self.min_bytes, self.max_wait_ms) = match self.mode {
            Mode::Subscription => (1, u32::MAX),
            _ if once_in(5) => (pick(&[200, 2_000, 20_000]), pick(&[10, 2_000])),
            _ => (1, pick(&[0, 10, 500, 60_000, 60_000, 60_000])),
        };
    }

    pub(crate) fn max_wait(&self) -> Duration {
        Duration::from_millis(self.max_wait_ms.into())
    }
}

/// One partition's part of a response or a push.
pub(crate) struct PartitionData {
    pub(crate) partition_id: PartitionId,
    pub(crate) error: ErrorCode,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) batches: Bytes,
}

/// A connection. Its methods return `None` once it is broken.
pub(crate) enum Transport<'a> {
    Kafka(KafkaFetcher<'a>),
    Native(NativeFetcher),
}

impl<'a> Transport<'a> {
    pub(in super::super) async fn connect(
        cluster: &'a Cluster,
        options: &'a ConsumerOptions,
        node: Node,
        mode: Mode,
    ) -> Option<Self> {
        let native = cluster.address(node);
        match mode {
            Mode::Session | Mode::Sessionless => {
                let address = SocketAddr::new(native.ip(), KAFKA_PORT);
                KafkaFetcher::connect(cluster, options, address, mode)
                    .await
                    .map(Self::Kafka)
            }
            Mode::NativeFetch | Mode::Subscription => {
                NativeFetcher::connect(native).await.map(Self::Native)
            }
        }
    }

    /// Asks for the records from these positions on.
    pub(crate) async fn send(
        &mut self,
        params: FetchParams,
        positions: &[(PartitionId, Offset)],
    ) -> Option<()> {
        match self {
            Self::Kafka(fetcher) => fetcher.send(params, positions).await,
            Self::Native(fetcher) => fetcher.send(params, positions).await,
        }
    }

    /// Waits for the first byte of a response. Cancel-safe.
    pub(crate) async fn readable(&mut self) -> Option<()> {
        match self {
            Self::Kafka(fetcher) => fetcher.connection.readable().await,
            Self::Native(fetcher) => fetcher.connection.readable().await,
        }
    }

    /// Takes at least `bytes` more from the socket. Cancel-safe.
    pub(crate) async fn buffer(&mut self, bytes: usize) -> Option<()> {
        match self {
            Self::Kafka(fetcher) => fetcher.connection.buffer(bytes).await,
            Self::Native(fetcher) => fetcher.connection.buffer(bytes).await,
        }
    }

    pub(crate) async fn receive(&mut self) -> Option<Vec<PartitionData>> {
        match self {
            Self::Kafka(fetcher) => fetcher.receive().await,
            Self::Native(fetcher) => fetcher.receive().await,
        }
    }
}
