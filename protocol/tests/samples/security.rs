//! The messages about users, ACLs and quotas.

use corelog_protocol::native::*;
use corelog_protocol::sasl::ScramMechanism;
use corelog_protocol::security::*;

fn acl() -> Acl {
    Acl::deny("User:alice", Operation::Write, ResourceType::Topic, "web-")
        .prefixed()
        .with_host("::1")
}

fn entity() -> QuotaEntity {
    QuotaEntity::default()
        .with_user(QuotaName::new(Some("alice")))
        .with_client_id(QuotaName::Default)
}

pub(crate) fn describe_users_response() -> DescribeUsersResponse {
    let mut response = DescribeUsersResponse::default();
    response.users = vec![UserDescription::new(
        "alice",
        [(ScramMechanism::Sha512, 8192)],
    )];
    response
}

pub(crate) fn alter_users_request() -> AlterUsersRequest {
    let password = SaltedPassword::new(ScramMechanism::Sha256, b"pencil", b"salt", 2);
    let mut request = AlterUsersRequest::default();
    request.users = vec![
        UserAlteration::new("alice", UserAction::SetPassword, vec![password]),
        UserAlteration::new("bob", UserAction::Delete, Vec::new()),
    ];
    request
}

pub(crate) fn describe_acls_request() -> DescribeAclsRequest {
    let mut request = DescribeAclsRequest::default();
    request.filter = AclFilter::covering(ResourceType::Group, "readers");
    request
}

pub(crate) fn describe_acls_response() -> DescribeAclsResponse {
    let mut response = DescribeAclsResponse::new(vec![acl()], AclMode::Report);
    response.is_mode_recorded = true;
    response.super_users = vec!["User:admin".to_owned()];
    response.allow_if_no_acl = true;
    response
}

pub(crate) fn alter_acls_request() -> AlterAclsRequest {
    let mut request = AlterAclsRequest::default();
    request.deletions = vec![AclFilter::from(&acl())];
    request.creations = vec![acl()];
    request.mode = Some(AclMode::Enforce);
    request
}

pub(crate) fn alter_acls_response() -> AlterAclsResponse {
    let mut response = AlterAclsResponse::default();
    response.deleted = vec![acl()];
    response
}

pub(crate) fn describe_quotas_response() -> DescribeQuotasResponse {
    let mut response = DescribeQuotasResponse::default();
    response.quotas = vec![QuotaDescription::new(
        entity(),
        QuotaKey::RequestPercentage,
        QuotaValue::new(12.5),
    )];
    response
}

pub(crate) fn alter_quotas_request() -> AlterQuotasRequest {
    let mut request = AlterQuotasRequest::default();
    request.quotas = vec![
        QuotaAlteration::new(
            entity(),
            QuotaKey::ProducerByteRate,
            Some(QuotaValue::new(1024.0)),
        ),
        QuotaAlteration::new(entity(), QuotaKey::ConsumerByteRate, None),
    ];
    request
}
