//! Serde support for ids, offsets, epochs and error codes, using their wire values and the same
//! validation.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::security::{
    AclMode, Operation, PatternFilter, PatternType, Permission, QuotaKey, ResourceType,
};
use crate::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    ShardId, Timestamp, TopicId, TransactionOutcome, TransactionState,
};

macro_rules! as_number {
    ($($name:ident($int:ty): $get:ident, $read:expr;)*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.$get().serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let number = <$int>::deserialize(deserializer)?;
                let read: fn($int) -> Option<Self> = $read;
                read(number).ok_or_else(|| {
                    D::Error::custom(format_args!("{number} is no {}", stringify!($name)))
                })
            }
        }
    )*};
}

as_number! {
    BrokerId(i32): get, Self::from_sentinel;
    PartitionIndex(i32): get, Self::from_sentinel;
    ProducerId(i64): get, Self::from_sentinel;
    ProducerEpoch(i16): get, Self::from_sentinel;
    Sequence(i32): get, Self::from_sentinel;
    Offset(i64): get, Self::from_sentinel;
    LeaderEpoch(i32): get, Self::from_sentinel;
    ShardId(u16): get, |number| Some(Self::new(number));
    Timestamp(i64): get, |number| Some(Self::new(number));
    // A later version may know more codes.
    ErrorCode(i16): code, |code| Some(Self::from_code(code).unwrap_or(Self::UnknownServerError));
    TransactionOutcome(i16): id, Self::from_id;
    TransactionState(i8): id, Self::from_id;
    AclMode(i8): id, Self::from_id;
    Operation(i8): id, Self::from_id;
    PatternFilter(i8): id, Self::from_id;
    PatternType(i8): id, Self::from_id;
    Permission(i8): id, Self::from_id;
    QuotaKey(i8): id, Self::from_id;
    ResourceType(i8): id, Self::from_id;
}

/// The two halves of the UUID, the more significant first, as Kafka's `Uuid` has them.
impl Serialize for TopicId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.uuid().as_u64_pair().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TopicId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (high, low) = Deserialize::deserialize(deserializer)?;
        Ok(Self::from_uuid(uuid::Uuid::from_u64_pair(high, low)))
    }
}
