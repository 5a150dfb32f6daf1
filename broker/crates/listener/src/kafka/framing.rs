//! Kafka's length-prefixed framing.

use bytes::Bytes;

use crate::close::CloseReason;
use crate::frame_buffer::Framing;
use crate::wrong_port::is_native;

pub(super) const LENGTH_BYTES: usize = 4;
/// The smallest request header: API key, version, correlation id and a null client id.
const MIN_REQUEST_BYTES: usize = 10;

#[derive(Debug)]
pub(super) struct KafkaFraming {
    min_bytes: usize,
    max_bytes: usize,
}

impl KafkaFraming {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            min_bytes: MIN_REQUEST_BYTES,
            max_bytes,
        }
    }

    /// A raw SASL token may be shorter than any request.
    pub(super) fn expect_raw_tokens(&mut self, is_raw: bool) {
        self.min_bytes = if is_raw { 0 } else { MIN_REQUEST_BYTES };
    }
}

impl Framing for KafkaFraming {
    /// A request: its header and its body.
    type Frame = Bytes;

    fn frame_length(&mut self, bytes: &[u8]) -> Result<Option<usize>, CloseReason> {
        let Some((head, _)) = bytes.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        if is_native(bytes) {
            return Err(CloseReason::NativeClient);
        }
        if let Some(protocol) = other_protocol(head) {
            return Err(CloseReason::OtherProtocol(protocol));
        }
        let claimed = i32::from_be_bytes(*head);
        let length = usize::try_from(claimed).unwrap_or(usize::MAX);
        if length < self.min_bytes || length > self.max_bytes {
            return Err(CloseReason::RequestLength {
                claimed,
                max: self.max_bytes,
            });
        }
        Ok(Some(LENGTH_BYTES + length))
    }

    fn cut(&mut self, mut frame: Bytes) -> Bytes {
        frame.split_off(LENGTH_BYTES)
    }
}

/// Detects TLS and HTTP sent to this port by mistake. Read as a length, each prefix exceeds the
/// limit.
fn other_protocol(head: &[u8; LENGTH_BYTES]) -> Option<&'static str> {
    match head {
        // A handshake record of TLS 1.0 to 1.3: RFC 8446, section 5.1.
        [0x16, 0x03, ..] => Some("TLS: this port is plain, set security.protocol=PLAINTEXT"),
        b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"DELE" | b"PRI " => {
            Some("HTTP: metrics are served on the port of http.listen")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn length(bytes: &[u8]) -> Result<Option<usize>, CloseReason> {
        KafkaFraming::new(1000).frame_length(bytes)
    }

    #[test]
    fn a_frame_is_as_long_as_it_says_within_the_limit() {
        assert!(matches!(length(&[0, 0, 0]), Ok(None)));
        assert!(matches!(length(&[0, 0, 0, 10]), Ok(Some(14))));
        assert!(matches!(length(&[0, 0, 3, 232]), Ok(Some(1004))));
        for rejected in [[0, 0, 3, 233], [0, 0, 0, 9], [0xff; 4], [0x7f; 4]] {
            assert!(matches!(
                length(&rejected),
                Err(CloseReason::RequestLength { max: 1000, .. })
            ));
        }
    }

    #[test]
    fn other_protocols_are_detected() {
        for (head, name) in [
            (&[0x16, 3, 1, 2, 0][..], "TLS"),
            (b"GET /metrics", "HTTP"),
            (b"POST / HTTP/1.1", "HTTP"),
        ] {
            match length(head) {
                Err(CloseReason::OtherProtocol(what)) => assert!(what.starts_with(name), "{what}"),
                other => panic!("{other:?}"),
            }
        }
        // Native frames of 120 and 256 bytes. The second prefix is also a valid Kafka length.
        for native in [[120, 0, 0, 0, 0x6e, 0xc0], [0, 1, 0, 0, 0x6e, 0xc0]] {
            assert!(matches!(length(&native), Err(CloseReason::NativeClient)));
        }
    }
}
