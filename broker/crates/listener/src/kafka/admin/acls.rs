//! DescribeAcls, CreateAcls and DeleteAcls. All fail with SECURITY_DISABLED.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::create_acls::AclCreationResult;
use corelog_protocol::kafka::messages::delete_acls::DeleteAclsFilterResult;
use corelog_protocol::kafka::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};

use crate::close::CloseReason;
use crate::kafka::call::{RequestContext, Response};

const WHY: Option<&str> = Some("this broker has no accounts: everybody may do everything");

pub(in crate::kafka) fn describe(call: &RequestContext) -> Result<Response, CloseReason> {
    let _: DescribeAclsRequest<'_> = call.decode()?;
    Ok(call.reply(&DescribeAclsResponse {
        error_code: call.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
        ..Default::default()
    }))
}

pub(in crate::kafka) fn create(call: &RequestContext) -> Result<Response, CloseReason> {
    let request: CreateAclsRequest<'_> = call.decode()?;
    let rejected = |_| AclCreationResult {
        error_code: call.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
    };
    Ok(call.reply(&CreateAclsResponse {
        results: request.creations.iter().map(rejected).collect(),
        ..Default::default()
    }))
}

pub(in crate::kafka) fn delete(call: &RequestContext) -> Result<Response, CloseReason> {
    let request: DeleteAclsRequest<'_> = call.decode()?;
    let rejected = |_| DeleteAclsFilterResult {
        error_code: call.record_error(ErrorCode::SecurityDisabled),
        error_message: WHY,
        ..Default::default()
    };
    Ok(call.reply(&DeleteAclsResponse {
        filter_results: request.filters.iter().map(rejected).collect(),
        ..Default::default()
    }))
}
