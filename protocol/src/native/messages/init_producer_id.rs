//! InitProducerId: allocates a producer id, which lets the broker deduplicate retries (KIP-98).

use flatbuffers::FlatBufferBuilder;

use crate::native::DecodeError;
use crate::native::message::non_negative;
use crate::native::table::{FieldPath, fields};
use crate::{ErrorCode, ProducerEpoch, ProducerId};

fields! {
    /// Asks for a producer id.
    #[derive(Copy, Default)]
    pub struct InitProducerIdRequest: InitProducerIdRequestArgs {
        /// The current id and epoch, to bump the epoch. `None` allocates a new id.
        pub current: Option<(ProducerId, ProducerEpoch)> as Current(producer_id, producer_epoch),
    }

    /// The producer's id and epoch.
    pub struct InitProducerIdResponse: InitProducerIdResponseArgs {
        /// The error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The id.
        pub producer_id: ProducerId,
        /// The epoch; lower ones of this id are fenced.
        pub producer_epoch: ProducerEpoch,
    }
}

/// A producer's id and epoch, which are present or absent together.
pub(super) struct Current;

impl Current {
    pub(super) fn write(
        current: &Option<(ProducerId, ProducerEpoch)>,
        _: &mut FlatBufferBuilder<'_>,
    ) -> (Option<i64>, Option<i16>) {
        match current {
            Some((id, epoch)) => (Some(id.get()), Some(epoch.get())),
            None => (None, None),
        }
    }

    pub(super) fn read(
        (id, epoch): (Option<i64>, Option<i16>),
        place: &'static FieldPath,
    ) -> Result<Option<(ProducerId, ProducerEpoch)>, DecodeError> {
        match (id, epoch) {
            (None, None) => Ok(None),
            (Some(id), Some(epoch)) => Ok(Some((
                non_negative("producer_id", id)?,
                non_negative("producer_epoch", epoch)?,
            ))),
            (Some(_), None) | (None, Some(_)) => Err(place.inconsistent(
                "producer_id and producer_epoch must both be present or both be absent",
            )),
        }
    }
}
