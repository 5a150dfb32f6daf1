//! The output sink of a transform.

use std::sync::OnceLock;

use crate::error::ProduceError;
use crate::owning::RecordToSend;
use crate::producer::Producer;

/// Receives the output of a [`Transform`](crate::Transform)'s function. It is committed atomically
/// with the input record's offset.
pub struct Output {
    pub(super) producer: Producer,
    /// Set if the current call produced a record that can never be sent.
    pub(super) record_error: OnceLock<ProduceError>,
}

impl Output {
    /// Copies a record into a batch, as [`Producer::send`] does. The transform waits for its
    /// delivery before it commits.
    ///
    /// # Errors
    /// As [`Producer::send`]. Every error fails the transaction, whether or not the function
    /// returns it. The transform aborts and goes on, unless the record can never be sent: then it
    /// stops with [`TransformError::Function`](crate::TransformError::Function).
    pub async fn send(&self, record: impl RecordToSend) -> Result<(), ProduceError> {
        let sent = self.producer.send(record).await.map(drop);
        if let Err(error) = &sent {
            self.producer.fail_transaction(error.clone().into());
            if error.is_caused_by_record() {
                self.record_error.get_or_init(|| error.clone());
            }
        }
        sent
    }
}
