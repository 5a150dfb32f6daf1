//! Asks a broker for its free disk space, over a plaintext connection.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use corelog_protocol::kafka::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use corelog_protocol::kafka::{KafkaMessage, RequestHeader, Writer};

const DESCRIBE_LOG_DIRS: i16 = 35;
/// The first with `usable_bytes` (KIP-827).
const VERSION: i16 = 4;
const TIMEOUT: Duration = Duration::from_secs(2);
const LARGEST_RESPONSE: u32 = 1 << 20;

/// Of its fullest log directory. `None` if the broker does not tell.
pub(super) fn usable_bytes(host: &str, port: u16) -> Option<u64> {
    let mut writer = Writer::frame();
    let header = RequestHeader {
        api_key: DESCRIBE_LOG_DIRS,
        api_version: VERSION,
        correlation_id: 0,
        client_id: Some("corelog-bench"),
    };
    header.encode(&mut writer).ok()?;
    let request = DescribeLogDirsRequest {
        topics: Some(Vec::new()),
    };
    request.encode(&mut writer, VERSION).ok()?;

    let mut addresses = (host, port).to_socket_addrs().ok()?;
    let mut stream = addresses.find_map(|it| TcpStream::connect_timeout(&it, TIMEOUT).ok())?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream
        .write_all(&writer.finish_frame().ok()?.concat())
        .ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let length = u32::from_be_bytes(length).min(LARGEST_RESPONSE);
    let mut frame = Vec::new();
    stream.take(length.into()).read_to_end(&mut frame).ok()?;

    // After the correlation id and the header's empty tagged fields.
    let response = DescribeLogDirsResponse::decode(frame.get(5..)?, VERSION).ok()?;
    let dirs = response.results.iter();
    dirs.filter_map(|it| u64::try_from(it.usable_bytes).ok())
        .min()
}
