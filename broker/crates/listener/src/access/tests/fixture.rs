//! A broker with both listeners, and clients that write and read partition 0 in every way.

use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::kafka::messages::{self as kafka, fetch, produce};
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Records, RequestHeader, Writer};
use corelog_protocol::native::{FetchRequest, FetchResponse, Message, SubscribeRequest};
use corelog_protocol::{ErrorCode, IsolationLevel};
use corelog_runtime::{Connection, Listener, Progress, Simulator, Storage, spawn};

use crate::admin::NoAdmin;
use crate::kafka::{KafkaListener, Nodes};
use crate::native::tests::client::{Client, position};
use crate::native::tests::fixture::{Broker, address};
use crate::{Acceptor, ListenerOptions, ReceiveBudget};

const MAX_WAIT_MS: u16 = 3000;

fn kafka_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 9092).into()
}

pub(super) fn simulate<T>(scenario: impl AsyncFnOnce(&Broker) -> T) -> T {
    let mut simulator = Simulator::new(1);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(async {
        let (socket, options) = (
            Listener::bind(address()).unwrap(),
            ListenerOptions::default(),
        );
        let peers = corelog_peer::peer_acceptor(1).0;
        let acceptor = Acceptor::open([socket], peers, &options, Progress::default());
        let broker = Broker::start_behind(storage, acceptor, options.clone()).await;
        let router = broker.router();
        let budget = ReceiveBudget::new(options.receive_budget, Rc::default());
        let nodes = Arc::new(Nodes::new(router.broker_id(), None));
        let kafka = KafkaListener::start(
            router,
            options,
            Arc::default(),
            budget,
            nodes,
            Rc::new(NoAdmin),
        );
        let socket = Listener::bind(kafka_address()).unwrap();
        let _accepting = spawn(async move { kafka.accept(0, socket, Rc::default()).await });
        scenario(&broker).await
    })
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Via {
    /// With a fetch session.
    Kafka,
    Native,
    Subscription,
}

pub(super) enum AnyClient {
    Kafka(KafkaClient),
    Native(Client),
    Subscription(Client),
}

pub(super) struct Fetched {
    pub(super) error: ErrorCode,
    pub(super) bytes: usize,
    pub(super) throttle_time: Duration,
}

impl AnyClient {
    pub(super) async fn connect(via: Via) -> Self {
        match via {
            Via::Kafka => Self::Kafka(KafkaClient {
                socket: Connection::connect(kafka_address()).await.unwrap(),
                session_id: 0,
                session_epoch: 0,
            }),
            Via::Native => Self::Native(Client::connect().await.unwrap()),
            Via::Subscription => {
                let mut client = Client::connect().await.unwrap();
                let request = SubscribeRequest {
                    credit_bytes: 1 << 30,
                    max_push_bytes: 1 << 20,
                    isolation: IsolationLevel::ReadUncommitted,
                    partitions: vec![position(0, 0)],
                };
                client.send(&request, &[]).await.unwrap();
                client.receive().await.unwrap();
                Self::Subscription(client)
            }
        }
    }

    /// Returns the throttle time that the response states.
    pub(super) async fn produce(&mut self, batch: &[u8]) -> Duration {
        match self {
            Self::Kafka(client) => client.produce(batch).await,
            Self::Native(client) | Self::Subscription(client) => {
                client.send_produce(0, batch).await.unwrap();
                client.receive().await.unwrap();
                Duration::ZERO
            }
        }
    }

    /// Fetches from offset 0, or receives the next push.
    pub(super) async fn fetch(&mut self) -> Fetched {
        let client = match self {
            Self::Kafka(client) => return client.fetch().await,
            Self::Subscription(client) => client,
            Self::Native(client) => {
                let request = FetchRequest {
                    max_wait_ms: MAX_WAIT_MS.into(),
                    min_bytes: 1,
                    max_bytes: 1 << 20,
                    isolation: IsolationLevel::ReadUncommitted,
                    partitions: vec![position(0, 0)],
                };
                client.send(&request, &[]).await.unwrap();
                client
            }
        };
        let frame = client.receive().await.unwrap();
        Fetched {
            error: FetchResponse::decode(&frame.metadata).unwrap().partitions[0].error,
            bytes: frame.payload.len(),
            throttle_time: Duration::ZERO,
        }
    }
}

pub(super) struct KafkaClient {
    socket: Connection,
    session_id: i32,
    session_epoch: i32,
}

impl KafkaClient {
    /// Both Produce and Fetch follow KIP-219 in this version, and have no tagged fields.
    const VERSION: i16 = 8;

    async fn produce(&mut self, batch: &[u8]) -> Duration {
        let request = kafka::ProduceRequest {
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![produce::TopicProduceData {
                name: "topic",
                partition_data: vec![produce::PartitionProduceData {
                    index: 0,
                    records: Some(batch),
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let body = self.ask(KafkaApi::Produce, &request).await;
        let response = kafka::ProduceResponse::decode(&body, Self::VERSION).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        Duration::from_millis(response.throttle_time_ms.try_into().unwrap())
    }

    /// Only the request that opens the session names the partition.
    async fn fetch(&mut self) -> Fetched {
        let topic = fetch::FetchTopic {
            topic: "topic",
            partitions: vec![fetch::FetchPartition {
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = kafka::FetchRequest {
            max_wait_ms: MAX_WAIT_MS.into(),
            min_bytes: 1,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: Vec::from_iter((self.session_id == 0).then_some(topic)),
            ..Default::default()
        };
        let body = self.ask(KafkaApi::Fetch, &request).await;
        let response = kafka::FetchResponse::decode(&body, Self::VERSION).unwrap();
        assert_eq!(response.error_code, 0);
        self.session_id = response.session_id;
        self.session_epoch += i32::from(response.session_id != 0);
        let partition = response.responses.first().map(|it| &it.partitions[0]);
        Fetched {
            error: ErrorCode::from_code(partition.map_or(0, |it| it.error_code)).unwrap(),
            bytes: match partition.map(|it| &it.records) {
                Some(Records::Here(records)) => records.len(),
                _ => 0,
            },
            throttle_time: Duration::from_millis(response.throttle_time_ms.try_into().unwrap()),
        }
    }

    async fn ask<'a>(&mut self, api: KafkaApi, request: &impl KafkaMessage<'a>) -> Vec<u8> {
        let mut writer = Writer::frame();
        let header = RequestHeader {
            api_key: api.key(),
            api_version: Self::VERSION,
            correlation_id: 0,
            client_id: Some("kafka"),
        };
        header.encode(&mut writer).unwrap();
        request.encode(&mut writer, Self::VERSION).unwrap();
        self.socket
            .write_all(&writer.finish_frame().unwrap().concat())
            .await
            .unwrap();
        let length = u32::from_be_bytes(self.read(4).await.try_into().unwrap());
        self.read(length as usize).await.split_off(4)
    }

    async fn read(&mut self, length: usize) -> Vec<u8> {
        let (mut bytes, mut filled) = (vec![0; length], 0);
        while filled < length {
            let count = self.socket.read(&mut bytes[filled..]).await.unwrap();
            assert_ne!(count, 0, "the broker closed the connection");
            filled += count;
        }
        bytes
    }
}
