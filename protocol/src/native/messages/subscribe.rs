//! Subscribe: reading by push. The pushes carry a [`FetchResponse`](super::FetchResponse) each.

use crate::native::table::fields;
use crate::{FetchPartition, IsolationLevel};

fields! {
    /// Subscribes to record batches, which are pushed, under this request's correlation id, as they
    /// become readable.
    pub struct SubscribeRequest: SubscribeRequestArgs {
        /// Bytes of payload that may be pushed before more is granted.
        pub credit_bytes: u64,
        /// The maximum bytes of payload in one push; the first batch comes whole, whatever its
        /// size.
        pub max_push_bytes: u32,
        /// Which records may be read.
        pub isolation: IsolationLevel,
        /// Where to start reading.
        pub partitions: Vec<FetchPartition>,
    }

    /// The subscription is open. Errors of single partitions arrive as pushes.
    #[derive(Copy, Default)]
    pub struct SubscribeResponse: SubscribeResponseArgs {}

    /// Grants more bytes to a subscription. It has no reply.
    #[derive(Copy)]
    pub struct SubscribeCreditRequest: SubscribeCreditRequestArgs {
        /// The correlation id of the [`SubscribeRequest`].
        pub subscription: u32,
        /// Bytes of payload that may be pushed on top of what was granted before.
        pub bytes: u64,
    }

    /// Ends a subscription: after the response no push of it follows.
    #[derive(Copy)]
    pub struct UnsubscribeRequest: UnsubscribeRequestArgs {
        /// The correlation id of the [`SubscribeRequest`].
        pub subscription: u32,
    }

    /// The subscription has ended.
    #[derive(Copy, Default)]
    pub struct UnsubscribeResponse: UnsubscribeResponseArgs {}
}
