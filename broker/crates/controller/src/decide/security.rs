//! Changes of users, ACLs and quotas.
//!
//! The broker that received the request has authorized it. The limits keep each of the three small
//! enough for one response, and the deletion of all ACLs for one log entry.

use std::collections::BTreeMap;

use corelog_metadata::command::{Outcome, SecurityCommand, TopicError};
use corelog_metadata::{ACL_RANGES_LEVEL, MetadataImage, MetadataRecord, SECURITY_LEVEL};
use corelog_protocol::{ErrorCode, TopicId};
use corelog_security::{
    Acl, AclFilter, AclMode, Acls, Credentials, QuotaEntity, QuotaKey, QuotaValue, Quotas, SaltKey,
    SecurityChange, SecurityImage, SecurityRecord, User, UserChange,
};
use corelog_types::ApiError;

use super::Decision;
use super::features::require_level;

pub(super) const USERS_MAX: usize = 20_000;
/// About 100,000 ACLs with names of usual length.
pub(super) const ACL_BYTES_MAX: usize = 12 << 20;
pub(super) const QUOTA_BYTES_MAX: usize = 6 << 20;
/// How many ACLs one command may compare with its filters. Heartbeats wait meanwhile.
pub(super) const COMPARISONS_MAX: usize = 2_000_000;

/// `new_id` must be unpredictable: it also provides the [`SaltKey`].
pub(super) fn decide(
    image: &MetadataImage,
    command: &SecurityCommand,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let mut draft = Draft {
        base: image,
        security: SecurityImage::clone(&image.security),
        records: Vec::new(),
        comparisons: 0,
        new_id,
    };
    let (results, is_discarded) = match command {
        SecurityCommand::Alter {
            changes,
            atomic,
            validate_only,
        } => {
            let results: Vec<_> = changes.iter().map(|it| draft.change(it)).collect();
            match results.iter().find(|it| *atomic && it.is_err()) {
                Some(failure) => (vec![failure.clone(); changes.len()], true),
                None => (results, *validate_only),
            }
        }
        SecurityCommand::CreateInitialUsers { users, acls } => {
            let result = draft.create_initial_users(users, acls);
            let has_failed = result.is_err();
            (vec![result.map(|()| Vec::new())], has_failed)
        }
    };
    let rejection = |error: ApiError| TopicError {
        name: None,
        id: None,
        code: error.code,
        message: error.message.into_owned(),
    };
    let results = results.into_iter().map(|it| it.map_err(rejection));
    let decision = Decision {
        records: draft.records,
        outcome: Outcome::Security(results.collect()),
    };
    decision.discard_records_if(is_discarded)
}

/// A command's records so far, and their effect. A change that fails adds no record.
struct Draft<'a> {
    base: &'a MetadataImage,
    security: SecurityImage,
    records: Vec<MetadataRecord>,
    comparisons: usize,
    new_id: &'a mut dyn FnMut() -> TopicId,
}

