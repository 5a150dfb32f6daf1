//! The default format of stores and internal topics.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Decode, Encode};
use crate::BoxError;

/// Deeper nesting could overflow a worker's stack.
const MAX_DEPTH: usize = 256;

/// The codec that writes any serde type as MessagePack; the default of stores and internal topics.
///
/// Fields are written with their names, so one with `#[serde(default)]` can be added later.
/// Decoding refuses 256 or more levels of nesting.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessagePack;

impl<T: Serialize> Encode<T> for MessagePack {
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Ok(rmp_serde::encode::write_named(out, value)?)
    }
}

impl<T: DeserializeOwned> Decode<T> for MessagePack {
    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError> {
        let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
        deserializer.set_max_depth(MAX_DEPTH);
        Ok(T::deserialize(&mut deserializer)?)
    }
}
