//! The durable form of a share-partition. `protocol/docs/consumer_offsets.md` shows the text.

use std::fmt::Write;

use corelog_protocol::Offset;
use serde::{Deserialize, Serialize};

use super::canary::{Canary, is_planted};
use super::limits::DELIVERY_COUNT_MAX;
use super::runs::{DeadLetterCause, Run, Runs, State};

/// An offset's metadata has at most 32,767 bytes, of which the other fields need some.
pub(crate) const RUNS_BYTES_MAX: usize = 32_500;
/// The coordinator always has room for runs that reserve this much.
pub(crate) const RUNS_BYTES_GUARANTEED: usize = 128;
/// The most that one run can take: a letter, and the digits of `i64::MAX`.
pub(super) const RUN_BYTES_MAX: i64 = 20;
const DONE: u8 = b'.';

/// What a share-partition writes to its group's coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredState {
    pub start_offset: Offset,
    /// The states of the offsets from `start_offset` on, as in `b3.120a`.
    pub runs: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the share group's stored state of this partition cannot be read: stop the group's members, \
     and set a start offset with `corelog group reset-offsets`"
)]
pub struct UnreadableState;

impl StoredState {
    /// The number of offsets above the start offset that are done.
    pub fn done(&self) -> Result<i64, UnreadableState> {
        Ok(self.decode(DELIVERY_COUNT_MAX)?.done())
    }

    pub(super) fn encode(runs: &Runs) -> Self {
        let mut text = String::new();
        let mut rest = runs.iter().peekable();
        while let Some(run) = rest.next() {
            let (letter, mut length) = (letter_of(run.state), run.length());
            while let Some(next) = rest.next_if(|next| letter_of(next.state) == letter) {
                length += next.length();
            }
            text.push(char::from(letter));
            if length > 1 {
                write!(text, "{length}").expect("a string takes any text");
            }
        }
        assert!(text.len() <= RUNS_BYTES_MAX, "acquiring stops in time");
        Self {
            start_offset: Offset::new(runs.start()),
            runs: text,
        }
    }

    /// A dead letter's cause is not stored, and is derived from `delivery_limit`.
    pub(super) fn decode(&self, delivery_limit: u8) -> Result<Runs, UnreadableState> {
        let mut runs = Runs::new(self.start_offset.get());
        let mut rest = self.runs.as_str();
        while let Some(letter) = rest.bytes().next() {
            let state = state_of(letter, delivery_limit).ok_or(UnreadableState)?;
            let digits = rest.bytes().skip(1).take_while(u8::is_ascii_digit).count();
            let length = match digits {
                0 => Some(1),
                _ => rest[1..=digits].parse().ok().filter(|length| *length > 1),
            };
            let end = length.and_then(|length| runs.end().checked_add(length));
            runs.push(Run::new(runs.end()..end.ok_or(UnreadableState)?, state));
            rest = &rest[1 + digits..];
        }
        match free_bytes(&runs, RUNS_BYTES_MAX) {
            0.. => Ok(runs),
            _ => Err(UnreadableState),
        }
    }
}

/// The bytes of the text that remain for further offsets. No change of state lowers this.
pub(super) fn free_bytes(runs: &Runs, max_bytes: usize) -> i64 {
    max_bytes as i64 - runs.iter().map(reserved_bytes).sum::<i64>()
}

/// The most that a run's text can grow to. Until a record is done, it may need its own letter.
pub(super) fn reserved_bytes(run: Run) -> i64 {
    match run.length() {
        length @ 2.. if run.state.is_done() => 2 + i64::from(length.ilog10()),
        length => length,
    }
}

/// The sum of [`reserved_bytes`] for encoded runs. Only further offsets raise it.
pub(crate) fn reserved_bytes_of_text(runs: &str) -> usize {
    let each = runs.as_bytes().chunk_by(|_, next| next.is_ascii_digit());
    let with_digit =
        |length, digit: &u8| RUNS_BYTES_MAX.min(10 * length + usize::from(digit - b'0'));
    let reserved = each.map(|run| match run[0] {
        DONE => run.len(),
        _ => run[1..].iter().fold(0, with_digit).max(run.len()),
    });
    reserved.sum()
}

fn letter_of(state: State) -> u8 {
    match state {
        State::Available { deliveries } | State::Locked { deliveries, .. } => b'a' + deliveries,
        State::DeadLetter { deliveries, .. } => b'A' + deliveries.min(DELIVERY_COUNT_MAX),
        State::Done | State::Skipped => DONE,
    }
}

fn state_of(letter: u8, delivery_limit: u8) -> Option<State> {
    Some(match letter {
        DONE => State::Skipped,
        b'a'..=b'z' if is_planted(Canary::CountLostAtLoad) => State::Available { deliveries: 0 },
        b'a'..=b'z' => State::Available {
            deliveries: letter - b'a',
        },
        b'A'..=b'Z' => State::DeadLetter {
            deliveries: letter - b'A',
            cause: match letter - b'A' < delivery_limit {
                true => DeadLetterCause::Rejected,
                false => DeadLetterCause::DeliveryLimit,
            },
            since: 0,
        },
        _ => return None,
    })
}
