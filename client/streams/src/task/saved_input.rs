//! A copy of an input record, for a result that leaves after the task has gone on to others.

use bytes::Bytes;
use corelog_client::RecordHeader;
use corelog_protocol::record::{BatchBuilder, DecodedBatch};
use corelog_protocol::{Compression, Offset};

use super::{Context, Flow};
use crate::codec::owned_header;

const FITS: &str = "a record from a batch fits into another";

pub(crate) struct SavedInput {
    position: Option<(usize, Offset)>,
    /// A batch of the record alone. Only a dead letter needs it.
    batch: Option<Bytes>,
    headers: Vec<RecordHeader>,
}

impl Context<'_> {
    /// Has the next commit flush this task, even if it has neither taken nor sent a record.
    pub(crate) fn note_work(&mut self) {
        self.environment.has_worked = true;
    }

    pub(crate) fn save_input(&self) -> SavedInput {
        let has_dead_letters = self.environment.settings.dead_letter_topic.is_some();
        let batch = self.input.filter(|_| has_dead_letters).map(|record| {
            let mut batch = BatchBuilder::new(Compression::None, 0);
            let headers = Vec::from_iter(record.headers);
            batch
                .append(record.timestamp, record.key, record.value, &headers)
                .expect(FITS);
            Bytes::copy_from_slice(&batch.finish(None))
        });
        SavedInput {
            position: self.environment.position,
            batch,
            headers: self.headers().map(owned_header).collect(),
        }
    }

    /// Sends results that get the headers of a saved record, and whose failures are blamed on it.
    pub(crate) fn with_input(
        &mut self,
        saved: &SavedInput,
        send: impl FnOnce(&mut Context<'_>) -> Flow,
    ) -> Flow {
        let batch = saved.batch.as_ref();
        let batch = batch.map(|it| DecodedBatch::decode_verified(it, usize::MAX).expect(FITS));
        let record = batch
            .as_ref()
            .and_then(|it| it.borrowed_records().next()?.ok());
        let position = std::mem::replace(&mut self.environment.position, saved.position);
        send(&mut Context {
            input: record.as_ref(),
            replaced_headers: Some(&saved.headers),
            ..self.reborrow()
        })?;
        self.environment.position = position;
        Ok(())
    }
}
