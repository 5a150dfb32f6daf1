//! How a program names and configures a repartition topic.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::Internal;
use crate::{Codec, MessagePack, StreamPartitioner};

/// The name and options of the topic `<application.id>-<name>-repartition`. Where the defaults do,
/// pass just the name.
#[derive(Clone, Debug)]
#[must_use]
pub struct Repartition<C = MessagePack> {
    name: String,
    partitions: Option<u32>,
    partitioner: Option<StreamPartitioner>,
    codec: C,
}

impl Repartition {
    /// A topic with [`MessagePack`] values. It gets as many partitions as the topics that it is
    /// joined or merged with, or else as those upstream.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: None,
            partitioner: None,
            codec: MessagePack,
        }
    }
}

impl<C> Repartition<C> {
    /// Sets the number of partitions, and so of the tasks downstream.
    pub fn partitions(self, partitions: u32) -> Self {
        Self {
            partitions: Some(partitions),
            ..self
        }
    }

    /// Sets where keys go. By default they follow the [partitioner](crate#partitioners) of the
    /// topics that they are joined with, or else murmur2.
    pub fn partitioner(self, partitioner: StreamPartitioner) -> Self {
        Self {
            partitioner: Some(partitioner),
            ..self
        }
    }

    /// Writes values with another codec.
    pub fn with_codec<D>(self, codec: D) -> Repartition<D> {
        Repartition {
            name: self.name,
            partitions: self.partitions,
            partitioner: self.partitioner,
            codec,
        }
    }
}

/// A repartition topic for values of type `V`: a [`Repartition`], or just a name if `V` is a serde
/// type. Sealed.
pub trait Repartitioned<V> {
    #[doc(hidden)]
    fn topic_options(self) -> TopicOptions<V>;
}

impl<V: Serialize + DeserializeOwned, S: AsRef<str>> Repartitioned<V> for S {
    fn topic_options(self) -> TopicOptions<V> {
        Repartition::named(self.as_ref()).topic_options()
    }
}

impl<V, C: Codec<V>> Repartitioned<V> for Repartition<C> {
    fn topic_options(self) -> TopicOptions<V> {
        TopicOptions {
            name: self.name,
            partitions: self.partitions,
            partitioner: self.partitioner,
            codec: Arc::new(Internal(Arc::new(self.codec))),
        }
    }
}

/// Other crates cannot name this, which seals [`Repartitioned`].
pub struct TopicOptions<V> {
    pub(super) name: String,
    pub(super) partitions: Option<u32>,
    pub(super) partitioner: Option<StreamPartitioner>,
    pub(super) codec: Arc<dyn Codec<V>>,
}
