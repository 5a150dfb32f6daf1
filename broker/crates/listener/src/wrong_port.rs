//! Detects Kafka clients on the native port and vice versa. The client gets an error in its own
//! protocol where possible, and the log names the right port.

use bytes::Bytes;
use corelog_config::host::is_wildcard;
use corelog_config::{BrokerConfig, ListenAddress};
use corelog_metadata::MetadataImage;
use corelog_protocol::kafka::messages::ApiVersionsResponse;
use corelog_protocol::kafka::{KafkaApi, KafkaMessage, Writer, encode_response_header};
use corelog_protocol::native::FRAME_MAGIC;
use corelog_protocol::{BrokerId, ErrorCode};

use super::close::CloseReason;

/// Whether the stream starts with a native frame. Its magic number follows the length, where a
/// Kafka request has its API key, and no key is that high.
pub(super) fn is_native(bytes: &[u8]) -> bool {
    bytes.get(4..6) == Some(&FRAME_MAGIC.to_le_bytes()[..])
}

/// The first fields of a Kafka request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaRequestPrefix {
    api: KafkaApi,
    version: i16,
    correlation_id: i32,
}

impl KafkaRequestPrefix {
    /// Length, API, version and correlation id.
    const BYTES: usize = 12;

    /// Parses the prefix, if `bytes` look like a Kafka request.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let (head, _) = bytes.split_first_chunk::<{ Self::BYTES }>()?;
        let [l0, l1, l2, l3, a0, a1, v0, v1, c0, c1, c2, c3] = *head;
        let length = i32::from_be_bytes([l0, l1, l2, l3]);
        let version = i16::from_be_bytes([v0, v1]);
        // A client's first request is never large.
        if !(10..1 << 20).contains(&length) || !(0..32).contains(&version) {
            return None;
        }
        Some(Self {
            api: KafkaApi::from_key(i16::from_be_bytes([a0, a1]))?,
            version,
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
        })
    }

    /// A LISTENER_NOT_FOUND response, if the request is ApiVersions, which most clients send first.
    pub(super) fn rejection(self) -> Option<Bytes> {
        if self.api != KafkaApi::ApiVersions {
            return None;
        }
        let is_supported = self.api.versions().contains(&self.version);
        let version = if is_supported { self.version } else { 0 };
        let response = ApiVersionsResponse {
            error_code: ErrorCode::ListenerNotFound.code(),
            ..Default::default()
        };
        let mut writer = Writer::frame();
        encode_response_header(&mut writer, self.api, version, self.correlation_id);
        response.encode(&mut writer, version).ok()?;
        Some(writer.finish_frame().ok()?.concat().into())
    }
}

/// Says where the client should have connected, if `close` is due to a wrong port.
pub(super) fn right_port(
    close: &CloseReason,
    config: &BrokerConfig,
    image: &MetadataImage,
    broker: BrokerId,
) -> Option<String> {
    match close {
        CloseReason::NativeClient => {
            let broker = image.brokers.get(&broker)?;
            let host_and_port = host_and_port(&broker.host, broker.port);
            Some(format!(
                "native clients connect to {host_and_port} (listen)"
            ))
        }
        CloseReason::KafkaClient(_)
            if !config.listeners.is_empty() || !config.advertised_listeners.is_empty() =>
        {
            let kafka = image.brokers.get(&broker)?.kafka.as_ref()?;
            let host_and_port = host_and_port(&kafka.host, *kafka.ports.first()?);
            Some(format!(
                "Kafka's clients connect to {host_and_port}, or another of `listeners`"
            ))
        }
        CloseReason::KafkaClient(_) => Some(match &config.kafka_listen {
            None => "this broker serves none of them: kafka.listen is empty".to_owned(),
            Some(listen) => {
                let port = [config.kafka_advertised_port, listen.port()];
                match port.into_iter().find(|port| *port != 0) {
                    Some(port) => {
                        let host_and_port = host_and_port(config.kafka_advertised_host(), port);
                        format!("Kafka's clients connect to {host_and_port} (kafka.listen)")
                    }
                    None => "Kafka's clients connect to the port of kafka.listen, which stands in \
                             ports.json in the data directory"
                        .to_owned(),
                }
            }
        }),
        _ => None,
    }
}

/// Formats an address; only the port if `host` is a wildcard.
fn host_and_port(host: &str, port: u16) -> String {
    match is_wildcard(host) {
        true => format!("port {port}"),
        false => ListenAddress::new(host.trim_matches(['[', ']']), port).to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_metadata::BrokerDefaults;

    use super::*;

    /// What librdkafka begins with: ApiVersions in version 3.
    const OPENING: [u8; 12] = [0, 0, 0, 36, 0, 18, 0, 3, 0, 0, 0, 7];

    #[test]
    fn the_first_bytes_identify_the_protocol() {
        let opening = KafkaRequestPrefix::read(&OPENING).unwrap();
        assert_eq!(opening.api, KafkaApi::ApiVersions);
        assert!(!is_native(&OPENING));
        let native = [80, 0, 0, 0, 0x6e, 0xc0, 1, 1, 1, 0, 0, 0];
        assert!(is_native(&native));
        assert_eq!(KafkaRequestPrefix::read(&native), None);
        for neither in [&[0; 12][..], &[0xa5; 12], b"GET / HTTP/1.1", &OPENING[..11]] {
            assert_eq!(KafkaRequestPrefix::read(neither), None, "{neither:?}");
            assert!(!is_native(neither), "{neither:?}");
        }
    }

    #[test]
    fn a_kafka_client_gets_a_response_in_its_version() {
        for version in [0, 3, 31] {
            let mut bytes = OPENING;
            bytes[7] = version;
            let rejection = KafkaRequestPrefix::read(&bytes)
                .unwrap()
                .rejection()
                .unwrap();
            assert_eq!(
                rejection[..8],
                [&[0, 0, 0], &rejection[3..4], &[0, 0, 0, 7]].concat()
            );
            assert_eq!(usize::from(rejection[3]), rejection.len() - 4);
            let spoken = if version == 31 { 0 } else { version };
            let response = ApiVersionsResponse::decode(&rejection[8..], i16::from(spoken)).unwrap();
            assert_eq!(response.error_code, ErrorCode::ListenerNotFound.code());
        }
        let metadata = [0, 0, 0, 36, 0, 3, 0, 3, 0, 0, 0, 7];
        assert_eq!(
            KafkaRequestPrefix::read(&metadata).unwrap().rejection(),
            None
        );
    }

    #[test]
    fn the_right_port_is_named() {
        let kafka = CloseReason::KafkaClient(KafkaRequestPrefix::read(&OPENING).unwrap());
        let image = MetadataImage::empty(BrokerDefaults::default());
        let mut config = BrokerConfig::default();
        let named =
            |config: &BrokerConfig| right_port(&kafka, config, &image, BrokerId::new(1)).unwrap();
        assert!(named(&config).contains("127.0.0.1:9092"));
        config.kafka_advertised_host = Some("[::1]".to_owned());
        assert!(named(&config).contains("connect to [::1]:9092 (kafka.listen)"));
        config.kafka_advertised_host = None;
        for every in ["0.0.0.0", "::"] {
            config.kafka_listen = Some(ListenAddress::new(every, 9092));
            assert!(named(&config).contains("connect to port 9092 (kafka.listen)"));
        }
        config.kafka_listen = Some(ListenAddress::new("127.0.0.1", 0));
        assert!(named(&config).contains("ports.json"));
        config.kafka_listen = None;
        assert!(named(&config).contains("kafka.listen is empty"));
    }
}
