//! The wire format of replication streams, specified in `protocol/docs/peers.md`.
//!
//! A frame's metadata is a header and an ordered list of items. Each item refers to its partition
//! by a *session* id. The follower allocates a higher id whenever it restarts replication of a
//! partition, and a session belongs to one leader epoch. Both sides therefore ignore messages still
//! in flight from earlier sessions.

use corelog_peer::Broken;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::{FieldReader, TopicPartition};

use crate::partition::{Finding, Position, Reached, Share, Verdict};

/// The only supported version.
const VERSION: u16 = 1;

/// Maximum number of items in a frame.
pub(super) const ITEMS_PER_FRAME: usize = 2048;

/// Credit that a replica batch costs on top of its payload. Bounds how many can queue at the
/// follower.
const SHARE_COST: usize = 256;

/// Why a stream has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Ended {
    #[error(transparent)]
    Broken(#[from] Broken),
    #[error("a frame cannot be read: run the same version of Corelog on all brokers")]
    Unreadable,
    #[error("the leader has sent more than it had credit for")]
    Overdrawn,
    #[error("it is not needed any more")]
    Retired,
}

/// The traffic class of a stream. Each has its own connection between two shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Followers that keep up. Never paced.
    Near,
    /// Followers that are catching up.
    Far,
    /// Followers that are catching up under a replication throttle.
    Throttled,
}

/// The follower's first frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Opening {
    pub(super) lane: Lane,
    pub(super) broker_epoch: i64,
    /// The initial credit. The leader sends while its credit is positive.
    pub(super) credit: u32,
}

/// The header of a follower's frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReportHead {
    /// The latest timestamp received. Confirms every session that has not ended by the end of this
    /// frame.
    pub(super) echo: Option<u64>,
    /// Additional credit.
    pub(super) credit: u32,
}

/// A follower's message about one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// Requests a divergence check, to start the session or to continue it after a truncation.
    Follow(TopicPartition, Position),
    Reached(Reached),
    Forget(Cause),
}

/// Why a follower ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Its role has changed, or it will start a new session.
    MovesOn,
    /// It cannot write, and should be removed from the ISR immediately.
    GivesUp,
    /// The data it received from this offset on is corrupt.
    Damage(Offset),
}

/// A leader's message about one session. The frame's header is a timestamp from the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Push {
    Verdict(Verdict),
    /// Carries the length of its batches, which come next in the frame's payload.
    Share(Share<u32>),
    /// Ends the session. The follower starts another after a backoff.
    Again,
    /// Ends the session. The follower immediately starts another at this priority.
    Move(Lane),
}

/// The credit consumed by a replica batch with `length` bytes of payload.
pub(super) fn cost(length: usize) -> usize {
    length + SHARE_COST
}

impl Lane {
    fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        let all = [Self::Near, Self::Far, Self::Throttled];
        all.get(usize::from(fields.u8()?)).copied()
    }
}

impl Opening {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = VERSION.to_le_bytes().to_vec();
        bytes.push(self.lane as u8);
        bytes.extend(self.broker_epoch.to_le_bytes());
        bytes.extend(self.credit.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let fields = &mut FieldReader::new(bytes);
        fields.u16().filter(|version| *version == VERSION)?;
        Some(Self {
            lane: Lane::read(fields)?,
            broker_epoch: fields.i64()?,
            credit: fields.u32()?,
        })
    }
}

impl ReportHead {
    pub(super) fn put(self, bytes: &mut Vec<u8>) {
        bytes.extend(self.echo.unwrap_or(u64::MAX).to_le_bytes());
        bytes.extend(self.credit.to_le_bytes());
    }

    pub(super) fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self {
            echo: Some(fields.u64()?).filter(|echo| *echo != u64::MAX),
            credit: fields.u32()?,
        })
    }
}

impl Report {
    pub(super) fn put(&self, attempt: u64, bytes: &mut Vec<u8>) {
        match self {
            Self::Follow(id, position) => {
                begin_item(
                    if position.reached.is_at_memory { 6 } else { 1 },
                    attempt,
                    bytes,
                );
                id.put(bytes);
                put_reached(&position.reached, bytes);
                put_epoch(position.last_epoch, bytes);
                put_offsets([position.dropped_tombstones_end], bytes);
            }
            Self::Reached(reached) => {
                begin_item(if reached.is_at_memory { 7 } else { 2 }, attempt, bytes);
                put_reached(reached, bytes);
            }
            Self::Forget(Cause::MovesOn) => begin_item(3, attempt, bytes),
            Self::Forget(Cause::GivesUp) => begin_item(4, attempt, bytes),
            Self::Forget(Cause::Damage(from)) => {
                begin_item(5, attempt, bytes);
                put_offsets([*from], bytes);
            }
        }
    }

