//! Parts that several messages share.

use bytes::Bytes;
use flatbuffers::{FlatBufferBuilder, WIPOffset};

use crate::native::table::{Table, choices, fields};
use crate::native::{DecodeError, tables};
use crate::{RouteHint, TopicId};

/// Names a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicSelector {
    /// By its name.
    Name(String),
    /// By its id, which a topic of the same name created later does not have.
    Id(TopicId),
}

impl Table for TopicSelector {
    type Stored<'a> = tables::TopicSelector<'a>;

    fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
        let (name, id) = match self {
            Self::Name(name) => (Some(builder.create_string(name)), None),
            Self::Id(id) => (None, Some(tables::TopicId(*id.as_bytes()))),
        };
        let id = id.as_ref();
        tables::TopicSelector::create(builder, &tables::TopicSelectorArgs { name, id })
    }

    fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
        match (table.name(), table.id()) {
            (Some(name), None) => Ok(Self::Name(name.to_owned())),
            (None, Some(id)) => Ok(Self::Id(TopicId::from_bytes(id.0))),
            (Some(_), Some(_)) | (None, None) => Err(DecodeError::Inconsistent {
                table: "TopicSelector",
                rule: "exactly one of name and id must be present",
            }),
        }
    }
}

fields! {
    impl RouteHint: RouteHintArgs { broker, shard, }
}

fields! {
    /// One configuration key of a topic and its value in force.
    pub struct ConfigEntry: ConfigEntryArgs {
        /// The config key.
        pub name: String,
        /// The effective value.
        pub value: String,
        /// Where it comes from.
        pub source: ConfigSource,
        /// True when it cannot be changed.
        pub read_only: bool,
    }
}

choices! {
    /// Where a configuration value comes from.
    pub enum ConfigSource {
        /// The built-in default.
        Default = default_value,
        /// The broker's configuration.
        Broker = broker,
        /// The topic's own configuration.
        Topic = topic,
    }
}

/// Gives each partition its part of a payload, shared and not copied. `named` is the sum of their
/// lengths.
#[inline]
pub(super) fn split_payload<T>(
    mut payload: Bytes,
    named: u64,
    partitions: impl ExactSizeIterator<Item = T>,
    length: impl Fn(&T) -> u32,
) -> Result<impl ExactSizeIterator<Item = (T, Bytes)>, DecodeError> {
    if named != payload.len() as u64 {
        return Err(DecodeError::PayloadLength {
            named,
            found: payload.len(),
        });
    }
    Ok(partitions.map(move |partition| {
        let bytes = payload.split_to(length(&partition) as usize);
        (partition, bytes)
    }))
}
