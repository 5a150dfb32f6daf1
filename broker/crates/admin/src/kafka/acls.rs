//! DescribeAcls, CreateAcls and DeleteAcls.

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_acls::{AclCreation, AclCreationResult};
use corelog_protocol::kafka::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use corelog_protocol::kafka::messages::describe_acls::{AclDescription, DescribeAclsResource};
use corelog_protocol::kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use corelog_security::{
    Acl, AclFilter, AclMode, Operation, PatternFilter, PatternType, Permission, ResourceType,
    SecurityChange,
};
use corelog_types::ApiError;

use crate::errors::{error_code, error_message};
use crate::operations::security::{self, ChangeResult, Changes, SecurityAdmin};

/// In a filter, matches every value of an enum.
const ANY: i8 = 1;

pub(super) fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeAclsRequest<'_> = context.decode()?;
    let filter = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let checked = check_enabled(context)
        .and_then(|()| security::users_and_acls(context.access()))
        .and_then(|image| Ok((image, read_filter(&filter)?)));
    let acls: Vec<&Acl> = checked
        .iter()
        .flat_map(|(image, filter)| image.security.acls().matching(filter))
        .collect();
    let patterns = acls.chunk_by(|left, right| {
        (left.resource_type, left.pattern_type, &left.resource_name)
            == (
                right.resource_type,
                right.pattern_type,
                &right.resource_name,
            )
    });
    Ok(context.reply(&DescribeAclsResponse {
        error_code: context.record_error(error_code(&checked)),
        error_message: error_message(&checked),
        resources: patterns.map(describe_pattern).collect(),
        ..Default::default()
    }))
}

pub(super) async fn create(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: CreateAclsRequest<'_> = context.decode()?;
    let mut changes = request
        .creations
        .iter()
        .map(|it| read_acl(it).map(SecurityChange::CreateAcl));
    let results = alter(context, &mut changes).await;
    let results = results.iter().map(|result| AclCreationResult {
        error_code: context.record_error(error_code(result)),
        error_message: error_message(result),
    });
    Ok(context.reply(&CreateAclsResponse {
        results: results.collect(),
        ..Default::default()
    }))
}

pub(super) async fn delete(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteAclsRequest<'_> = context.decode()?;
    let mut changes = request
        .filters
        .iter()
        .map(|it| read_filter(it).map(SecurityChange::DeleteAcls));
    let results = alter(context, &mut changes).await;
    let results = results.iter().map(|result| DeleteAclsFilterResult {
        error_code: context.record_error(error_code(result)),
        error_message: error_message(result),
        matching_acls: result.iter().flatten().map(describe_deleted).collect(),
    });
    Ok(context.reply(&DeleteAclsResponse {
        filter_results: results.collect(),
        ..Default::default()
    }))
}

async fn alter(context: &RequestContext, changes: Changes<'_>) -> Vec<ChangeResult> {
    match check_enabled(context) {
        Ok(()) => {
            let admin = SecurityAdmin::for_acls(context.access());
            admin.alter_each(changes, false).await
        }
        Err(rejection) => vec![Err(rejection); changes.len()],
    }
}

/// Responds like a Kafka without an authorizer, unless the operator chose the mode `off` for a
/// cluster that is being secured. Kafka's tools cannot show the mode, so their users would take an
/// accepted or listed ACL for an enforced one.
fn check_enabled(context: &RequestContext) -> Result<(), ApiError> {
    let security = &context.router().image().security;
    let is_chosen = security.acl_mode().is_some();
    if !is_chosen && context.config().acls_need_cluster_secret() {
        return Err(ApiError::new(
            ErrorCode::SecurityDisabled,
            "a client could bypass ACLs by acting as a node: give every node the same \
             `cluster.secret`, and then remove `cluster.secret.previous`",
        ));
    }
    if context.access().acl_mode() != AclMode::Off
        || (is_chosen && (context.config().is_secured() || !security.acls().is_empty()))
    {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::SecurityDisabled,
        "ACLs are off: `authorizer.class.name` or `corelog acl mode` turns them on",
    ))
}

fn read_acl(creation: &AclCreation<'_>) -> Result<Acl, ApiError> {
    let mut acl = Acl::allow(
        creation.principal,
        valid(Operation::from_id(creation.operation), "invalid operation")?,
        valid(
            ResourceType::from_id(creation.resource_type),
            "invalid resource type",
        )?,
        creation.resource_name,
    );
    acl.pattern_type = valid(
        PatternType::from_id(creation.resource_pattern_type),
        "an ACL is literal or prefixed",
    )?;
    acl.permission = valid(
        Permission::from_id(creation.permission_type),
        "an ACL allows or denies",
    )?;
    Ok(acl.with_host(creation.host))
}

fn read_filter(wire: &DeleteAclsFilter<'_>) -> Result<AclFilter, ApiError> {
    const UNKNOWN: &str = "the filter has an unknown type, operation or permission";

    fn or_any<T>(id: i8, from_id: fn(i8) -> Option<T>) -> Result<Option<T>, ApiError> {
        (id != ANY).then(|| valid(from_id(id), UNKNOWN)).transpose()
    }

    let mut filter = AclFilter::default();
    filter.resource_type = or_any(wire.resource_type_filter, ResourceType::from_id)?;
    filter.pattern = valid(PatternFilter::from_id(wire.pattern_type_filter), UNKNOWN)?;
    filter.resource_name = wire.resource_name_filter.map(str::to_owned);
    filter.principal = wire.principal_filter.map(str::to_owned);
    filter.host = wire.host_filter.map(str::to_owned);
    filter.operation = or_any(wire.operation, Operation::from_id)?;
    filter.permission = or_any(wire.permission_type, Permission::from_id)?;
    Ok(filter)
}

fn valid<T>(value: Option<T>, message: &'static str) -> Result<T, ApiError> {
    value.ok_or_else(|| ApiError::new(ErrorCode::InvalidRequest, message))
}

/// `acls` is not empty, and has one resource pattern.
fn describe_pattern<'a>(acls: &[&'a Acl]) -> DescribeAclsResource<'a> {
    let entries = acls.iter().map(|&acl| AclDescription {
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation.id(),
        permission_type: acl.permission.id(),
    });
    DescribeAclsResource {
        resource_type: acls[0].resource_type.id(),
        resource_name: &acls[0].resource_name,
        pattern_type: acls[0].pattern_type.id(),
        acls: entries.collect(),
    }
}

fn describe_deleted(acl: &Acl) -> DeleteAclsMatchingAcl<'_> {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type.id(),
        resource_name: &acl.resource_name,
        pattern_type: acl.pattern_type.id(),
        principal: &acl.principal,
        host: &acl.host,
        operation: acl.operation.id(),
        permission_type: acl.permission.id(),
        ..Default::default()
    }
}
