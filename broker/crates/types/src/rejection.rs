//! The error of a request about a partition.

use std::borrow::Cow;

use corelog_protocol::ErrorCode;

/// Why a request got no data: a code for programs, a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Cow<'static, str>,
    /// The records of a batch that are to blame, where it is not all of them.
    pub records: Option<Box<[RecordRejection]>>,
}

/// Why one record of a batch, and so the whole batch, was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRejection {
    /// Which record, counted from 0.
    pub index: i32,
    /// What is wrong with it.
    pub reason: String,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
            records: None,
        }
    }

    /// Blames at least one record.
    #[doc(hidden)]
    pub fn of_records(code: ErrorCode, records: Vec<RecordRejection>) -> Self {
        let message = match records.first() {
            Some(first) => format!("record {}: {}", first.index, first.reason),
            None => String::new(),
        };
        Self {
            records: Some(records.into()),
            ..Self::new(code, message)
        }
    }
}
