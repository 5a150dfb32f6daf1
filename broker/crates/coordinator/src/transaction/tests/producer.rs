//! A producer of either protocol for random runs: it does what a client does, one request at a time.

use corelog_protocol::ErrorCode;
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_runtime::Instant;
use corelog_types::{ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId};
use rand::RngExt;
use rand::rngs::StdRng;

use super::fixture::{A0, A1, B0, CommandResult};
use crate::transaction::{Command, Response};

pub(super) const TIMEOUT_MS: i32 = 20_000;

pub(super) struct Producer {
    pub id: TransactionalId,
    transaction_version: TransactionVersion,
    identity: Option<ProducerIdAndEpoch>,
    pub accepted_at: Instant,
    pub next_request: NextRequest,
    /// Counts its transactions.
    pub transaction: usize,
    /// Counts its requests. Responses to all but the latest are ignored.
    pub request: usize,
    pub is_waiting: bool,
    pub commits: usize,
}

/// The request that the producer retries until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRequest {
    Init,
    /// V1 only.
    Add(TopicPartition),
    Write(TopicPartition),
    End(TransactionOutcome),
    /// It is fenced.
    Nothing,
}

impl Producer {
    pub(super) fn new(
        id: TransactionalId,
        transaction_version: TransactionVersion,
        accepted_at: Instant,
    ) -> Self {
        Self {
            id,
            transaction_version,
            identity: None,
            accepted_at,
            next_request: NextRequest::Init,
            transaction: 0,
            request: 0,
            is_waiting: false,
            commits: 0,
        }
    }

    /// The next request, unless one is in flight.
    pub(super) fn ask(&mut self) -> Option<Command> {
        if self.is_waiting {
            return None;
        }
        let (transaction_version, accepted_at) = (self.transaction_version, self.accepted_at);
        let command = match (self.next_request, transaction_version) {
            (NextRequest::Nothing, _) => return None,
            (NextRequest::Init, _) => Command::Init {
                current: self.identity,
                timeout_ms: TIMEOUT_MS,
                accepted_at,
            },
            (NextRequest::Write(partition), TransactionVersion::V1) => Command::Verify {
                producer: self.identity?,
                partition,
            },
            (NextRequest::Add(partition) | NextRequest::Write(partition), _) => {
                Command::AddPartitions {
                    producer: self.identity?,
                    partitions: vec![partition],
                    transaction_version,
                    accepted_at,
                }
            }
            (NextRequest::End(outcome), _) => Command::End {
                producer: self.identity?,
                outcome,
                transaction_version,
                accepted_at,
            },
        };
        self.is_waiting = true;
        Some(command)
    }

    /// Abandons the connection and any request in flight on it.
    pub(super) fn reconnect(&mut self, now: Instant, random: &mut StdRng) {
        self.accepted_at = now;
        self.request += 1;
        self.is_waiting = false;
        if matches!(
            self.next_request,
            NextRequest::Add(_) | NextRequest::Write(_)
        ) && random.random_bool(0.2)
        {
            self.next_request = self.way_out();
        }
    }

    pub(super) fn handle_response(
        &mut self,
        result: CommandResult,
        now: Instant,
        random: &mut StdRng,
    ) {
        self.request += 1;
        self.is_waiting = false;
        let partition = [A0, A1, B0][random.random_range(0..3)];
        let write = match self.transaction_version {
            TransactionVersion::V1 => NextRequest::Add(partition),
            TransactionVersion::V2 => NextRequest::Write(partition),
        };
        self.next_request = match (result, self.next_request) {
            (Ok(Response::Producer(identity)), next_request) => {
                self.identity = Some(identity);
                self.commits += usize::from(next_request == NextRequest::End(Commit));
                self.transaction += 1;
                write
            }
            (Ok(_), NextRequest::Add(partition)) => NextRequest::Write(partition),
            (Ok(_), _) => [
                write,
                write,
                NextRequest::End(Commit),
                NextRequest::End(Abort),
            ][random.random_range(0..4)],
            (
                Err(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorNotAvailable),
                next_request,
            ) => next_request,
            (Err(ErrorCode::NotCoordinator), next_request) => {
                self.accepted_at = now;
                next_request
            }
            (Err(ErrorCode::TransactionAbortable), next_request)
                if next_request != NextRequest::End(Abort) =>
            {
                self.way_out()
            }
            // It may only have timed out.
            (Err(ErrorCode::ProducerFenced), next_request) if next_request != NextRequest::Init => {
                NextRequest::Init
            }
            (Err(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping), _) => {
                NextRequest::Nothing
            }
            (Err(code), next_request) => {
                panic!("a producer that keeps the rules is told {code:?} to {next_request:?}")
            }
        };
    }

    /// How the producer aborts a transaction whose state is uncertain.
    fn way_out(&self) -> NextRequest {
        match self.transaction_version {
            TransactionVersion::V1 => NextRequest::Init,
            TransactionVersion::V2 => NextRequest::End(Abort),
        }
    }
}
