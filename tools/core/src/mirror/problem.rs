//! Why a topic is not copied, and what the operator can do.

use std::fmt;

use corelog_client::{AdminError, ErrorCode, Mirror, Offset, PartitionIndex};
use indicatif::HumanCount;
use serde::{Deserialize, Serialize};

use super::source::metadata::SourceTopic;
use super::{Millis, some_of};

/// How a mirror is copied anew.
pub(super) const COPY_ANEW: &str = "first save the output of `corelog consume TOPIC -e \
    --isolation-level read_committed --format json`, which ends at an open transaction, and of \
    `corelog consume TOPIC -e --format json`, which has aborted records too, and only then delete \
    the mirror";

pub const UNVERIFIED: &str = "the copier's state was deleted, so it cannot tell whether the \
    source has lost records that were copied before; if the source may have, export the mirror's \
    records, and only then copy the topic anew";

fn keep_or_copy_anew() -> String {
    format!(
        "keep the mirror's records with `corelog mirror failover`. The mirror may be their only \
         copy: to copy the topic anew, {COPY_ANEW}"
    )
}

/// Something that retries do not cure.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Problem {
    pub what: String,
    pub remedy: String,
}

impl Problem {
    pub fn new(what: String, remedy: &str) -> Self {
        let remedy = remedy.to_owned();
        Self { what, remedy }
    }

    pub fn other_cluster(expected: &str, found: &str) -> Self {
        Self::new(
            format!("its source is cluster {expected}, but cluster {found} answers"),
            "give --source an address of the mirror's source",
        )
    }

    pub fn left_behind(offsets: u64) -> Self {
        Self::new(
            format!(
                "the source has records that the promoted topic lacks ({} in all)",
                HumanCount(offsets)
            ),
            "if the source was reversed and promoted in turn, `corelog mirror reverse` makes the topic \
             follow it again. Otherwise move the producers that still write to the source, and produce \
             those records here; then leave the topic out with --exclude, or export it at the source and \
             only then delete it there: the source may have committed transactions that a failover has \
             aborted here",
        )
    }

    pub fn groups_left_behind(groups: &[String]) -> Self {
        Self::new(
            format!(
                "these groups still run at the source, where they get none of the new records: {}",
                some_of(groups)
            ),
            "restart their members with this cluster's address, or leave them out with --exclude-group",
        )
    }

    pub fn deleted_early(index: PartitionIndex, start: Offset) -> Self {
        Self::new(
            format!(
                "partition {index} begins at offset {start}, and the source has older records that have not expired"
            ),
            &format!(
                "to go on without them, run `corelog mirror failover`. To copy the topic anew, {COPY_ANEW}"
            ),
        )
    }

    pub fn being_reversed() -> Self {
        Self::new(
            "its reversal is incomplete, so it is read-only and nothing is copied".to_owned(),
            "run `corelog mirror reverse` again, and follow its advice if it fails. `corelog mirror failover` \
             makes the topic writable as it was, without the other cluster's new records",
        )
    }

    /// Why `topic` is no longer what `mirror` copies.
    pub fn of_source_topic(mirror: &Mirror, topic: &SourceTopic) -> Option<Self> {
        let what = match (topic.error, topic.id) {
            (Some(ErrorCode::UnknownTopicOrPartition), _) => "the topic was deleted at the source",
            (_, Some(_)) if !topic.has_id(mirror.source_topic_id) => {
                "the topic was deleted and created again at the source"
            }
            _ => return None,
        };
        Some(Self::new(what.to_owned(), &keep_or_copy_anew()))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

/// What is wrong with a partition's records. It stops the whole topic.
#[derive(Debug, PartialEq)]
pub enum Stop {
    /// The mirror has records from this offset on that the source lacks.
    Diverged(Offset),
    Compacted(Offset),
    Corrupt(Offset, String),
    TooLarge(Offset, String),
    OldFormat(Offset),
}

impl Stop {
    pub fn too_large(offset: Offset, bytes: usize) -> Self {
        Self::TooLarge(offset, format!("it has {bytes} bytes"))
    }

    /// Whether a restarted copier must not try again, because the source may no longer show the cause.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(self, Self::Diverged(_) | Self::Compacted(_))
    }

    pub fn problem(&self, index: PartitionIndex) -> Problem {
        let (what, remedy) = match self {
            Self::Diverged(offset) => {
                let what = format!(
                    "the source lost the records of partition {index} from offset {offset} on"
                );
                return Problem::new(what, &keep_or_copy_anew());
            }
            Self::Compacted(offset) => {
                let what = format!(
                    "the source compacted partition {index} at offset {offset} while the copier was \
                     behind for longer than delete.retention.ms, so a tombstone or marker may be gone"
                );
                let remedy = format!(
                    "raise `delete.retention.ms` at the source, and copy the topic anew: {COPY_ANEW}"
                );
                return Problem { what, remedy };
            }
            Self::Corrupt(offset, cause) => (
                format!("the batch at offset {offset} of partition {index} is corrupt: {cause}"),
                "let an intact replica lead the partition at the source, then restart `corelog \
                 mirror run`",
            ),
            Self::TooLarge(offset, cause) => (
                format!("the batch at offset {offset} of partition {index} is too large: {cause}"),
                "raise `socket.request.max.bytes` and `shard.memory.bytes` of this cluster's \
                 brokers, then restart `corelog mirror run`",
            ),
            Self::OldFormat(offset) => (
                format!(
                    "partition {index} has a message format from before Kafka 0.11 at offset {offset}"
                ),
                "restart `corelog mirror run` once those records have expired, or move this topic \
                 with MirrorMaker",
            ),
        };
        Problem::new(what, remedy)
    }
}

/// The latest error of something that is being retried.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// When the first attempt failed.
    pub since: Millis,
    pub message: String,
}

impl Failure {
    /// Records an attempt's error, or its success.
    pub(super) fn update(failure: &mut Option<Self>, error: Option<String>, now: Millis) {
        let since = failure.as_ref().map_or(now, |it| it.since);
        *failure = error.map(|message| Self { since, message });
    }
}

pub fn not_created(error: &AdminError) -> Problem {
    const RETRIED: &str = "correct that, or leave the topic out with --exclude";
    match error {
        AdminError::Topic {
            code: ErrorCode::TopicAlreadyExists,
            ..
        } => Problem::new(
            "this cluster has another topic of that name".to_owned(),
            "if the source has taken over from it, run `corelog mirror reverse`; otherwise leave the \
             topic out with --exclude, or delete it here if its records are not needed",
        ),
        AdminError::Topic { message, .. } => Problem::new(message.clone(), RETRIED),
        other => Problem::new(other.to_string(), RETRIED),
    }
}

pub fn describe_skipped(start: Offset, end: Offset) -> String {
    format!(
        "the source deleted offsets {start} to {} before they were copied",
        end.get() - 1
    )
}
