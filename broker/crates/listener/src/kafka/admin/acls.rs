//! DescribeAcls, CreateAcls and DeleteAcls. All fail with SECURITY_DISABLED.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_acls::AclCreationResult;
use corelog_protocol::kafka::messages::delete_acls::DeleteAclsFilterResult;
use corelog_protocol::kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};

const WHY: Option<&str> = Some("this broker has no accounts: everybody may do everything");

pub(in crate::kafka) fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let _: DescribeAclsRequest<'_> = context.decode()?;
    Ok(context.reply(&DescribeAclsResponse {
        error_code: context.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
        ..Default::default()
    }))
}

pub(in crate::kafka) fn create(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: CreateAclsRequest<'_> = context.decode()?;
    let rejected = |_| AclCreationResult {
        error_code: context.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
    };
    Ok(context.reply(&CreateAclsResponse {
        results: request.creations.iter().map(rejected).collect(),
        ..Default::default()
    }))
}

pub(in crate::kafka) fn delete(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteAclsRequest<'_> = context.decode()?;
    let rejected = |_| DeleteAclsFilterResult {
        error_code: context.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
        ..Default::default()
    };
    Ok(context.reply(&DeleteAclsResponse {
        filter_results: request.filters.iter().map(rejected).collect(),
        ..Default::default()
    }))
}
