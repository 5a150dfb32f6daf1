//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554). Both respond with one
//! result per user.

use std::collections::BTreeMap;

use corelog_protocol::ErrorCode;
use corelog_protocol::kafka::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use corelog_protocol::kafka::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use corelog_protocol::kafka::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use corelog_security::{Operation, ScramMechanism, SecurityChange, User, UserChange};
use corelog_types::ApiError;

use super::security_admin;
use crate::close::CloseReason;
use crate::kafka::context::{RequestContext, Response};
use crate::security_admin::{credential, duplicate_credential, error_code, error_message};

/// A mechanism's code, and its new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion<'a>>);

pub(in crate::kafka) fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeUserScramCredentialsRequest<'_> = context.decode()?;
    let mut names = request.users.unwrap_or_default();
    let checked = context.access().check_cluster(Operation::Describe);
    let image = context.server().router.image();
    let failed = |user, code, message| DescribeUserScramCredentialsResult {
        user,
        error_code: context.record_error(code),
        error_message: Some(message),
        ..Default::default()
    };
    let results = if checked.is_err() {
        Vec::new()
    } else if names.is_empty() {
        image
            .security
            .users()
            .map(|(name, user)| describe_user(name, user))
            .collect()
    } else {
        names.sort_unstable_by_key(|it| it.name);
        let results = names.chunk_by(|left, right| left == right).map(|equal| {
            let name = equal[0].name;
            match image.security.user(name) {
                _ if equal.len() > 1 => failed(
                    name,
                    ErrorCode::DuplicateResource,
                    "the request names this user twice",
                ),
                None => failed(name, ErrorCode::ResourceNotFound, "there is no such user"),
                Some(user) => describe_user(name, user),
            }
        });
        results.collect()
    };
    Ok(context.reply(&DescribeUserScramCredentialsResponse {
        error_code: context.record_error(error_code(&checked)),
        error_message: error_message(&checked),
        results,
        ..Default::default()
    }))
}

pub(in crate::kafka) async fn alter(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AlterUserScramCredentialsRequest<'_> = context.decode()?;
    let mut users = BTreeMap::<&str, Vec<Alteration<'_>>>::new();
    for it in &request.deletions {
        users.entry(it.name).or_default().push((it.mechanism, None));
    }
    for it in &request.upsertions {
        users
            .entry(it.name)
            .or_default()
            .push((it.mechanism, Some(it)));
    }
    let changes = users.iter().map(|(name, all)| read_change(name, all));
    let results = security_admin(context)
        .alter_each(Operation::Alter, changes, false)
        .await;
    let mut response = AlterUserScramCredentialsResponse::default();
    for (user, result) in users.into_keys().zip(&results) {
        let mut entry = AlterUserScramCredentialsResult::default();
        entry.user = user;
        entry.error_code = context.record_error(error_code(result));
        entry.error_message = error_message(result);
        response.results.push(entry);
    }
    Ok(context.reply(&response))
}

fn read_change(name: &str, alterations: &[Alteration<'_>]) -> Result<SecurityChange, ApiError> {
    let mut updates = BTreeMap::new();
    for &(code, upsertion) in alterations {
        let Some(mechanism) = ScramMechanism::from_code(code) else {
            let message = "the mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512";
            return Err(ApiError::new(ErrorCode::UnsupportedSaslMechanism, message));
        };
        let update = upsertion.map(|it| {
            let iterations = u32::try_from(it.iterations).unwrap_or(0);
            credential(mechanism, it.salted_password, it.salt, iterations)
        });
        if updates.insert(mechanism, update.transpose()?).is_some() {
            return Err(duplicate_credential());
        }
    }
    Ok(SecurityChange::User {
        name: name.to_owned(),
        change: UserChange::Update(updates),
    })
}

fn describe_user<'a>(name: &'a str, user: &User) -> DescribeUserScramCredentialsResult<'a> {
    let infos = user
        .credentials
        .iter()
        .map(|(mechanism, it)| CredentialInfo {
            mechanism: mechanism.code(),
            iterations: i32::try_from(it.iterations).unwrap_or(i32::MAX),
        });
    DescribeUserScramCredentialsResult {
        user: name,
        credential_infos: infos.collect(),
        ..Default::default()
    }
}
