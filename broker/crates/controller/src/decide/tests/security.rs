use corelog_metadata::command::SecurityCommand;
use corelog_metadata::{ACL_RANGES_LEVEL, SECURITY_LEVEL};
use corelog_protocol::ErrorCode::{
    DuplicateResource, InvalidRequest, PolicyViolation, ResourceNotFound, UnacceptableCredential,
};
use corelog_security::ScramMechanism::{Sha256, Sha512};
use corelog_security::SecurityChange::{CreateAcl, DeleteAcls, InitAclMode, SetAclMode};
use corelog_security::{
    Acl, AclFilter, AclMode, Acls, Credentials, Operation, QuotaEntity, QuotaKey, QuotaName,
    QuotaValue, Quotas, ResourceType, ScramCredential, SecurityChange, UserChange,
};

use super::*;
use crate::decide::security::{ACL_BYTES_MAX, COMPARISONS_MAX, QUOTA_BYTES_MAX, USERS_MAX};

fn at_level(level: u16) -> MetadataImage {
    let raised = [MetadataRecord::FeatureLevelRaised { level }];
    image_of_brokers(&[1]).apply(&raised).unwrap()
}

/// For each change, its error or the number of ACLs that it deleted.
fn execute(image: &mut MetadataImage, command: SecurityCommand) -> Vec<Result<usize, ErrorCode>> {
    let (next, Outcome::Security(results)) = run(image, &Command::Security(command)) else {
        panic!("another command's outcome");
    };
    *image = next;
    results
        .into_iter()
        .map(|it| it.map(|acls| acls.len()).map_err(|error| error.code))
        .collect()
}

fn separately(changes: impl IntoIterator<Item = SecurityChange>) -> SecurityCommand {
    SecurityCommand::Alter {
        changes: Vec::from_iter(changes),
        atomic: false,
        validate_only: false,
    }
}

fn alter(image: &mut MetadataImage, change: SecurityChange) -> Result<usize, ErrorCode> {
    execute(image, separately([change]))[0]
}

fn credential(iterations: u32) -> ScramCredential {
    ScramCredential::new(vec![1], vec![2; 32], vec![3; 32], iterations)
}

fn password(iterations: u32) -> Credentials {
    [(Sha256, credential(iterations))].into()
}

fn user(name: &str, change: UserChange) -> SecurityChange {
    SecurityChange::User {
        name: name.to_owned(),
        change,
    }
}

fn new_user(name: &str) -> SecurityChange {
    user(name, UserChange::Create(password(4096)))
}

fn read(topic: &str) -> Acl {
    Acl::allow("User:alice", Operation::Read, ResourceType::Topic, topic)
}

fn entity(user: &str) -> QuotaEntity {
    QuotaEntity::default().with_user(QuotaName::new(Some(user)))
}

fn quota(entity: QuotaEntity, value: f64) -> SecurityChange {
    let values = [(QuotaKey::ProducerByteRate, Some(QuotaValue::new(value)))].into();
    SecurityChange::Quotas { entity, values }
}

#[test]
fn below_the_feature_level_the_receiving_broker_names_the_remedy() {
    let command = Command::Security(separately([new_user("alice")]));
    let outcome =
        |level| outcome_below_feature_level(&BrokerConfig::default(), &at_level(level), &command);
    assert!(format!("{:?}", outcome(SECURITY_LEVEL - 1)).contains("upgrade --finalize"));
    assert_eq!(outcome(SECURITY_LEVEL), None);
    let old = at_level(SECURITY_LEVEL - 1);
    assert_eq!(run(&old, &command).0, old);
}

#[test]
fn a_user_keeps_its_id_until_it_loses_its_last_credential() {
    let image = &mut at_level(SECURITY_LEVEL);
    let replace = || user("a", UserChange::Replace(password(16_384)));
    let update = |mechanism, to| user("a", UserChange::Update([(mechanism, to)].into()));
    let id = |image: &MetadataImage| image.security.user("a").map(|it| it.id);
    assert_eq!(alter(image, replace()), Err(ResourceNotFound));
    assert_eq!(alter(image, new_user("a")), Ok(0));
    let (first, key) = (id(image), *image.security.salt_key().unwrap());
    assert_eq!(alter(image, new_user("a")), Err(DuplicateResource));
    assert_eq!(alter(image, update(Sha512, Some(credential(4096)))), Ok(0));
    assert_eq!(alter(image, replace()), Ok(0));
    assert_eq!(
        alter(image, update(Sha512, None)),
        Err(ResourceNotFound),
        "the old password is gone"
    );
    assert_eq!(id(image), first);
    assert_eq!(alter(image, update(Sha256, None)), Ok(0));
    assert_eq!(id(image), None);
    execute(
        image,
        separately([SetAclMode(AclMode::Report), new_user("a")]),
    );
    assert!(id(image) > first);
    assert_eq!(image.security.salt_key(), Some(&key));
    assert_eq!(image.security.acl_mode(), Some(AclMode::Report));
}

