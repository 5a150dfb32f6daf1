//! The users that log in with a password.

use std::collections::BTreeMap;

use crate::{ScramCredential, ScramMechanism};

pub type Credentials = BTreeMap<ScramMechanism, ScramCredential>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Survives password changes. A user who is deleted and created again gets another id, so a
    /// shard notices the deletion even if it skips the image between the two.
    pub id: u64,
    /// At least one.
    pub credentials: Credentials,
}

impl User {
    pub fn credential(&self, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.credentials.get(&mechanism)
    }
}
