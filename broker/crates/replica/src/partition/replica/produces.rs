//! What may be appended, and when whoever brought it is answered.

use corelog_protocol::{Acks, Durability, ErrorCode, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::Instant;
use corelog_types::Refusal;

use super::{Answers, Replica};
use crate::partition::append_rules::{CheckedBatches, Writer};
use crate::partition::canary::{Canary, is_planted};
use crate::partition::request::{Outcome, ProduceOutcome, Produced};

/// The most retries that wait on one partition for the durability of what they repeat. One more is
/// told to come again, which it does anyway when an answer takes long.
pub(crate) const MAX_WAITING_RETRIES: usize = 16_384;

/// So many appends, or so many bytes, may wait for followers; then the mailbox waits.
pub(super) const MAX_UNREPLICATED_APPENDS: usize = 65_536;
pub(super) const MAX_UNREPLICATED_BYTES: u64 = 64 << 20;

/// Room that an empty line of appends keeps after a change of role.
const KEPT_APPENDS: usize = 16;

/// An append that the log has taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Appended {
    pub(crate) produced: Produced,
    pub(crate) bytes: u64,
    /// It holds batches of a transaction, or a marker.
    pub(crate) is_transactional: bool,
}

/// A produce that the log holds already.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retry {
    /// Where the first attempt came to stand.
    pub(crate) held: Produced,
    /// Everything below has reached the topic's durability here.
    pub(crate) durable_end: Offset,
    pub(crate) acks: Acks,
    pub(crate) deadline: Instant,
}

#[derive(Debug)]
pub(super) struct UnreachedAppend<P> {
    produced: Produced,
    /// `appended_bytes` after this append.
    appended_bytes: u64,
    acks: Acks,
    /// Who waits for it; nobody after a time-out.
    waiting: Option<(P, Instant)>,
}

#[derive(Debug)]
pub(super) struct WaitingRetry<P> {
    held: Produced,
    acks: Acks,
    reply: P,
    deadline: Instant,
}