    pub(super) fn read(fields: &mut FieldReader<'_>) -> Option<(u64, Self)> {
        let (kind, attempt) = (fields.u8()?, fields.u64()?);
        let report = match kind {
            1 | 6 => Self::Follow(
                TopicPartition::take(fields)?,
                Position {
                    reached: read_reached(fields, kind == 6)?,
                    last_epoch: LeaderEpoch::from_sentinel(fields.i32()?),
                    dropped_tombstones_end: fields.offset()?,
                },
            ),
            2 | 7 => Self::Reached(read_reached(fields, kind == 7)?),
            3 => Self::Forget(Cause::MovesOn),
            4 => Self::Forget(Cause::GivesUp),
            5 => Self::Forget(Cause::Damage(fields.offset()?)),
            _ => return None,
        };
        Some((attempt, report))
    }
}

impl Push {
    pub(super) fn put(&self, attempt: u64, bytes: &mut Vec<u8>) {
        match self {
            Self::Verdict(verdict) => {
                begin_item(1, attempt, bytes);
                put_epoch(Some(verdict.leader_epoch), bytes);
                put_offsets([verdict.asked_end_offset, verdict.log_start_offset], bytes);
                match verdict.finding {
                    Finding::Agreed => bytes.push(0),
                    Finding::Diverged { epoch, end } => {
                        bytes.push(1);
                        put_epoch(epoch, bytes);
                        put_offsets([end], bytes);
                    }
                    Finding::Outdated { lacks_tombstones } => {
                        bytes.push(2 + u8::from(lacks_tombstones));
                    }
                }
            }
            Self::Share(share) => {
                let kind = match (share.is_gapless, share.is_sync) {
                    (false, false) => 2,
                    (false, true) => 5,
                    (true, false) => 6,
                    (true, true) => 7,
                };
                begin_item(kind, attempt, bytes);
                put_epoch(Some(share.leader_epoch), bytes);
                bytes.extend(share.batches.to_le_bytes());
                let offsets = [
                    share.from,
                    share.high_watermark,
                    share.epoch_start_offset,
                    share.log_start_offset,
                    share.settled_start_offset,
                    share.dropped_tombstones_end,
                ];
                put_offsets(offsets, bytes);
            }
            Self::Again => begin_item(3, attempt, bytes),
            Self::Move(lane) => {
                begin_item(4, attempt, bytes);
                bytes.push(*lane as u8);
            }
        }
    }

    pub(super) fn read(fields: &mut FieldReader<'_>) -> Option<(u64, Self)> {
        let (kind, attempt) = (fields.u8()?, fields.u64()?);
        let push = match kind {
            1 => Self::Verdict(Verdict {
                leader_epoch: LeaderEpoch::from_sentinel(fields.i32()?)?,
                asked_end_offset: fields.offset()?,
                log_start_offset: fields.offset()?,
                finding: read_finding(fields)?,
            }),
            2 | 5..=7 => Self::Share(Share {
                leader_epoch: LeaderEpoch::from_sentinel(fields.i32()?)?,
                batches: fields.u32()?,
                from: fields.offset()?,
                high_watermark: fields.offset()?,
                epoch_start_offset: fields.offset()?,
                is_sync: matches!(kind, 5 | 7),
                is_gapless: matches!(kind, 6 | 7),
                log_start_offset: fields.offset()?,
                settled_start_offset: fields.offset()?,
                dropped_tombstones_end: fields.offset()?,
            }),
            3 => Self::Again,
            4 => Self::Move(Lane::read(fields)?),
            _ => return None,
        };
        Some((attempt, push))
    }
}

fn begin_item(kind: u8, attempt: u64, bytes: &mut Vec<u8>) {
    bytes.push(kind);
    bytes.extend(attempt.to_le_bytes());
}

fn put_epoch(epoch: Option<LeaderEpoch>, bytes: &mut Vec<u8>) {
    bytes.extend(LeaderEpoch::to_sentinel(epoch).to_le_bytes());
}

fn put_offsets<const N: usize>(offsets: [Offset; N], bytes: &mut Vec<u8>) {
    for offset in offsets {
        bytes.extend(offset.get().to_le_bytes());
    }
}

fn put_reached(reached: &Reached, bytes: &mut Vec<u8>) {
    put_epoch(Some(reached.leader_epoch), bytes);
    let offsets = [
        reached.log_start_offset,
        reached.log_end_offset,
        reached.durable_end_offset,
        reached.flushed_end_offset,
    ];
    put_offsets(offsets, bytes);
}

fn read_reached(fields: &mut FieldReader<'_>, is_at_memory: bool) -> Option<Reached> {
    let reached = Reached {
        leader_epoch: LeaderEpoch::from_sentinel(fields.i32()?)?,
        log_start_offset: fields.offset()?,
        log_end_offset: fields.offset()?,
        durable_end_offset: fields.offset()?,
        flushed_end_offset: fields.offset()?,
        is_at_memory,
    };
    let furthest = (reached.log_start_offset).max(reached.durable_end_offset);
    (furthest.max(reached.flushed_end_offset) <= reached.log_end_offset).then_some(reached)
}

fn read_finding(fields: &mut FieldReader<'_>) -> Option<Finding> {
    Some(match fields.u8()? {
        0 => Finding::Agreed,
        1 => Finding::Diverged {
            epoch: LeaderEpoch::from_sentinel(fields.i32()?),
            end: fields.offset()?,
        },
        code @ (2 | 3) => Finding::Outdated {
            lacks_tombstones: code == 3,
        },
        _ => return None,
    })
}
