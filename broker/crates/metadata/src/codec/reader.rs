//! Reads a record's fields, and names the one that cannot be decoded.

use std::collections::BTreeMap;

use corelog_protocol::BrokerId;
use corelog_types::{Field, FieldError, FieldReader, get_exact};

use super::RecordError;
use crate::Replicas;

pub(super) struct Reader<'a>(FieldReader<'a>);

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self(FieldReader::new(bytes))
    }

    /// The bytes not taken yet.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.0.rest()
    }

    pub(super) fn bytes(
        &mut self,
        what: &'static str,
        length: usize,
    ) -> Result<&'a [u8], RecordError> {
        get_exact(length, &mut self.0).map_err(|error| in_field(what, error))
    }

    #[inline(never)]
    pub(super) fn get<T: Field>(&mut self, what: &'static str) -> Result<T, RecordError> {
        T::get(&mut self.0).map_err(|error| in_field(what, error))
    }

    /// Reads the count of a list whose items take at least `item_bytes`. Rejects a count that the
    /// remaining bytes cannot hold, before anything is allocated.
    pub(super) fn count(
        &mut self,
        what: &'static str,
        item_bytes: usize,
    ) -> Result<usize, RecordError> {
        let count = self.get::<u32>(what)? as usize;
        let needed = count.saturating_mul(item_bytes);
        if needed > self.rest().len() {
            return Err(RecordError::Truncated {
                what,
                missing: needed - self.rest().len(),
            });
        }
        Ok(count)
    }

    pub(super) fn brokers(&mut self, what: &'static str) -> Result<Replicas, RecordError> {
        let count = self.count(what, 4)?;
        (0..count).map(|_| self.get::<BrokerId>(what)).collect()
    }

    pub(super) fn configs(&mut self) -> Result<BTreeMap<String, String>, RecordError> {
        let count = self.count("number of settings", 8)?;
        let mut configs = BTreeMap::new();
        for _ in 0..count {
            let name = self.get("setting's name")?;
            configs.insert(name, self.get("setting's value")?);
        }
        Ok(configs)
    }
}

fn in_field(what: &'static str, error: FieldError) -> RecordError {
    match error {
        FieldError::Truncated { missing } => RecordError::Truncated { what, missing },
        FieldError::NotText => RecordError::NotText { what },
        FieldError::OutOfRange { found } => RecordError::OutOfRange { what, found },
    }
}
