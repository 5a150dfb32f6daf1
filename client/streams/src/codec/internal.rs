//! A program's codec in a store or a repartition topic, which only this library reads.

use std::sync::Arc;

use super::{Decode, Encode};
use crate::BoxError;

pub(crate) struct Internal<C>(pub(crate) Arc<C>);

impl<T, C: Encode<T>> Encode<T> for Internal<C> {
    #[inline]
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), BoxError> {
        self.0.encode_internal(value, out)
    }

    fn is_null(&self, value: &T) -> bool {
        self.0.is_null(value)
    }
}

impl<T, C: Decode<T>> Decode<T> for Internal<C> {
    #[inline]
    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError> {
        self.0.decode(bytes)
    }

    fn null(&self) -> Option<T> {
        self.0.null()
    }
}
