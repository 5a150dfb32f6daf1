//! Transactions in an adopted log.
//!
//! Transactions that another broker left open are aborted: no coordinator here would end them, and
//! their producer ids may be reassigned. The markers are written atomically to a segment of their
//! own before the log is checkpointed, so an interrupted adoption reads them like any others.

use std::collections::BTreeMap;
use std::path::Path;

use corelog_config::TRANSACTIONS_TOPIC;
use corelog_protocol::record::{EndMarker, patch_base_offset};
use corelog_protocol::{LeaderEpoch, Offset, Timestamp, TransactionOutcome};
use corelog_runtime::unix_millis;

use super::{Adoption, ScannedLog, ScannedSegment};
use crate::LogError;
use crate::transactions::Scan;

impl Adoption<'_> {
    /// Rejects another cluster's `__transaction_state`, whose producer ids and open transactions
    /// the coordinator would treat as its own.
    pub(super) fn reject_transaction_state_log(&self, found: &ScannedLog) -> Result<(), LogError> {
        let name = self.dir.file_name().and_then(|name| name.to_str());
        let topic = name.and_then(|name| Some(name.rsplit_once('-')?.0));
        if topic != Some(TRANSACTIONS_TOPIC) || found.next_offset == Offset::ZERO {
            return Ok(());
        }
        Err(self.suspect(format!(
            "{} holds the transactions of another broker, whose producer ids mean nothing here: move the \
             folder away and restart the broker",
            self.dir.display()
        )))
    }

    /// Durably appends an abort marker for each open transaction.
    pub(super) async fn abort_open_transactions(
        &self,
        files: &mut BTreeMap<Offset, u64>,
        found: &mut ScannedLog,
    ) -> Result<(), LogError> {
        let last_epoch = found.epochs.last();
        let epoch = last_epoch.map_or(LeaderEpoch::ZERO, |(epoch, _)| *epoch);
        let markers = markers_for_open(&found.transactions, self.dir, found.next_offset, epoch);
        if markers.is_empty() {
            return Ok(());
        }
        // Truncate first: a torn end counts as corruption once another segment follows it.
        let (&last, whole) = found.segments.last_key_value().expect("there is a segment");
        self.truncate_and_sync(last, files[&last], whole.bytes)
            .await?;
        files.insert(last, whole.bytes);

        let (base, length) = (found.next_offset, markers.len() as u64);
        let path = self.path(base);
        let written = self.storage.replace_if_room(&path, &markers).await;
        written.map_err(LogError::io("write", &path))?;
        files.insert(base, length);
        let walked = self.walk(base, length, found).await?;
        if let Some(problem) = walked.stopped {
            return self.reject_corruption(base, problem);
        }
        found.next_offset = walked.next_offset;
        found.epochs.extend(walked.epochs);
        let whole = ScannedSegment {
            bytes: length,
            first_crc: walked.first_crc,
            index: walked.index,
        };
        found.segments.insert(base, whole);
        Ok(())
    }
}

/// An abort marker for each transaction that another broker left open in a log that ends at `end`.
pub(crate) fn markers_for_open(
    scan: &Scan,
    dir: &Path,
    end: Offset,
    leader_epoch: LeaderEpoch,
) -> Vec<u8> {
    let now = Timestamp::new(unix_millis());
    let mut markers = Vec::new();
    for (offset, open) in (end.get()..).zip(scan.open()) {
        let (producer_id, producer_epoch, first_offset) = open;
        tracing::warn!(
            folder = %dir.display(),
            producer_id = producer_id.get(),
            first_offset = first_offset.get(),
            "a transaction was open when the other broker stopped: it is aborted, even if that broker \
             had decided to commit it"
        );
        let marker = EndMarker {
            producer_id,
            producer_epoch,
            outcome: TransactionOutcome::Abort,
            coordinator_epoch: 0,
        };
        let mut batch = marker.batch(now).to_vec();
        patch_base_offset(&mut batch, Offset::new(offset), leader_epoch);
        markers.extend(batch);
    }
    markers
}
