//! The source's ACLs and users.

use corelog_client::ErrorCode;
use corelog_client::security::{Acl, Operation, PatternType, Permission, ResourceType};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_acls::{AclDescription, DescribeAclsResource};
use corelog_protocol::kafka::messages::{
    DescribeAclsRequest, DescribeAclsResponse, DescribeUserScramCredentialsResponse,
};

use super::error::check;
use super::{Request, Source, SourceError};

/// Matches every value, in each field of a filter.
const ANY: i8 = 1;

impl Source {
    /// All ACLs, or `None` if the source has no authorizer. An ACL of an unknown kind is an error,
    /// because it may deny something.
    pub async fn acls(&self) -> Result<Option<Vec<Acl>>, SourceError> {
        let request = Request::DescribeAcls(DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        });
        let response = self.call_any(&request).await?;
        let response: DescribeAclsResponse<'_> = response.decode()?;
        if response.error_code == ErrorCode::SecurityDisabled.code() {
            return Ok(None);
        }
        check(KafkaApi::DescribeAcls, response.error_code)?;
        let mut acls = Vec::new();
        for resource in &response.resources {
            for entry in &resource.acls {
                acls.push(
                    acl_of(resource, entry)
                        .ok_or(SourceError::Invalid("an ACL of an unknown kind"))?,
                );
            }
        }
        Ok(Some(acls))
    }

    /// Without Describe on the cluster, a listing omits the groups that the user may not describe.
    pub async fn may_hide_groups(&self) -> Result<bool, SourceError> {
        match self.acls().await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(true),
            Ok(_) | Err(SourceError::Invalid(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The names of the SCRAM users.
    pub async fn users(&self) -> Result<Vec<String>, SourceError> {
        let response = self.call_any(&Request::DescribeUsers).await?;
        let response: DescribeUserScramCredentialsResponse<'_> = response.decode()?;
        check(KafkaApi::DescribeUserScramCredentials, response.error_code)?;
        Ok(response
            .results
            .iter()
            .map(|it| it.user.to_owned())
            .collect())
    }
}

fn acl_of(resource: &DescribeAclsResource<'_>, entry: &AclDescription<'_>) -> Option<Acl> {
    let operation = Operation::from_id(entry.operation)?;
    let resource_type = ResourceType::from_id(resource.resource_type)?;
    let mut acl = Acl::allow(
        entry.principal,
        operation,
        resource_type,
        resource.resource_name,
    );
    acl.pattern_type = PatternType::from_id(resource.pattern_type)?;
    acl.permission = Permission::from_id(entry.permission_type)?;
    Some(acl.with_host(entry.host))
}
