//! Turns Kafka's ACLs, users and quotas into Corelog's.

use std::collections::BTreeMap;

use corelog_security::{
    Credentials, QuotaEntity, QuotaKey, QuotaName, QuotaValue, ScramCredential, ScramMechanism,
    SecurityChange, SecurityImage, UserChange,
};

use crate::import::kafka_metadata::KafkaMetadata;
use crate::import::metadata_record::{AclId, KafkaAcl, KafkaEntity};

/// One ACL, user or quota of Kafka.
pub(super) struct Item {
    /// Identifies it across imports. Stored: `broker/docs/on_disk_format.md`.
    pub(super) key: String,
    /// For the log.
    pub(super) name: String,
    pub(super) is_acl: bool,
    /// The valid change that creates it, or why there is none.
    pub(super) change: Result<SecurityChange, String>,
}

impl Item {
    pub(super) fn all_of(kafka: &KafkaMetadata) -> Vec<Self> {
        let acls = kafka.acls.iter().map(|(id, acl)| Self::acl(*id, acl));
        let users = kafka
            .credentials
            .iter()
            .map(|(name, it)| Self::user(name, it));
        let quotas = kafka
            .quotas
            .iter()
            .map(|((entity, key), value)| Self::quota(entity, key, *value));
        acls.chain(users).chain(quotas).collect()
    }

    fn new(name: &str, change: Result<SecurityChange, &str>) -> Self {
        let name = name.replace(char::is_control, "?");
        let change = change
            .map_err(str::to_owned)
            .and_then(|change| match change.validate() {
                Ok(()) => Ok(change),
                Err(error) => Err(error.message.into_owned()),
            });
        Self {
            key: name.clone(),
            name,
            is_acl: false,
            change,
        }
    }

    fn acl(id: AclId, acl: &KafkaAcl) -> Self {
        let item = match acl {
            Ok(acl) => Self::new(
                &format!("ACL {acl}"),
                Ok(SecurityChange::CreateAcl(acl.clone())),
            ),
            Err(name) => Self::new(&format!("ACL {name}"), Err("unknown type or operation")),
        };
        Self {
            key: format!("acl {id}"),
            is_acl: true,
            ..item
        }
    }

    fn user(name: &str, credentials: &BTreeMap<i8, ScramCredential>) -> Self {
        let known = credentials.iter().map(|(code, credential)| {
            let mechanism = ScramMechanism::from_code(*code)?;
            let lengths = [credential.stored_key.len(), credential.server_key.len()];
            (lengths == [mechanism.key_length(); 2]).then(|| (mechanism, credential.clone()))
        });
        let change = known
            .collect::<Option<Credentials>>()
            .map(|all| SecurityChange::User {
                name: name.to_owned(),
                change: UserChange::Create(all),
            });
        Self::new(
            &format!("user {name}"),
            change.ok_or("unknown SCRAM mechanism"),
        )
    }

    fn quota(parts: &KafkaEntity, key: &str, value: f64) -> Self {
        let mut name = format!("quota {key}");
        for (entity_type, part) in parts {
            name.extend([
                " ",
                entity_type,
                "=",
                part.as_deref().unwrap_or("<default>"),
            ]);
        }
        let change = || {
            let mut entity = QuotaEntity::default();
            for (entity_type, part) in parts {
                *entity.part_mut(entity_type)? = Some(QuotaName::new(part.as_deref()));
            }
            let values = [(key.parse::<QuotaKey>().ok()?, Some(QuotaValue::new(value)))].into();
            Some(SecurityChange::Quotas { entity, values })
        };
        Self::new(&name, change().ok_or("unknown quota or entity type"))
    }

    pub(super) fn with_reason(&self, reason: &str) -> String {
        format!("{} ({reason})", self.name)
    }

    pub(super) fn has_no_effect(&self) -> bool {
        match &self.change {
            Ok(SecurityChange::Quotas { values, .. }) => !values.keys().all(|it| it.is_enforced()),
            _ => false,
        }
    }
}

/// What the cluster has in an item's place.
pub(super) enum Presence {
    Absent,
    Equal,
    Different,
}

impl Presence {
    pub(super) fn of(change: &SecurityChange, image: &SecurityImage) -> Self {
        let is_equal = match change {
            SecurityChange::CreateAcl(acl) => image.acls().contains(acl).then_some(true),
            SecurityChange::User {
                name,
                change: UserChange::Create(all),
            } => image.user(name).map(|user| user.credentials == *all),
            SecurityChange::Quotas { entity, values } => values
                .iter()
                .find_map(|(key, value)| Some(image.quotas().get(entity, *key)? == (*value)?)),
            other => unreachable!("an import does not {other}"),
        };
        match is_equal {
            None => Self::Absent,
            Some(true) => Self::Equal,
            Some(false) => Self::Different,
        }
    }
}