impl<P, F> Replica<P, F> {
    /// Whether these batches may be appended now.
    pub(crate) fn check_append(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        writer: Writer,
        acks: Acks,
        batches: &[u8],
        now: Timestamp,
    ) -> Result<CheckedBatches, Refusal> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        if acks == Acks::All {
            self.check_enough_in_sync()?;
        }
        self.config.rules.check(writer, batches, now)
    }

    /// Whether a marker may be appended now. No rule of the topic applies to it.
    pub(crate) fn check_marker(&self, leader_epoch: Option<LeaderEpoch>) -> Result<(), Refusal> {
        self.check_leads()?;
        self.check_leader_epoch(leader_epoch)?;
        self.check_enough_in_sync()
    }

    /// Notes what the log appended and answers `reply` when `acks` is satisfied.
    pub(crate) fn appended(
        &mut self,
        append: Appended,
        acks: Acks,
        deadline: Instant,
        reply: P,
        answers: &mut Answers<P, F>,
    ) {
        let produced = append.produced;
        // The produce may begin below the log's end, with what an earlier attempt appended of it.
        assert!(
            produced.last_offset >= self.log_end_offset,
            "appends come in offset order"
        );
        assert!(produced.last_offset >= produced.base_offset);
        self.log_end_offset = next_offset(produced.last_offset);
        self.appended_bytes += append.bytes;
        let waiting = if let Some(closed) = &self.closed {
            let refused = Outcome::refused(closed.clone(), Some(self.marks()));
            answers.produces.push((reply, refused));
            None
        } else if append.is_transactional {
            self.note_deadline(deadline);
            self.last_transactional = Some(produced);
            self.unflushed.push(produced, reply, deadline);
            None
        } else if acks == Acks::None {
            answers
                .produces
                .push((reply, Outcome::ok(produced, self.marks())));
            None
        } else {
            self.note_deadline(deadline);
            Some((reply, deadline))
        };
        self.unreached.push_back(UnreachedAppend {
            produced,
            appended_bytes: self.appended_bytes,
            acks,
            waiting,
        });
    }

    /// Notes the first batches of a produce whose later ones the log refused. They are in the log,
    /// so they become readable, but whoever sent them was told of the refusal.
    pub(crate) fn appended_in_part(&mut self, append: Appended) {
        self.log_end_offset = next_offset(append.produced.last_offset);
        self.appended_bytes += append.bytes;
        if append.is_transactional {
            self.last_transactional = Some(append.produced);
        }
        self.unreached.push_back(UnreachedAppend {
            produced: append.produced,
            appended_bytes: self.appended_bytes,
            acks: Acks::None,
            waiting: None,
        });
    }

    /// Answers a produce whose batches are all in the log, once they are as durable as the topic asks
    /// for.
    pub(crate) fn retried(&mut self, retry: Retry, reply: P, answers: &mut Answers<P, F>) {
        let Retry {
            held,
            durable_end,
            acks,
            deadline,
        } = retry;
        let marks = self.marks();
        let durable_end = durable_end.min(self.log_end_offset);
        let is_durable = match acks {
            _ if is_planted(Canary::RetryNotAwaited) => true,
            // A lone replica's high watermark may not have heard of the last flush yet.
            Acks::All if !self.is_alone => held.last_offset < durable_end.min(self.high_watermark),
            _ => held.last_offset < durable_end,
        };
        let outcome = if let Some(closed) = &self.closed {
            Outcome::refused(closed.clone(), Some(marks))
        } else if acks == Acks::None || is_durable {
            Outcome::ok(held, marks)
        } else if self.retries.len() >= MAX_WAITING_RETRIES {
            Outcome::refused(too_many_retries(held), Some(marks))
        } else {
            self.note_deadline(deadline);
            self.retries.push(WaitingRetry {
                held,
                acks,
                reply,
                deadline,
            });
            return;
        };
        answers.produces.push((reply, outcome));
    }

    /// Answers for batches of a transaction that are all in the log, once they are flushed.
    pub(crate) fn retried_in_transaction(
        &mut self,
        held: Produced,
        deadline: Instant,
        reply: P,
        answers: &mut Answers<P, F>,
    ) {
        let marks = self.marks();
        let outcome = if let Some(closed) = &self.closed {
            Outcome::refused(closed.clone(), Some(marks))
        } else if held.last_offset < self.flushed_end_offset {
            Outcome::ok(held, marks)
        } else if self.unflushed.len() >= MAX_WAITING_RETRIES {
            Outcome::refused(too_many_retries(held), Some(marks))
        } else {
            self.note_deadline(deadline);
            return self.unflushed.push(held, reply, deadline);
        };
        answers.produces.push((reply, outcome));
    }

    /// No batch or marker from here on has been answered for as flushed.
    pub(crate) fn flushed_transactions_end(&self) -> Offset {
        self.last_transactional.map_or(Offset::ZERO, |last| {
            next_offset(last.last_offset).min(self.flushed_end_offset)
        })
    }

    /// Answers for a marker that has nothing to end. It may repeat one that is not flushed yet.
    pub(crate) fn marker_not_needed(
        &mut self,
        deadline: Instant,
        reply: P,
        answers: &mut Answers<P, F>,
    ) {
        if let Some(last) = self.last_transactional {
            return self.retried_in_transaction(last, deadline, reply, answers);
        }
        let nothing = Produced {
            base_offset: self.log_end_offset,
            last_offset: self.log_end_offset,
            log_append_time: None,
        };
        answers
            .produces
            .push((reply, Outcome::ok(nothing, self.marks())));
    }

    /// Followers are so far behind that no further produce is taken from the mailbox.
    pub(crate) fn waits_for_followers(&self) -> bool {
        !self.is_alone
            && (self.unreached.len() >= MAX_UNREPLICATED_APPENDS
                || self.appended_bytes - self.readable_bytes >= MAX_UNREPLICATED_BYTES)
    }

    /// Answers all whom the marks satisfy. Everything below `durable_end` is durable here.
    pub(super) fn answer_produces(&mut self, durable_end: Offset, answers: &mut Answers<P, F>) {
        let marks = self.marks();
        let committed_end = durable_end.min(self.high_watermark);
        let is_committed = |it: &UnreachedAppend<P>| it.produced.last_offset < committed_end;
        while self.unreached.front().is_some_and(is_committed)
            && let Some(append) = self.unreached.pop_front()
        {
            self.readable_bytes = append.appended_bytes;
            self.durable_here = self.durable_here.saturating_sub(1);
            if let Some((reply, _)) = append.waiting {
                let outcome = Outcome::ok(append.produced, marks);
                answers.produces.push((reply, outcome));
            }
        }
        while let Some(append) = self.unreached.get_mut(self.durable_here)
            && append.produced.last_offset < durable_end
        {
            self.durable_here += 1;
            let is_enough = append.acks == Acks::Leader || is_planted(Canary::AcknowledgedAtOnce);
            if let Some((reply, _)) = append.waiting.take_if(|_| is_enough) {
                let outcome = Outcome::ok(append.produced, marks);
                answers.produces.push((reply, outcome));
            }
        }
        self.answer_retries(answers, |retry| {
            let end = match retry.acks {
                Acks::All => committed_end,
                Acks::None | Acks::Leader => durable_end,
            };
            (retry.held.last_offset < end).then(|| Outcome::ok(retry.held, marks))
        });
        while let Some((produced, reply)) = self.unflushed.pop_flushed(self.flushed_end_offset) {
            answers.produces.push((reply, Outcome::ok(produced, marks)));
        }
    }

    /// Refuses those whose deadline is over, and returns the earliest of the others.
    pub(super) fn expire_produces(
        &mut self,
        now: Instant,
        answers: &mut Answers<P, F>,
    ) -> Option<Instant> {
        let (marks, is_alone) = (self.marks(), self.is_alone);
        let late = |produced, durability, acks| {
            let everywhere = !is_alone && acks == Acks::All;
            let refusal = not_durable_in_time(produced, durability, everywhere);
            Outcome::refused(refusal, Some(marks))
        };
        for (produced, reply) in self.unflushed.take(|deadline| deadline <= now) {
            let outcome = late(produced, Durability::Sync, Acks::All);
            answers.produces.push((reply, outcome));
        }
        for append in &mut self.unreached {
            if let Some((reply, _)) = append.waiting.take_if(|(_, deadline)| *deadline <= now) {
                let outcome = late(append.produced, marks.durability, append.acks);
                answers.produces.push((reply, outcome));
            }
        }
        self.answer_retries(answers, |retry| {
            (retry.deadline <= now).then(|| late(retry.held, marks.durability, retry.acks))
        });
        let appends = self.unreached.iter().filter_map(|it| it.waiting.as_ref());
        let deadlines = appends.map(|(_, deadline)| *deadline);
        let deadlines = deadlines.chain(self.retries.iter().map(|retry| retry.deadline));
        deadlines.chain(self.unflushed.earliest_deadline()).min()
    }

    /// Refuses every produce that waits: nothing more will become durable, or not under this leader.
    /// Reads go on.
    pub(crate) fn refuse_waiting_produces(
        &mut self,
        refusal: &Refusal,
        answers: &mut Answers<P, F>,
    ) {
        if !self.has_waiting_produces() {
            return;
        }
        let refused: ProduceOutcome = self.refused(refusal.clone());
        for append in &mut self.unreached {
            if let Some((reply, _)) = append.waiting.take() {
                answers.produces.push((reply, refused.clone()));
            }
        }
        for (_, reply) in self.unflushed.take(|_| true) {
            answers.produces.push((reply, refused.clone()));
        }
        self.answer_retries(answers, |_| Some(refused.clone()));
    }

    /// Below the minimum nothing is committed, and coordinators and markers have no deadline: who waits for the
    /// followers is told. Who waits for this replica alone goes on.
    pub(super) fn refuse_below_the_minimum(&mut self, answers: &mut Answers<P, F>) {
        let Err(refusal) = self.check_enough_in_sync() else {
            return;
        };
        let refused: ProduceOutcome = self.refused(Refusal {
            code: ErrorCode::NotEnoughReplicasAfterAppend,
            ..refusal
        });
        for append in self.unreached.iter_mut().filter(|it| it.acks == Acks::All) {
            if let Some((reply, _)) = append.waiting.take() {
                answers.produces.push((reply, refused.clone()));
            }
        }
        for (_, reply) in self.unflushed.take(|_| true) {
            answers.produces.push((reply, refused.clone()));
        }
        self.answer_retries(answers, |it| {
            (it.acks == Acks::All).then(|| refused.clone())
        });
    }

    /// Forgets the appends of a role that is over. Nobody waits for them any more.
    pub(super) fn forget_appends(&mut self) {
        self.unreached.clear();
        self.unreached.shrink_to(KEPT_APPENDS);
        self.durable_here = 0;
        self.readable_bytes = self.appended_bytes;
        self.last_transactional = None;
        self.flushed_end_offset = Offset::ZERO;
    }

    /// True while somebody waits for an append to reach the topic's durability.
    pub(crate) fn has_waiting_produces(&self) -> bool {
        !self.retries.is_empty()
            || self.unflushed.len() > 0
            || self.unreached.iter().any(|append| append.waiting.is_some())
    }

    /// Below the minimum the high watermark stands still: the records would only wait for their deadline.
    fn check_enough_in_sync(&self) -> Result<(), Refusal> {
        match self.in_sync().and_then(|in_sync| in_sync.shortage()) {
            None => Ok(()),
            Some((in_sync, minimum)) => Err(Refusal::new(
                ErrorCode::NotEnoughReplicas,
                format!(
                    "acks=all needs {minimum} replicas in sync (min.insync.replicas), and the \
                     partition has {in_sync}: bring the others back"
                ),
            )),
        }
    }

    /// Answers the retries that `outcome` has one for, in the order in which they came.
    fn answer_retries(
        &mut self,
        answers: &mut Answers<P, F>,
        outcome: impl Fn(&WaitingRetry<P>) -> Option<ProduceOutcome>,
    ) {
        if self.retries.is_empty() {
            return;
        }
        let waiting = std::mem::take(&mut self.retries);
        for retry in waiting {
            match outcome(&retry) {
                Some(outcome) => answers.produces.push((retry.reply, outcome)),
                None => self.retries.push(retry),
            }
        }
    }
}

fn too_many_retries(held: Produced) -> Refusal {
    Refusal::new(
        ErrorCode::RequestTimedOut,
        format!(
            "the records are in the log at offset {} and {MAX_WAITING_RETRIES} retries wait \
             already: try again",
            held.base_offset
        ),
    )
}

fn not_durable_in_time(produced: Produced, durability: Durability, everywhere: bool) -> Refusal {
    let place = match everywhere {
        true => " on every replica in sync",
        false => "",
    };
    Refusal::new(
        ErrorCode::RequestTimedOut,
        format!(
            "the records were appended at offset {} but did not reach durability {durability}{place} in time",
            produced.base_offset
        ),
    )
}

fn next_offset(last_offset: Offset) -> Offset {
    last_offset
        .checked_add(1)
        .expect("the append checks leave room for the next offset")
}
