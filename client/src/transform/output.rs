//! Where a transform's function writes.

use crate::error::ProduceError;
use crate::owning::RecordToSend;
use crate::producer::Producer;

/// Takes the records that a [`Transform`](crate::Transform)'s function makes. They count together with the record that they
/// were made of, or not at all.
pub struct Output {
    pub(super) producer: Producer,
}

impl Output {
    /// Copies a record into a batch, as [`Producer::send`] does. The transform waits for its delivery before it commits.
    ///
    /// # Errors
    /// As [`Producer::send`]. The function returns the error; if it is the transaction that has failed, the transform aborts
    /// it and goes on.
    pub async fn send(&self, record: impl RecordToSend) -> Result<(), ProduceError> {
        self.producer.send(record).await.map(drop)
    }
}
