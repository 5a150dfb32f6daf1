//! Processors that cannot change the key (KIP-820).

use std::borrow::Cow;
use std::ops::Deref;

use crate::{BoxError, Key, Processor, ProcessorContext, RecordHeader, Schedule, Timestamp};

/// A [`Processor`] whose results keep the key of their record, for
/// [`KStream::process_values`](crate::KStream::process_values).
pub trait FixedKeyProcessor<K: Key, V>: 'static {
    /// The value of the records that it forwards.
    type Value: 'static;

    /// Like [`Processor::process`].
    fn process(
        &mut self,
        key: &K,
        value: V,
        context: &mut FixedKeyProcessorContext<'_, K, Self::Value>,
    ) -> Result<(), BoxError>;

    /// Like [`Processor::punctuate`]. It can use stores, but has no key under which to forward.
    fn punctuate(
        &mut self,
        _schedule: Schedule,
        _context: &ProcessorContext<'_, K, Self::Value>,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Takes the results of a [`FixedKeyProcessor`], and tells it what a [`ProcessorContext`] does.
pub struct FixedKeyProcessorContext<'a, K: Key, V> {
    pub(super) context: ProcessorContext<'a, K, V>,
    pub(super) key: &'a K,
}

impl<K: Key, V> FixedKeyProcessorContext<'_, K, V> {
    /// Passes a value to the next operators, with the key and time of the present record.
    pub fn forward(&mut self, value: V) {
        self.forward_at(value, self.timestamp());
    }

    /// Like [`forward`](Self::forward), with another time. It is checked like an input record's.
    pub fn forward_at(&mut self, value: V, timestamp: Timestamp) {
        self.context.send(Cow::Borrowed(self.key), value, timestamp);
    }

    /// Replaces the headers of what is forwarded during the rest of this call.
    pub fn set_headers(&mut self, headers: impl IntoIterator<Item = RecordHeader>) {
        self.context.set_headers(headers);
    }
}

// `DerefMut` would let a processor forward under any key.
impl<'a, K: Key, V> Deref for FixedKeyProcessorContext<'a, K, V> {
    type Target = ProcessorContext<'a, K, V>;

    fn deref(&self) -> &Self::Target {
        &self.context
    }
}

/// Runs a [`FixedKeyProcessor`] as a [`Processor`].
pub(crate) struct FixedKey<P>(pub(crate) P);

impl<K: Key, V, P: FixedKeyProcessor<K, V>> Processor<K, V> for FixedKey<P> {
    type Key = K;
    type Value = P::Value;

    fn process(
        &mut self,
        key: K,
        value: V,
        context: &mut ProcessorContext<'_, K, P::Value>,
    ) -> Result<(), BoxError> {
        context.with_fixed_key(&key, |context| self.0.process(&key, value, context))
    }

    fn punctuate(
        &mut self,
        schedule: Schedule,
        context: &mut ProcessorContext<'_, K, P::Value>,
    ) -> Result<(), BoxError> {
        self.0.punctuate(schedule, context)
    }
}
