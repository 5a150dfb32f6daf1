//! Users, ACLs and quotas: the records of feature level 5.

use std::sync::Arc;

use corelog_security::{
    Acl, AclMode, Operation, QuotaEntity, QuotaKey, QuotaName, QuotaValue, ResourceType, SaltKey,
    ScramCredential, ScramMechanism, SecurityRecord, User,
};

use super::*;

fn records() -> Vec<(&'static str, MetadataRecord)> {
    let credential = ScramCredential::new(vec![1, 2], vec![3; 32], vec![4; 32], 4096);
    let user = User {
        id: 7,
        credentials: [(ScramMechanism::Sha256, credential)].into(),
    };
    let added = Acl::deny("User:alice", Operation::Write, ResourceType::Topic, "web-");
    let removed = Acl::allow("User:*", Operation::All, ResourceType::Group, "*");
    let entity = QuotaEntity::default().with_user(QuotaName::new(Some("alice")));
    let quota = |value| SecurityRecord::QuotaChanged {
        entity: entity.clone().with_client_id(QuotaName::Default),
        key: QuotaKey::ConsumerByteRate,
        value,
    };
    let settings = |acl_mode| SecurityRecord::SecurityChanged {
        acl_mode,
        salt_key: SaltKey([5; 32]),
    };
    let records = [
        (
            "user_changed",
            SecurityRecord::UserChanged {
                name: "alice".into(),
                user,
            },
        ),
        (
            "user_removed",
            SecurityRecord::UserRemoved { name: "bob".into() },
        ),
        (
            "acl_added",
            SecurityRecord::AclAdded(added.prefixed().with_host("::1")),
        ),
        ("acl_removed", SecurityRecord::AclRemoved(removed)),
        ("quota_removed", quota(None)),
        ("quota_set", quota(Some(QuotaValue::new(1024.0)))),
        ("security_without_mode", settings(None)),
        ("security_changed", settings(Some(AclMode::Enforce))),
    ];
    records.map(|(name, record)| (name, record.into())).into()
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_level_5.hex"),
        records(),
    );
}

#[test]
fn a_snapshot_keeps_the_security_image_and_other_records_share_it() {
    let empty = MetadataImage::empty(BrokerDefaults::default());
    let image = empty.apply(records().iter().map(|(_, it)| it)).unwrap();
    assert_eq!(image.security.to_records().count(), 4);
    assert_eq!(empty.security.to_records().count(), 0);
    assert_eq!(
        empty.apply(&image.to_records()).unwrap().security,
        image.security
    );
    let next = image
        .apply(&[MetadataRecord::KafkaGroupPartitioning])
        .unwrap();
    assert!(Arc::ptr_eq(&next.security, &image.security));
}
