//! StableOffsetFetch: where a group goes on, unless an open transaction may change that (KIP-447).

use super::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use crate::native::table::same_tables;

same_tables! {
    /// Asks for a group's committed offsets, as Kafka's OffsetFetch does with `require_stable`.
    pub struct StableOffsetFetchRequest(OffsetFetchRequest);

    /// The offsets. A partition with an offset in an open transaction has `UNSTABLE_OFFSET_COMMIT`.
    pub struct StableOffsetFetchResponse(OffsetFetchResponse);
}
