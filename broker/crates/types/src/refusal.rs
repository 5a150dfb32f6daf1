//! The error of a request about a partition.

use std::borrow::Cow;

use corelog_protocol::ErrorCode;

/// Why a request got no data: a code for programs, a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: Cow<'static, str>,
    /// The records of a batch that are to blame, where it is not all of them.
    pub records: Option<Box<[RecordRefusal]>>,
}

/// Why one record of a batch, and so the whole batch, was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRefusal {
    /// Which record, counted from 0.
    pub index: i32,
    /// What is wrong with it.
    pub reason: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
            records: None,
        }
    }

    /// Blames at least one record.
    #[doc(hidden)]
    pub fn of_records(code: ErrorCode, records: Vec<RecordRefusal>) -> Self {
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
