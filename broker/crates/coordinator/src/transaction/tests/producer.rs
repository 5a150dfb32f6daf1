//! A producer of either protocol for random runs: it does what a client does, one request at a time.

use corelog_protocol::ErrorCode;
use corelog_protocol::TransactionOutcome::{self, Abort, Commit};
use corelog_runtime::Instant;
use corelog_types::{Identity, Protocol, TopicPartition, TransactionalId};
use rand::Rng;
use rand::rngs::StdRng;

use super::rig::{A0, A1, Answered, B0};
use crate::transaction::{Answer, Command};

pub(super) const TIMEOUT_MS: i32 = 20_000;

pub(super) struct Producer {
    pub id: TransactionalId,
    protocol: Protocol,
    identity: Option<Identity>,
    pub connected: Instant,
    pub wish: Wish,
    /// Counts its transactions.
    pub transaction: usize,
    /// Counts its requests. Responses to all but the latest are ignored.
    pub request: usize,
    pub is_waiting: bool,
    pub commits: usize,
}

/// The request that the producer retries until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    Init,
    /// V1 only.
    Add(TopicPartition),
    Write(TopicPartition),
    End(TransactionOutcome),
    /// It is fenced.
    Nothing,
}

impl Producer {
    pub(super) fn new(id: TransactionalId, protocol: Protocol, connected: Instant) -> Self {
        Self {
            id,
            protocol,
            identity: None,
            connected,
            wish: Wish::Init,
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
        let (protocol, connected) = (self.protocol, self.connected);
        let command = match (self.wish, protocol) {
            (Wish::Nothing, _) => return None,
            (Wish::Init, _) => Command::Init {
                current: self.identity,
                timeout_ms: TIMEOUT_MS,
                connected,
            },
            (Wish::Write(partition), Protocol::V1) => Command::Verify {
                producer: self.identity?,
                partition,
            },
            (Wish::Add(partition) | Wish::Write(partition), _) => Command::Enlist {
                producer: self.identity?,
                partitions: vec![partition],
                protocol,
                connected,
            },
            (Wish::End(outcome), _) => Command::End {
                producer: self.identity?,
                outcome,
                protocol,
                connected,
            },
        };
        self.is_waiting = true;
        Some(command)
    }

    /// Abandons the connection and any request in flight on it.
    pub(super) fn reconnect(&mut self, now: Instant, random: &mut StdRng) {
        self.connected = now;
        self.request += 1;
        self.is_waiting = false;
        if matches!(self.wish, Wish::Add(_) | Wish::Write(_)) && random.random_bool(0.2) {
            self.wish = self.way_out();
        }
    }

    pub(super) fn hear(&mut self, answered: Answered, now: Instant, random: &mut StdRng) {
        self.request += 1;
        self.is_waiting = false;
        let partition = [A0, A1, B0][random.random_range(0..3)];
        let write = match self.protocol {
            Protocol::V1 => Wish::Add(partition),
            Protocol::V2 => Wish::Write(partition),
        };
        self.wish = match (answered, self.wish) {
            (Ok(Answer::Producer(identity)), wish) => {
                self.identity = Some(identity);
                self.commits += usize::from(wish == Wish::End(Commit));
                self.transaction += 1;
                write
            }
            (Ok(_), Wish::Add(partition)) => Wish::Write(partition),
            (Ok(_), _) => {
                [write, write, Wish::End(Commit), Wish::End(Abort)][random.random_range(0..4)]
            }
            (Err(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorNotAvailable), wish) => {
                wish
            }
            (Err(ErrorCode::NotCoordinator), wish) => {
                self.connected = now;
                wish
            }
            (Err(ErrorCode::TransactionAbortable), wish) if wish != Wish::End(Abort) => {
                self.way_out()
            }
            // It may only have timed out.
            (Err(ErrorCode::ProducerFenced), wish) if wish != Wish::Init => Wish::Init,
            (Err(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping), _) => {
                Wish::Nothing
            }
            (Err(code), wish) => {
                panic!("a producer that keeps the rules is told {code:?} to {wish:?}")
            }
        };
    }

    /// How the producer aborts a transaction whose state is uncertain.
    fn way_out(&self) -> Wish {
        match self.protocol {
            Protocol::V1 => Wish::Init,
            Protocol::V2 => Wish::End(Abort),
        }
    }
}
