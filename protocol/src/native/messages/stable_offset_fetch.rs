//! StableOffsetFetch: fetches committed offsets that no open transaction is about to change
//! (KIP-447).

use super::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use crate::native::table::same_tables;

same_tables! {
    /// Asks for a group's committed offsets, as Kafka's OffsetFetch does with `require_stable`.
    pub struct StableOffsetFetchRequest(OffsetFetchRequest);

    /// The offsets. A partition with an offset in an open transaction has `UNSTABLE_OFFSET_COMMIT`.
    pub struct StableOffsetFetchResponse(OffsetFetchResponse);
}
