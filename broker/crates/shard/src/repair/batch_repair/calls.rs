//! The call by which a replica reads another one's batches for a repair.
//!
//! It only reads, so it may execute at any time after its caller has timed out.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use corelog_log::{RepairBatches, Scrub};
use corelog_peer::{Call, LinkError};
use corelog_protocol::{Offset, RouteHint};
use corelog_types::TopicPartition;
use serde::{Deserialize, Serialize};

use crate::state::ShardState;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks any replica for batches, from the one that holds `from`. Where it has none, the broker's
/// corrupt copy of the partition answers.
///
/// They need not be committed, because a crash sets the high watermark back, and the corruption may
/// keep it there. The caller's leader epochs tell whether they are its own.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadBatches {
    pub(super) partition: TopicPartition,
    pub(super) from: Offset,
    pub(super) until: Offset,
    /// The batches are read and checked, but not sent. A replica that is known to be corrupt fails
    /// at once.
    pub(super) is_check: bool,
}

impl Call for ReadBatches {
    const KIND: u16 = 43;
    type Answer = Result<Batches, String>;
}

/// The wire form of [`RepairBatches`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Batches {
    from: Offset,
    next_offset: Offset,
    batches: Bytes,
    end_offset: Offset,
    dropped_tombstones_end: Offset,
    first_dirty: Offset,
    aborted: Option<Vec<Offset>>,
    are_offsets_in_doubt: bool,
}

impl From<Batches> for RepairBatches {
    fn from(sent: Batches) -> Self {
        Self {
            from: sent.from,
            next_offset: sent.next_offset,
            batches: sent.batches,
            end_offset: sent.end_offset,
            dropped_tombstones_end: sent.dropped_tombstones_end,
            first_dirty: sent.first_dirty,
            aborted: sent.aborted,
            are_offsets_in_doubt: sent.are_offsets_in_doubt,
        }
    }
}

impl ShardState {
    /// Returns `None` if the source cannot read these offsets.
    pub(crate) async fn fetch_for_repair(
        &self,
        source: RouteHint,
        partition: TopicPartition,
        offsets: Range<Offset>,
        is_check: bool,
    ) -> Result<Option<RepairBatches>, LinkError> {
        let call = ReadBatches {
            partition,
            from: offsets.start,
            until: offsets.end,
            is_check,
        };
        let response = self.call(source, &call, self.repair_call_timeout()).await;
        if !matches!(response, Ok(Ok(_))) {
            tracing::debug!(broker = %source.broker, ?call, ?response, "no batches");
        }
        Ok(response?.ok().map(RepairBatches::from))
    }

    pub(crate) fn repair_call_timeout(&self) -> Duration {
        CALL_TIMEOUT + self.peers.replication().disk_allowance()
    }

    pub(crate) async fn read_batches(&self, call: ReadBatches) -> Result<Batches, String> {
        let mut read = self.read_open_replica(&call).await;
        // A new copy stops at its leader's corrupt batches, which the old copy may still have.
        if !call.is_check
            && !read.as_ref().is_ok_and(|it| it.next_offset > it.from)
            && let Some(found) = self
                .read_damaged_replica(call.partition, call.from..call.until)
                .await
        {
            read = Ok(found);
        }
        let read = read?;
        Ok(Batches {
            from: read.from,
            next_offset: read.next_offset,
            batches: match call.is_check {
                true => Bytes::new(),
                false => read.batches,
            },
            end_offset: read.end_offset,
            dropped_tombstones_end: read.dropped_tombstones_end,
            first_dirty: read.first_dirty,
            aborted: read.aborted,
            are_offsets_in_doubt: read.are_offsets_in_doubt,
        })
    }

    async fn read_open_replica(&self, call: &ReadBatches) -> Result<RepairBatches, String> {
        let log = self.storage.log().open_log(call.partition);
        let log = log.ok_or("this shard has no open replica of the partition")?;
        if call.is_check && (log.is_corrupt() || self.replicas.damaged().contains(call.partition)) {
            return Err("this replica is corrupt too, so it cannot serve a repair".to_owned());
        }
        if call.is_check && self.replicas.led(call.partition).is_some() {
            self.backfills.search_before_copy(&log);
        }
        if call.is_check && !self.backfills.is_settled(call.partition) {
            return Err("this replica lacks records, so it cannot replace another".to_owned());
        }
        let from = call.from.max(log.log_start_offset());
        let is_committed = !call.is_check && from < log.high_watermark();
        let end = match is_committed {
            true => log.high_watermark(),
            false => log.log_end_offset(),
        };
        let read = log.read_for_repair(call.from..call.until, end).await;
        let mut read = read.map_err(|error| error.to_string())?;
        if call.is_check && log.is_corrupt() {
            return Err(
                "the check has found this replica corrupt too, so it cannot serve a repair"
                    .to_owned(),
            );
        }
        // An uncommitted gap may be one of a diverged log.
        read.aborted = read.aborted.filter(|_| is_committed);
        Ok(read)
    }

    pub(crate) async fn read_damaged_replica(
        &self,
        id: TopicPartition,
        offsets: Range<Offset>,
    ) -> Option<RepairBatches> {
        let image = self.image();
        let dir = (image.topic_by_id(id.topic_id)?).partition_dir_name(id.partition);
        let log = self.storage.log();
        log.read_damaged_for_repair(id, &dir, offsets).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::{Value, json};

    use super::*;

    /// A failure here means that brokers of different versions can no longer repair each other.
    #[test]
    fn the_call_and_its_response_keep_their_wire_form() {
        let partition = json!({"topic_id": [1, 2], "partition": 3});
        let sent = json!({"partition": partition, "from": 4, "until": 5, "is_check": true});
        let call: ReadBatches = corelog_peer::decode(&rmp_serde::to_vec(&sent).unwrap()).unwrap();
        let written = rmp_serde::to_vec_named(&call).unwrap();
        assert_eq!(corelog_peer::decode::<Value>(&written).unwrap(), sent);

        let response: <ReadBatches as Call>::Answer = Ok(Batches {
            from: Offset::new(1),
            next_offset: Offset::new(2),
            batches: Bytes::from_static(b"xy"),
            end_offset: Offset::new(3),
            dropped_tombstones_end: Offset::new(4),
            first_dirty: Offset::new(6),
            aborted: Some(vec![Offset::new(5)]),
            are_offsets_in_doubt: true,
        });
        let expected = b"\x81\xa2Ok\x88\xa4from\x01\xabnext_offset\x02\xa7batches\xc4\x02xy\
                         \xaaend_offset\x03\xb6dropped_tombstones_end\x04\
                         \xabfirst_dirty\x06\xa7aborted\x91\x05\
                         \xb4are_offsets_in_doubt\xc3";
        assert_eq!(rmp_serde::to_vec_named(&response).unwrap(), expected);
    }
}
