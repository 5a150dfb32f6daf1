//! Encodes and decodes the records about users, ACLs and quotas.

use corelog_security::{
    Acl, AclMode, Credentials, Operation, PatternType, Permission, QuotaEntity, QuotaKey,
    QuotaName, QuotaValue, ResourceType, SaltKey, ScramCredential, ScramMechanism, SecurityRecord,
    User,
};
use corelog_types::{Field, put_count};

use super::reader::Reader;
use super::{Kind, RecordError};

/// In place of an ACL mode's id.
const NO_MODE: i8 = 0;

pub(super) fn write(record: &SecurityRecord, out: &mut Vec<u8>) -> Kind {
    match record {
        SecurityRecord::UserChanged { name, user } => {
            name.put(out);
            user.id.put(out);
            put_count(user.credentials.len(), out);
            for (mechanism, credential) in &user.credentials {
                out.push(mechanism.code().cast_unsigned());
                credential.salt.put(out);
                credential.stored_key.put(out);
                credential.server_key.put(out);
                credential.iterations.put(out);
            }
            Kind::UserChanged
        }
        SecurityRecord::UserRemoved { name } => {
            name.put(out);
            Kind::UserRemoved
        }
        SecurityRecord::AclAdded(acl) => {
            write_acl(acl, out);
            Kind::AclAdded
        }
        SecurityRecord::AclRemoved(acl) => {
            write_acl(acl, out);
            Kind::AclRemoved
        }
        SecurityRecord::QuotaChanged { entity, key, value } => {
            for part in [&entity.user, &entity.client_id, &entity.ip] {
                part.as_ref()
                    .map(|it| it.name().map(str::to_owned))
                    .put(out);
            }
            out.push(key.id().cast_unsigned());
            value.map(|it| it.get().to_bits()).put(out);
            Kind::QuotaChanged
        }
        SecurityRecord::SecurityChanged { acl_mode, salt_key } => {
            out.push(acl_mode.map_or(NO_MODE, AclMode::id).cast_unsigned());
            salt_key.0.put(out);
            Kind::SecurityChanged
        }
    }
}

fn write_acl(acl: &Acl, out: &mut Vec<u8>) {
    acl.principal.put(out);
    out.push(acl.operation.id().cast_unsigned());
    out.push(acl.resource_type.id().cast_unsigned());
    acl.resource_name.put(out);
    out.push(acl.pattern_type.id().cast_unsigned());
    acl.host.put(out);
    out.push(acl.permission.id().cast_unsigned());
}

pub(super) fn read_acl(body: &mut Reader<'_>) -> Result<Acl, RecordError> {
    let mut acl = Acl::allow(
        &body.get::<String>("principal")?,
        read_id(body, "operation", Operation::from_id)?,
        read_id(body, "resource type", ResourceType::from_id)?,
        &body.get::<String>("resource name")?,
    );
    acl.pattern_type = read_id(body, "pattern type", PatternType::from_id)?;
    acl.host = body.get("host")?;
    acl.permission = read_id(body, "permission", Permission::from_id)?;
    Ok(acl)
}

pub(super) fn read_user(body: &mut Reader<'_>) -> Result<SecurityRecord, RecordError> {
    let name = body.get("user name")?;
    let id = body.get("user id")?;
    let mut credentials = Credentials::new();
    for _ in 0..body.count("number of credentials", 17)? {
        let mechanism = read_id(body, "SCRAM mechanism", ScramMechanism::from_code)?;
        let credential = ScramCredential::new(
            body.get::<Vec<u8>>("salt")?,
            body.get::<Vec<u8>>("stored key")?,
            body.get::<Vec<u8>>("server key")?,
            body.get("iterations")?,
        );
        credentials.insert(mechanism, credential);
    }
    let user = User { id, credentials };
    Ok(SecurityRecord::UserChanged { name, user })
}

pub(super) fn read_quota(body: &mut Reader<'_>) -> Result<SecurityRecord, RecordError> {
    let mut entity = QuotaEntity::default();
    for part in [&mut entity.user, &mut entity.client_id, &mut entity.ip] {
        let name = body.get::<Option<Option<String>>>("quota entity")?;
        *part = name.map(|it| QuotaName::new(it.as_deref()));
    }
    let key = read_id(body, "quota key", QuotaKey::from_id)?;
    let bits = body.get::<Option<u64>>("quota value")?;
    let value = bits.map(f64::from_bits).map(QuotaValue::new);
    Ok(SecurityRecord::QuotaChanged { entity, key, value })
}

pub(super) fn read_settings(body: &mut Reader<'_>) -> Result<SecurityRecord, RecordError> {
    let acl_mode = read_id(body, "ACL mode", |id| match id {
        NO_MODE => Some(None),
        _ => AclMode::from_id(id).map(Some),
    })?;
    let salt_key = SaltKey(body.get("salt key")?);
    Ok(SecurityRecord::SecurityChanged { acl_mode, salt_key })
}

fn read_id<T>(
    body: &mut Reader<'_>,
    what: &'static str,
    from_id: fn(i8) -> Option<T>,
) -> Result<T, RecordError> {
    let id = body.get::<u8>(what)?;
    let found = i64::from(id);
    from_id(id.cast_signed()).ok_or(RecordError::OutOfRange { what, found })
}
