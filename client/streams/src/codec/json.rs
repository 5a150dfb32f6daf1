//! JSON, for values and keys.

use std::hash::Hash;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Decode, Encode, Key};
use crate::BoxError;

/// The codec that writes any serde type as JSON.
///
/// Finite floats come back exactly. JSON has no others, so NaN and the infinities become `null`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Json;

impl<T: Serialize> Encode<T> for Json {
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Ok(serde_json::to_writer(out, value)?)
    }
}

impl<T: DeserializeOwned> Decode<T> for Json {
    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// Makes a [`Key`] of any serde type, written as compact JSON.
///
/// Adding, renaming or reordering fields changes the bytes, and so the partition and the state.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct JsonKey<T>(pub T);

impl<T> Key for JsonKey<T>
where
    T: Serialize + DeserializeOwned + Clone + Eq + Hash + Send + Sync + 'static,
{
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Json.encode(self, out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, BoxError> {
        Json.decode(bytes)
    }
}
