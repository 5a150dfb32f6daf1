//! A message that has gained rows since its release.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(
    dead_code,
    unreachable_pub,
    reason = "the macro declares public structs"
)]

use super::{Field, KafkaMessage, fields, message, reader_of};
use crate::kafka::Writer;

message! {
    Request<'a>, 0..=2, flexible from 2, working in working;
    pub struct Request<'a> streams parts: Part {
        + timeout_ms: i32 [1..] = -1;
        name: &'a str [0..];
        parts: Vec<Part> [0..];
        + rack: Option<&'a str> [2..] tag 0;
    }
    pub struct Part {
        + reason: Option<String> [1..] null [1..];
        index: i32 [0..];
    }
}

fn released() -> Request<'static> {
    Request {
        name: "orders",
        parts: vec![Part { index: 7 }],
    }
}

#[test]
fn a_released_struct_drops_the_rows_that_the_working_one_keeps() {
    let reason = Some("moved".to_owned());
    let full = working::Request {
        timeout_ms: 500,
        name: "orders",
        parts: vec![working::Part { reason, index: 7 }],
        rack: Some("east"),
    };
    for version in Request::VERSIONS {
        let bytes = full.to_bytes(version).unwrap();
        assert_eq!(Request::decode(&bytes, version).unwrap(), released());
        let kept = working::Request::decode(&bytes, version).unwrap();
        assert_eq!(kept == full, version == 2);

        let reader = &mut reader_of::<Request<'_>>(&bytes, version);
        let streamed = Request::read_each(reader, version, |reader| {
            Part::read(reader, "parts", version).map(|part| assert_eq!(part.index, 7))
        });
        assert_eq!(streamed.unwrap().name, "orders");
    }
}

#[test]
fn a_released_struct_writes_the_defaults_of_added_rows() {
    let reason = None;
    let defaults = working::Request {
        timeout_ms: -1,
        name: "orders",
        parts: vec![working::Part { reason, index: 7 }],
        rack: None,
    };
    for version in Request::VERSIONS {
        let (request, expected) = (released(), defaults.to_bytes(version).unwrap());
        assert_eq!(request.to_bytes(version).unwrap(), expected);

        let mut writer = Writer::new();
        writer.set_flexible(version >= Request::FLEXIBLE_FROM);
        let write = |writer: &mut Writer, part: &Part| part.write(writer, "parts", version);
        let written = request.write_each(&mut writer, version, request.parts.iter(), write);
        written.unwrap();
        assert_eq!(writer.finish(), expected);
    }
}
