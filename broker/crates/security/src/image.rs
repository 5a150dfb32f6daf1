//! The security part of the metadata image, and the records that change it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::{
    Acl, AclMode, Acls, QuotaEntity, QuotaKey, QuotaValue, Quotas, ScramCredential, ScramMechanism,
    User,
};

/// Users, ACLs and quotas. A clone shares each of the three until it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    users: Arc<BTreeMap<Arc<str>, Arc<User>>>,
    acls: Arc<Acls>,
    quotas: Arc<Quotas>,
    acl_mode: Option<AclMode>,
    salt_key: Option<SaltKey>,
}

/// A change to a [`SecurityImage`]. Every record applies to every image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityRecord {
    /// Creates a user, or replaces all of its credentials.
    UserChanged {
        name: String,
        user: User,
    },
    UserRemoved {
        name: String,
    },
    AclAdded(Acl),
    AclRemoved(Acl),
    /// Sets a quota, or removes it.
    QuotaChanged {
        entity: QuotaEntity,
        key: QuotaKey,
        value: Option<QuotaValue>,
    },
    SecurityChanged {
        acl_mode: Option<AclMode>,
        salt_key: SaltKey,
    },
}

/// The secret from which all brokers derive the same SCRAM salt for an unknown user, so that a
/// client cannot tell who exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SaltKey(pub [u8; 32]);

impl fmt::Debug for SaltKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl SecurityImage {
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// `None` until an operator sets it. Until then each broker's configuration decides.
    pub fn acl_mode(&self) -> Option<AclMode> {
        self.acl_mode
    }

    /// The [`SaltKey`]. It is set before the first user, and never changes.
    pub fn salt_key(&self) -> Option<&[u8; 32]> {
        self.salt_key.as_ref().map(|key| &key.0)
    }

    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    pub fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.user(user)?.credential(mechanism)
    }

    /// Sorted by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, &**user))
    }

    pub fn has_users(&self) -> bool {
        !self.users.is_empty()
    }

    pub fn apply(&mut self, record: &SecurityRecord) {
        match record {
            SecurityRecord::UserChanged { name, user } => {
                Arc::make_mut(&mut self.users).insert(name.as_str().into(), Arc::new(user.clone()));
            }
            SecurityRecord::UserRemoved { name } => {
                Arc::make_mut(&mut self.users).remove(name.as_str());
            }
            SecurityRecord::AclAdded(acl) => Arc::make_mut(&mut self.acls).insert(acl),
            SecurityRecord::AclRemoved(acl) => Arc::make_mut(&mut self.acls).remove(acl),
            SecurityRecord::QuotaChanged { entity, key, value } => {
                Arc::make_mut(&mut self.quotas).set(entity, *key, *value);
            }
            SecurityRecord::SecurityChanged { acl_mode, salt_key } => {
                self.acl_mode = *acl_mode;
                self.salt_key = Some(*salt_key);
            }
        }
    }

    /// The records that rebuild this image from an empty one.
    pub fn to_records(&self) -> impl Iterator<Item = SecurityRecord> {
        let settings = self
            .salt_key
            .map(|salt_key| SecurityRecord::SecurityChanged {
                acl_mode: self.acl_mode,
                salt_key,
            });
        let users = self
            .users()
            .map(|(name, user)| SecurityRecord::UserChanged {
                name: name.to_owned(),
                user: user.clone(),
            });
        let acls = self.acls.iter().cloned().map(SecurityRecord::AclAdded);
        let quotas = self
            .quotas
            .iter()
            .map(|(entity, key, value)| SecurityRecord::QuotaChanged {
                entity: entity.clone(),
                key,
                value: Some(value),
            });
        settings.into_iter().chain(users).chain(acls).chain(quotas)
    }
}
