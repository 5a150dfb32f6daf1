//! Fetches and subscriptions of the native protocol.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use corelog_protocol::native::{
    FetchRequest, FetchResponse, FrameKind, Message, SubscribeCreditRequest, SubscribeRequest,
    UnsubscribeRequest,
};
use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, FetchPartition, Offset};

use super::super::clients::connection::ClientConnection;
use super::super::model::PartitionId;
use super::super::random::pick;
use super::transport::{FetchParams, Mode, PartitionData};

pub(crate) struct NativeFetcher {
    pub(super) connection: ClientConnection,
    subscription: Option<Subscription>,
}

struct Subscription {
    id: u32,
    /// Where the next push of each partition begins.
    positions: BTreeMap<PartitionId, Offset>,
    /// By the last push.
    used_credit: u64,
}

impl NativeFetcher {
    pub(super) async fn connect(address: SocketAddr) -> Option<Self> {
        let mut connection = ClientConnection::dial(address).await?;
        connection.handshake(None).await?;
        Some(Self {
            connection,
            subscription: None,
        })
    }

    /// A subscription gets its credit back, or is replaced if it has other positions.
    pub(super) async fn send(
        &mut self,
        params: FetchParams,
        positions: &[(PartitionId, Offset)],
    ) -> Option<()> {
        let partitions = positions
            .iter()
            .map(|&((topic_id, partition), fetch_offset)| FetchPartition {
                topic_id,
                partition,
                leader_epoch: None,
                last_fetched_epoch: None,
                fetch_offset,
                max_bytes: params.partition_max_bytes,
            });
        if params.mode == Mode::NativeFetch {
            let request = FetchRequest {
                max_wait_ms: params.max_wait_ms,
                min_bytes: params.min_bytes,
                max_bytes: params.max_bytes,
                isolation: params.isolation,
                partitions: partitions.collect(),
            };
            return self.connection.send(&request, &[]).await.map(drop);
        }
        let positions = BTreeMap::from_iter(positions.iter().copied());
        if let Some(current) = &self.subscription {
            let (subscription, bytes) = (current.id, current.used_credit);
            if current.positions == positions {
                let request = SubscribeCreditRequest {
                    subscription,
                    bytes,
                };
                return self.connection.send(&request, &[]).await.map(drop);
            }
            self.connection
                .send(&UnsubscribeRequest { subscription }, &[])
                .await?;
            while self.connection.receive_frame().await?.header.kind == FrameKind::Push {}
        }
        let request = SubscribeRequest {
            credit_bytes: pick(&[1, 5_000, 1 << 20]),
            max_push_bytes: params.max_bytes,
            isolation: params.isolation,
            partitions: partitions.collect(),
        };
        let id = self.connection.send(&request, &[]).await?;
        let response = self.connection.receive_frame().await?.header;
        assert_eq!(
            (response.kind, response.correlation_id),
            (FrameKind::Response, id)
        );
        self.subscription = Some(Subscription {
            id,
            positions,
            used_credit: 0,
        });
        Some(())
    }

    pub(super) async fn receive(&mut self) -> Option<Vec<PartitionData>> {
        let frame = self.connection.receive_frame().await?;
        let response = FetchResponse::decode(&frame.metadata).unwrap();
        let parts = response.split_payload(&frame.payload).unwrap();
        let partitions = Vec::from_iter(parts.map(|(it, batches)| PartitionData {
            partition_id: (it.topic_id, it.partition),
            error: it.error,
            high_watermark: it.high_watermark.get(),
            last_stable_offset: it.last_stable_offset.get(),
            aborted: it.aborted.clone(),
            batches,
        }));
        if let Some(subscription) = &mut self.subscription {
            assert_eq!(frame.header.correlation_id, subscription.id);
            subscription.used_credit = frame.payload.len() as u64;
            for data in &partitions {
                if data.error != ErrorCode::None {
                    subscription.positions.remove(&data.partition_id);
                } else if let Some(Ok(last)) = split_batches(&data.batches).last() {
                    subscription
                        .positions
                        .insert(data.partition_id, last.next_offset());
                }
            }
        }
        Some(partitions)
    }
}
