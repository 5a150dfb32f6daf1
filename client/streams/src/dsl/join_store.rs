//! The state of a join, which holds values of two types.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Materialized, Store, StoreOptions};
use crate::Codec;

/// A [`Store`] with a codec for each of a join's two types, from [`Store::with_codecs`].
#[derive(Clone, Debug)]
#[must_use]
pub struct JoinStore<C, D>(Store<C>, Store<D>);

impl Store {
    /// Gives a join two codecs: those of the left and the right stream, or in a
    /// [foreign-key join](crate::KTable::join_on), those of the result and the right table.
    pub fn with_codecs<C, D>(self, first: C, second: D) -> JoinStore<C, D> {
        JoinStore(self.clone().with_codec(first), self.with_codec(second))
    }
}

/// The state of a join, for values of the types `V` and `W`: a [`JoinStore`], a [`Store`] whose
/// codec serves both, or just a name if both are serde types. Sealed.
pub trait Joined<V, W> {
    #[doc(hidden)]
    fn join_options(&self) -> (StoreOptions<V>, StoreOptions<W>);
}

impl<V, W, S: AsRef<str>> Joined<V, W> for S
where
    V: Serialize + DeserializeOwned,
    W: Serialize + DeserializeOwned,
{
    fn join_options(&self) -> (StoreOptions<V>, StoreOptions<W>) {
        Store::from(self).join_options()
    }
}

impl<V, W, C: Codec<V> + Codec<W>> Joined<V, W> for Store<C> {
    fn join_options(&self) -> (StoreOptions<V>, StoreOptions<W>) {
        (self.store_options(), self.store_options())
    }
}

impl<V, W, C: Codec<V>, D: Codec<W>> Joined<V, W> for JoinStore<C, D> {
    fn join_options(&self) -> (StoreOptions<V>, StoreOptions<W>) {
        (self.0.store_options(), self.1.store_options())
    }
}
