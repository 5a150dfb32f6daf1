//! A proxy before a source's Kafka port, which answers as a troubled or an older cluster would.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use corelog_client::ErrorCode;
use corelog_protocol::kafka::messages::{
    ApiVersionsResponse, DescribeAclsResponse, FetchRequest, FetchResponse, ListGroupsResponse,
    MetadataResponse,
};
use corelog_protocol::kafka::{
    KafkaApi, KafkaMessage, Records, RequestHeader, Writer, encode_response_header,
};

/// The highest versions that Redpanda offered in 2025.
const OLD_VERSIONS: [(KafkaApi, i16); 6] = [
    (KafkaApi::Metadata, 7),
    (KafkaApi::Fetch, 11),
    (KafkaApi::ListOffsets, 4),
    (KafkaApi::ListGroups, 4),
    (KafkaApi::ConsumerGroupDescribe, -1),
    (KafkaApi::ListConfigResources, -1),
];

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    /// For new connections.
    pub(super) is_old: bool,
    /// Fetch responses name no partition, as Kafka's beyond a quota.
    pub(super) throttles: bool,
    /// A partition that is asked for this many bytes gets no records, as from a slow store.
    pub(super) stalls_from_bytes: Option<i32>,
    pub(super) hides_topics: bool,
    pub(super) hides_groups: bool,
}

pub(super) struct UnreliableSource {
    /// The option that names it as the source.
    pub(super) as_source: String,
    faults: Arc<Mutex<Faults>>,
    fetches: Arc<AtomicUsize>,
}

struct Connection {
    port: u16,
    faults: Arc<Mutex<Faults>>,
    fetches: Arc<AtomicUsize>,
    /// The limit of the session's last named partition.
    partition_max_bytes: i32,
}

impl UnreliableSource {
    pub(super) fn before(broker: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, faults) = (listener.local_addr().unwrap(), Arc::default());
        let fetches = Arc::default();
        let shared = (Arc::clone(&faults), Arc::clone(&fetches));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let connection = Connection {
                    port: address.port(),
                    faults: Arc::clone(&shared.0),
                    fetches: Arc::clone(&shared.1),
                    partition_max_bytes: 0,
                };
                thread::spawn(move || connection.relay(client, TcpStream::connect(broker)?));
            }
        });
        Self {
            as_source: format!("--source={address}"),
            faults,
            fetches,
        }
    }

    pub(super) fn fetches(&self) -> usize {
        self.fetches.load(Ordering::Relaxed)
    }

    pub(super) fn change(&self, edit: impl FnOnce(&mut Faults)) -> Faults {
        let mut faults = self.faults.lock().unwrap();
        edit(&mut faults);
        *faults
    }
}

impl Connection {
    fn relay(mut self, mut client: TcpStream, mut broker: TcpStream) -> io::Result<()> {
        loop {
            let request = read_frame(&mut client)?;
            broker.write_all(&request)?;
            let response = read_frame(&mut broker)?;
            client.write_all(&self.rewrite(&request, &response).unwrap_or(response))?;
        }
    }

    fn rewrite(&mut self, request: &[u8], response: &[u8]) -> Option<Vec<u8>> {
        let (header, request) = RequestHeader::decode(&request[4..]).unwrap();
        let (api, version) = (KafkaApi::from_key(header.api_key)?, header.api_version);
        let has_tags = api != KafkaApi::ApiVersions && api.is_flexible(version);
        let (body, faults) = (
            &response[8 + usize::from(has_tags)..],
            *self.faults.lock().unwrap(),
        );
        let mut writer = Writer::frame();
        encode_response_header(&mut writer, api, version, header.correlation_id);
        let forbidden = ErrorCode::TopicAuthorizationFailed.code();
        let written = match api {
            KafkaApi::ApiVersions if faults.is_old => {
                let mut it = ApiVersionsResponse::decode(body, version).unwrap();
                for (api, highest) in OLD_VERSIONS {
                    let versions = it.api_keys.iter_mut().filter(|it| it.api_key == api.key());
                    versions.for_each(|it| it.max_version = highest);
                }
                it.encode(&mut writer, version)
            }
            KafkaApi::Metadata => {
                let mut it = MetadataResponse::decode(body, version).unwrap();
                it.brokers
                    .iter_mut()
                    .for_each(|it| it.port = self.port.into());
                for topic in it
                    .topics
                    .iter_mut()
                    .filter(|it| faults.hides_topics && !it.is_internal)
                {
                    (topic.error_code, topic.partitions) = (forbidden, Vec::new());
                }
                it.encode(&mut writer, version)
            }
            KafkaApi::Fetch => {
                self.fetches.fetch_add(1, Ordering::Relaxed);
                let request = FetchRequest::decode(request, version).unwrap();
                for partition in request.topics.iter().flat_map(|it| &it.partitions) {
                    self.partition_max_bytes = partition.partition_max_bytes;
                }
                let mut it = FetchResponse::decode(body, version).unwrap();
                let stalls = faults
                    .stalls_from_bytes
                    .is_some_and(|it| self.partition_max_bytes >= it);
                let mut has_error = false;
                for partition in it.responses.iter_mut().flat_map(|it| &mut it.partitions) {
                    if faults.hides_topics {
                        partition.error_code = forbidden;
                    }
                    if stalls || faults.hides_topics || faults.throttles {
                        partition.records = Records::Here(&[]);
                    }
                    has_error |= partition.error_code != 0;
                }
                if stalls || faults.throttles {
                    it.throttle_time_ms = 50;
                }
                if faults.throttles && !has_error {
                    it.responses.clear();
                }
                it.encode(&mut writer, version)
            }
            KafkaApi::ListGroups if faults.hides_groups => {
                ListGroupsResponse::default().encode(&mut writer, version)
            }
            KafkaApi::DescribeAcls if faults.hides_groups => {
                let error_code = ErrorCode::ClusterAuthorizationFailed.code();
                DescribeAclsResponse {
                    error_code,
                    ..Default::default()
                }
                .encode(&mut writer, version)
            }
            _ => return None,
        };
        written.unwrap();
        Some(
            writer
                .finish_frame()
                .unwrap()
                .into_iter()
                .flatten()
                .collect(),
        )
    }
}

/// With its length.
fn read_frame(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    socket.read_exact(&mut frame[4..]).map(|()| frame)
}
