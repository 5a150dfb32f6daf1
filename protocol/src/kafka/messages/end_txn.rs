//! EndTxn. From version 5 on the end of a transaction raises its producer's epoch (KIP-890).

use crate::kafka::message::{fields, message};

message! {
    EndTxnRequest<'a>, 0..=5, flexible from 3;
    pub struct EndTxnRequest<'a> {
        transactional_id: &'a str [0..];
        producer_id: i64 [0..];
        producer_epoch: i16 [0..];
        committed: bool [0..];
    }
}

message! {
    EndTxnResponse, 0..=5, flexible from 3;
    pub struct EndTxnResponse {
        throttle_time_ms: i32 [0..];
        error_code: i16 [0..];
        producer_id: i64 [5..] = -1;
        producer_epoch: i16 [5..] = -1;
    }
}