#[test]
fn invalid_changes_write_nothing() {
    let image = &mut at_level(SECURITY_LEVEL);
    let names = ["", "local", "ANONYMOUS", "*", "a\n", &"a".repeat(256)].map(new_user);
    let passwords = [password(4095), password(16_385), Credentials::new()];
    for change in names
        .into_iter()
        .chain(passwords.map(|it| user("a", UserChange::Create(it))))
    {
        assert_eq!(
            alter(image, change.clone()),
            Err(UnacceptableCredential),
            "{change}"
        );
    }
    let acls = [
        read("").prefixed(),
        read(&"t".repeat(1025)),
        read("t").with_host("10.0.0.0/33"),
        Acl::allow("alice", Operation::Read, ResourceType::Topic, "t"),
        Acl::allow("User:a", Operation::Alter, ResourceType::Cluster, "mine"),
    ];
    let values = [0.0, -1.0, 0.5, f64::NAN, f64::INFINITY].map(|it| quota(entity("a"), it));
    let entities = [QuotaEntity::default(), entity("")].map(|it| quota(it, 1.0));
    for change in acls
        .into_iter()
        .map(CreateAcl)
        .chain(values)
        .chain(entities)
    {
        assert_eq!(
            alter(image, change.clone()),
            Err(InvalidRequest),
            "{change}"
        );
    }
    assert_eq!(*image, at_level(SECURITY_LEVEL));
}

#[test]
fn one_failure_discards_the_other_changes_only_of_an_atomic_command() {
    for (atomic, validate_only, first, kept) in [
        (false, false, Ok(0), 1),
        (false, true, Ok(0), 0),
        (true, false, Err(ResourceNotFound), 0),
    ] {
        let image = &mut at_level(SECURITY_LEVEL);
        let changes = vec![CreateAcl(read("t")), user("a", UserChange::Delete)];
        let command = SecurityCommand::Alter {
            changes,
            atomic,
            validate_only,
        };
        assert_eq!(execute(image, command), [first, Err(ResourceNotFound)]);
        assert_eq!(image.security.acls().iter().count(), kept);
    }
}

#[test]
fn a_filter_deletes_one_acl_or_all_that_cover_a_name() {
    let image = &mut at_level(SECURITY_LEVEL);
    let acls = [
        read("ab"),
        read("ab"),
        read("ab").prefixed(),
        read("a").prefixed(),
        read("*"),
        read("a"),
    ];
    execute(image, separately(acls.map(CreateAcl)));
    let filters = [
        AclFilter::from(&read("ab")),
        AclFilter::covering(ResourceType::Topic, "ab"),
    ];
    assert_eq!(
        execute(image, separately(filters.map(DeleteAcls))),
        [Ok(1), Ok(3)]
    );
    assert!(image.security.acls().iter().eq([&read("a")]));
}

#[test]
fn initial_users_are_created_together_and_only_once() {
    let image = &mut at_level(SECURITY_LEVEL);
    let initial = |names: [&str; 2]| SecurityCommand::CreateInitialUsers {
        users: names.map(|name| (name.to_owned(), password(4096))).into(),
        acls: vec![read(names[0])],
    };
    assert_eq!(
        execute(image, initial(["x", "local"])),
        [Err(UnacceptableCredential)]
    );
    assert_eq!(execute(image, initial(["a", "b"])), [Ok(0)]);
    assert_eq!(
        execute(image, initial(["c", "d"])),
        [Err(DuplicateResource)]
    );
    assert!(image.security.users().map(|(name, _)| name).eq(["a", "b"]));
    assert!(image.security.acls().iter().eq([&read("a")]));
}

#[test]
fn users_acls_quotas_and_the_work_of_filters_are_bounded() {
    let image = &mut at_level(SECURITY_LEVEL);
    let mut assert_limit = |limit: usize, change: &dyn Fn(usize) -> SecurityChange| {
        let results = execute(image, separately((0..=limit).map(change)));
        assert_eq!(results[limit - 1..], [Ok(0), Err(PolicyViolation)]);
    };
    let long = |number: usize| format!("{number:06}").repeat(170);
    assert_limit(USERS_MAX, &|it| new_user(&it.to_string()));
    let quotas = QUOTA_BYTES_MAX / Quotas::bytes_of(&entity(&long(0)));
    assert_limit(quotas, &|it| quota(entity(&long(it)), 1.0));
    let acls = ACL_BYTES_MAX / Acls::bytes_of(&read(&long(0)));
    assert_limit(acls, &|it| CreateAcl(read(&long(it))));
    let mut of_groups = AclFilter::default();
    of_groups.resource_type = Some(ResourceType::Group);
    assert_limit(COMPARISONS_MAX.div_ceil(acls), &|_| {
        DeleteAcls(of_groups.clone())
    });
    const { assert!(ACL_BYTES_MAX < crate::store::ENTRY_BYTES_MAX) };
    assert_eq!(alter(image, DeleteAcls(AclFilter::default())), Ok(acls));
}

#[test]
fn a_range_of_addresses_waits_until_every_node_honours_it() {
    let create = |level| {
        alter(
            &mut at_level(level),
            CreateAcl(read("t").with_host("10.0.0.0/8")),
        )
    };
    assert_eq!(create(SECURITY_LEVEL), Err(ErrorCode::UnsupportedVersion));
    assert_eq!(create(ACL_RANGES_LEVEL), Ok(0));
}

#[test]
fn a_brokers_settings_do_not_replace_the_operators_mode() {
    let image = &mut at_level(ACL_RANGES_LEVEL);
    for (change, expected) in [
        (InitAclMode(AclMode::Enforce), AclMode::Enforce),
        (SetAclMode(AclMode::Off), AclMode::Off),
        (InitAclMode(AclMode::Enforce), AclMode::Off),
    ] {
        assert_eq!(alter(image, change), Ok(0));
        assert_eq!(image.security.acl_mode(), Some(expected));
    }
}
