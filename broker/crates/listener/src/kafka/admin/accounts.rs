//! DescribeUserScramCredentials and DescribeClientQuotas. There are no users or quotas.

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::describe_user_scram_credentials::DescribeUserScramCredentialsResult;
use corelog_protocol::kafka::messages::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};

use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};

/// The most users per request.
const NAMES_MAX: usize = 2000;

pub(in crate::kafka) fn describe_users(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeUserScramCredentialsRequest<'_> = context.decode()?;
    let users = request.users.unwrap_or_default();
    if users.len() > NAMES_MAX {
        return Ok(context.reply(&DescribeUserScramCredentialsResponse {
            error_code: context.record_error(ErrorCode::InvalidRequest),
            error_message: Some("too many users in one request: split it"),
            ..Default::default()
        }));
    }
    let users = users.iter();
    let results = users.map(|user| DescribeUserScramCredentialsResult {
        user: user.name,
        error_code: context.record_error(ErrorCode::ResourceNotFound),
        error_message: Some("there is no such user: this broker has no accounts"),
        ..Default::default()
    });
    Ok(context.reply(&DescribeUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    }))
}

pub(in crate::kafka) fn describe_quotas(context: &RequestContext) -> Result<Response, CloseReason> {
    let _: DescribeClientQuotasRequest<'_> = context.decode()?;
    Ok(context.reply(&DescribeClientQuotasResponse {
        entries: Some(Vec::new()),
        ..Default::default()
    }))
}