impl Draft<'_> {
    /// Returns the deleted ACLs.
    fn change(&mut self, change: &SecurityChange) -> Result<Vec<Acl>, ApiError> {
        self.require_level(SECURITY_LEVEL, "changing users, ACLs or quotas")?;
        change.validate()?;
        match change {
            SecurityChange::User { name, change } => self.change_user(name, change)?,
            SecurityChange::CreateAcl(acl) => self.create_acl(acl)?,
            SecurityChange::DeleteAcls(filter) => return self.delete_acls(filter),
            SecurityChange::SetAclMode(mode) => self.record_settings(Some(*mode)),
            SecurityChange::InitAclMode(mode) => {
                self.record_settings(self.security.acl_mode().or(Some(*mode)));
            }
            SecurityChange::Quotas { entity, values } => self.change_quotas(entity, values)?,
        }
        Ok(Vec::new())
    }

    fn require_level(&self, level: u16, what: &str) -> Result<(), ApiError> {
        require_level(self.base, level, what)
            .map_err(|message| ApiError::new(ErrorCode::UnsupportedVersion, message))
    }

    fn create_initial_users(
        &mut self,
        users: &[(String, Credentials)],
        acls: &[Acl],
    ) -> Result<(), ApiError> {
        if self.security.has_users() {
            let message = "the cluster has users already";
            return Err(ApiError::new(ErrorCode::DuplicateResource, message));
        }
        let users = users
            .iter()
            .map(|(name, credentials)| SecurityChange::User {
                name: name.clone(),
                change: UserChange::Create(credentials.clone()),
            });
        let acls = acls.iter().cloned().map(SecurityChange::CreateAcl);
        users
            .chain(acls)
            .try_for_each(|it| self.change(&it).map(drop))
    }

    fn change_user(&mut self, name: &str, change: &UserChange) -> Result<(), ApiError> {
        let existing = self.security.user(name).map(|user| &**user);
        let credentials = credentials_after(name, existing, change)?;
        let name = name.to_owned();
        if credentials.is_empty() {
            self.push(SecurityRecord::UserRemoved { name });
            return Ok(());
        }
        let id = match existing {
            Some(user) => user.id,
            None if self.security.users().len() >= USERS_MAX => {
                let message = format!("a cluster has at most {USERS_MAX} users: delete some");
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
            // Offsets never repeat.
            None => (self.base.offset + 1).cast_unsigned(),
        };
        self.record_settings(self.security.acl_mode());
        let user = User { id, credentials };
        self.push(SecurityRecord::UserChanged { name, user });
        Ok(())
    }

    fn create_acl(&mut self, acl: &Acl) -> Result<(), ApiError> {
        if acl.host.contains('/') {
            self.require_level(ACL_RANGES_LEVEL, "an ACL for a range of addresses")?;
        }
        let acls = self.security.acls();
        if acls.contains(acl) {
            return Ok(());
        }
        if acls.bytes() + Acls::bytes_of(acl) > ACL_BYTES_MAX {
            let message = format!(
                "the ACLs have reached {} MiB: delete some, or replace them with prefixes",
                ACL_BYTES_MAX >> 20
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        self.push(SecurityRecord::AclAdded(acl.clone()));
        Ok(())
    }

    fn delete_acls(&mut self, filter: &AclFilter) -> Result<Vec<Acl>, ApiError> {
        if self.comparisons >= COMPARISONS_MAX {
            let message = "too many filters for this number of ACLs: split the request";
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        let acls = self.security.acls();
        self.comparisons += acls.candidates(filter).count();
        let deleted: Vec<Acl> = acls.matching(filter).cloned().collect();
        // Last first, so that a removal from a sorted list moves few entries.
        for acl in deleted.iter().rev() {
            self.push(SecurityRecord::AclRemoved(acl.clone()));
        }
        Ok(deleted)
    }

    fn change_quotas(
        &mut self,
        entity: &QuotaEntity,
        values: &BTreeMap<QuotaKey, Option<QuotaValue>>,
    ) -> Result<(), ApiError> {
        let quotas = self.security.quotas();
        let added = values
            .iter()
            .filter(|(key, value)| value.is_some() && quotas.get(entity, **key).is_none());
        if quotas.bytes() + added.count() * Quotas::bytes_of(entity) > QUOTA_BYTES_MAX {
            let message = format!(
                "the quotas have reached {} MiB: remove some, or replace them with defaults",
                QUOTA_BYTES_MAX >> 20
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        for (&key, &value) in values {
            if self.security.quotas().get(entity, key) != value {
                let entity = entity.clone();
                self.push(SecurityRecord::QuotaChanged { entity, key, value });
            }
        }
        Ok(())
    }

    /// Sets the ACL mode, and generates the salt key if there is none.
    fn record_settings(&mut self, acl_mode: Option<AclMode>) {
        let salt_key = match self.security.salt_key() {
            Some(_) if self.security.acl_mode() == acl_mode => return,
            Some(key) => SaltKey(*key),
            None => {
                let mut key = [0; 32];
                key[..16].copy_from_slice((self.new_id)().as_bytes());
                key[16..].copy_from_slice((self.new_id)().as_bytes());
                SaltKey(key)
            }
        };
        self.push(SecurityRecord::SecurityChanged { acl_mode, salt_key });
    }

    fn push(&mut self, record: SecurityRecord) {
        self.security.apply(&record);
        self.records.push(record.into());
    }
}

/// Empty if the change deletes the user.
fn credentials_after(
    name: &str,
    existing: Option<&User>,
    change: &UserChange,
) -> Result<Credentials, ApiError> {
    match (change, existing) {
        (UserChange::Create(all), None) | (UserChange::Replace(all), Some(_)) => Ok(all.clone()),
        (UserChange::Delete, Some(_)) => Ok(Credentials::new()),
        (UserChange::Create(_), Some(_)) => {
            let message =
                format!("user `{name}` exists: `corelog user password` changes its password");
            Err(ApiError::new(ErrorCode::DuplicateResource, message))
        }
        (UserChange::Replace(_) | UserChange::Delete, None) => {
            let message = format!("there is no user `{name}`");
            Err(ApiError::new(ErrorCode::ResourceNotFound, message))
        }
        (UserChange::Update(updates), _) => {
            let mut all = existing
                .map(|it| it.credentials.clone())
                .unwrap_or_default();
            for (mechanism, update) in updates {
                if let Some(credential) = update {
                    all.insert(*mechanism, credential.clone());
                } else if all.remove(mechanism).is_none() {
                    let message = format!("user `{name}` has no credential for {mechanism}");
                    return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
                }
            }
            Ok(all)
        }
    }
}
