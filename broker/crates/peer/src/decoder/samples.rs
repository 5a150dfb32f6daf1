//! Values of every kind that serde has, for the tests and for `tools/fuzz`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Value {
    Unit,
    UnitStruct(Empty),
    Unsigned(u8, u16, u32, u64),
    Signed(i8, i16, i32, i64),
    Wide(u128, i128),
    Float(f32, f64),
    Text(String, char),
    Binary(Bytes),
    List(Vec<Result<(), bool>>),
    Map(BTreeMap<u32, Option<Id>>),
    Struct { after: Duration, known: Known },
    Address(SocketAddr),
    Untagged(Vec<Untagged>),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Empty;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Id(u32);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Known {
    #[serde(default)]
    pub(super) id: u8,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Untagged {
    Number(i8),
    Map(BTreeMap<String, Vec<u8>>),
}

pub(super) fn with_length(length: usize) -> [Value; 4] {
    [
        Value::Text("x".repeat(length), 'é'),
        Value::Binary(vec![0xff; length].into()),
        Value::List(vec![Ok(()); length]),
        Value::Map((0..length as u32).map(|it| (it, None)).collect()),
    ]
}

pub(super) fn small_values() -> impl Iterator<Item = Value> {
    let values = [
        Value::Unit,
        Value::UnitStruct(Empty),
        Value::Unsigned(u8::MAX, u16::MAX, u32::MAX, u64::MAX),
        Value::Signed(i8::MIN, i16::MIN, i32::MIN, i64::MIN),
        Value::Signed(-1, -32, i32::MAX, i64::MAX),
        Value::Wide(u128::MAX, i128::MIN),
        Value::Float(0.1, -0.1),
        Value::List(vec![Err(true), Err(false)]),
        Value::Map([(1, Some(Id(2)))].into()),
        Value::Struct {
            after: Duration::new(1, 2),
            known: Known { id: 3 },
        },
        Value::Address(([127, 0, 0, 1], 9092).into()),
        Value::Untagged(vec![
            Untagged::Number(-1),
            Untagged::Map([("a".into(), vec![1])].into()),
        ]),
    ];
    values.into_iter().chain(with_length(2))
}
