//! The response to a request for records: a stream of JSON lines. Offsets are strings.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use corelog_client::{ConsumeError, ErrorCode, PartitionIndex};
use serde::Serialize;
use tokio::sync::mpsc;

use super::cursor::Direction;
use super::row::RecordRow;
use super::selection::Narrowing;

/// Reading pauses while so many lines wait for the client.
const QUEUED_LINES: usize = 128;

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Line {
    Start {
        partitions: Vec<i32>,
        partition_count: usize,
        narrowed: Option<Narrowing>,
        warnings: Vec<String>,
        direction: Direction,
        total_offsets: String,
    },
    Record(Box<RecordRow>),
    /// A batch that is malformed, or too large to decompress.
    Unreadable {
        partition: i32,
        offset: String,
        last_offset: String,
        bytes: usize,
        error: String,
    },
    Progress {
        read_bytes: usize,
        left_offsets: String,
        timestamp: Option<i64>,
        next: String,
    },
    Unavailable {
        partition: i32,
        error: String,
    },
    Available {
        partition: i32,
    },
    /// What a live view has left out to keep up.
    Skipped {
        offsets: String,
    },
    End {
        reason: EndReason,
        next: Option<String>,
    },
    Error(String),
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum EndReason {
    Limit,
    End,
}

impl Line {
    /// Reports the failure of one partition. An error that concerns the whole topic is returned.
    pub(super) fn unavailable(
        partition: PartitionIndex,
        error: ConsumeError,
    ) -> Result<Self, ConsumeError> {
        match error {
            ConsumeError::NoSuchPartition { .. }
            | ConsumeError::Request(_)
            | ConsumeError::Broker {
                code: ErrorCode::TopicAuthorizationFailed,
                ..
            } => Err(error),
            _ => Ok(Self::Unavailable {
                partition: partition.get(),
                error: error.to_string(),
            }),
        }
    }
}

pub(super) struct LineSender(mpsc::Sender<Result<Vec<u8>, Infallible>>);

impl LineSender {
    pub(super) fn new() -> (Self, Response) {
        let (sender, mut receiver) = mpsc::channel(QUEUED_LINES);
        let lines = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
        let headers = [(CONTENT_TYPE, "application/x-ndjson")];
        (
            Self(sender),
            (headers, Body::from_stream(lines)).into_response(),
        )
    }

    /// Drops the line if the client has disconnected.
    pub(super) async fn send(&self, line: &Line) {
        let mut json = serde_json::to_vec(line).expect("all keys are strings");
        json.push(b'\n');
        let _ = self.0.send(Ok(json)).await;
    }

    /// Resolves when the client has disconnected.
    pub(super) async fn closed(&self) {
        self.0.closed().await;
    }
}
