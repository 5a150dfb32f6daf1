//! What is written comes back.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Access {
    Login { from: IpAddr, note: String },
    Proxied(Request),
    Probe { from: Ipv4Addr },
    Paid { cents: u128 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Request {
    #[serde(flatten)]
    origin: Origin,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Origin {
    peers: Vec<SocketAddr>,
}

fn accesses() -> Vec<Access> {
    let login = |from: &str| Access::Login {
        from: from.parse().unwrap(),
        note: "V4".repeat(200),
    };
    let peers = ["10.0.0.1:80", "[::1]:443"].map(|it| it.parse().unwrap());
    let origin = Origin {
        peers: peers.repeat(10),
    };
    vec![
        login("127.0.0.1"),
        login("2001:db8::1"),
        Access::Proxied(Request { origin }),
    ]
}

#[test]
fn types_with_two_forms_come_back_from_repartition_topics_and_stores() {
    let mut driver = driver(|builder| {
        builder
            .stream::<String, Access>("in", Json)
            .repartition("moved")
            .group_by_key()
            .aggregate("all", |_, it, all: &mut Vec<Access>| all.push(it.clone()));
    });
    let mut all = accesses();
    all.push(Access::Probe {
        from: Ipv4Addr::LOCALHOST,
    });
    for access in &all {
        driver.pipe("in", Json, "k".to_owned(), access, 1).unwrap();
        driver.restart().unwrap();
    }
    assert_eq!(driver.store("all").unwrap(), [("k".to_owned(), all)]);
}

#[test]
fn compact_addresses_of_sinks_and_earlier_versions_are_read() {
    let value = (accesses(), IpAddr::from(Ipv4Addr::LOCALHOST), 0.5, -1);
    let compact = rmp_serde::to_vec_named(&value).unwrap();
    let mut written = Vec::new();
    MessagePack.encode(&value, &mut written).unwrap();
    assert_eq!(written, compact);
    let read: (Vec<Access>, IpAddr, f64, i32) = MessagePack.decode(&compact).unwrap();
    assert_eq!(read, value);
    for length in 0..compact.len() {
        let read = Decode::<(Vec<Access>, IpAddr, f64, i32)>::decode;
        assert!(read(&MessagePack, &compact[..length]).is_err());
    }
}

#[test]
fn a_value_that_cannot_be_read_back_is_not_committed() {
    let mut driver = driver(|builder| {
        // Serde cannot read 128 bits within a tagged enum.
        let paid = stream(builder, "in").map_values(|_| Access::Paid { cents: 1 });
        paid.to_table("latest");
    });
    let error = driver.pipe("in", Text, "k".to_owned(), "", 1).unwrap_err();
    let message = error.to_string();
    assert!(
        message.contains("latest") && message.contains("read back"),
        "{message}"
    );
}

#[test]
fn json_keeps_every_digit_of_a_float() {
    for step in 1..2_000 {
        let number = f64::from(step).sqrt() * 3.0;
        let read: f64 = Json.decode(number.to_string().as_bytes()).unwrap();
        assert_eq!(read.to_bits(), number.to_bits(), "{number}");
    }
}

/// Text in the radix of the header `radix`: binary in the topic `in`, and else hexadecimal.
struct InRadix;

impl Decode<u32> for InRadix {
    fn decode(&self, _: &[u8]) -> Result<u32, BoxError> {
        Err("no headers".into())
    }

    fn decode_record(&self, bytes: &[u8], record: &DecodeContext<'_>) -> Result<u32, BoxError> {
        assert_eq!(record.header("topic"), Some(record.topic().as_bytes()));
        let radix = record.header("radix").ok_or("no radix")?[0];
        Ok(u32::from_str_radix(str::from_utf8(bytes)?, radix.into())?)
    }
}

impl Encode<u32> for InRadix {
    fn encode(&self, _: &u32, _: &mut Vec<u8>) -> Result<(), BoxError> {
        Err("no headers".into())
    }

    fn encode_record(
        &self,
        value: &u32,
        record: &mut EncodeContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), BoxError> {
        let (radix, text) = match record.topic() {
            "in" => (2, format!("{value:b}")),
            _ => (16, format!("{value:x}")),
        };
        record.set_header("topic", record.topic().as_bytes());
        record.set_header("radix", &[radix]);
        Text.encode(&text, out)
    }
}

#[test]
fn codecs_of_sources_and_sinks_see_the_topic_and_read_and_set_headers() {
    let mut driver = driver(|builder| {
        let numbers = builder.stream::<String, Option<u32>>("in", Nullable(InRadix));
        numbers.to("out", Nullable(InRadix));
    });
    let mut record = TestRecord::new("k".to_owned(), 42, 1);
    record.headers.push(RecordHeader {
        key: "trace".to_owned(),
        value: None,
    });
    driver.pipe_record("in", InRadix, record).unwrap();
    let out = driver.read::<String, u32>("out", InRadix).unwrap();
    assert_eq!(out[0].value, 42);
    let headers = out[0]
        .headers
        .iter()
        .map(|it| (&*it.key, it.value.as_deref()));
    let expected = [
        ("trace", None),
        ("topic", Some(&b"out"[..])),
        ("radix", Some(&[16])),
    ];
    assert_eq!(Vec::from_iter(headers), expected);
}
