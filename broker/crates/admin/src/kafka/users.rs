//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554). Both respond with one
//! result per user.

use std::collections::BTreeMap;

use corelog_collections::DynSort;
use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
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
use corelog_security::{ScramMechanism, SecurityChange, User, UserChange};
use corelog_types::ApiError;

use crate::errors::{error_code, error_message};
use crate::operations::security::{self, SecurityAdmin, credential, duplicate_credential};

/// A mechanism's code, and its new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion<'a>>);

pub(super) fn describe(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeUserScramCredentialsRequest<'_> = context.decode()?;
    let mut names = request.users.unwrap_or_default();
    let checked = security::users_and_acls(context.access());
    let failed = |user, code, message| DescribeUserScramCredentialsResult {
        user,
        error_code: context.record_error(code),
        error_message: Some(message),
        ..Default::default()
    };
    let results = match &checked {
        Err(_) => Vec::new(),
        Ok(image) if names.is_empty() => image
            .security
            .users()
            .map(|(name, user)| describe_user(name, user))
            .collect(),
        Ok(image) => {
            names.dyn_sort_by_key(|it| it.name);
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
        }
    };
    Ok(context.reply(&DescribeUserScramCredentialsResponse {
        error_code: context.record_error(error_code(&checked)),
        error_message: error_message(&checked),
        results,
        ..Default::default()
    }))
}

pub(super) async fn alter(context: &RequestContext) -> Result<Response, CloseReason> {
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
    let mut changes = users.iter().map(|(name, all)| read_change(name, all));
    // Kafka accepts passwords on every listener, and its clients choose the node that gets them.
    let admin = SecurityAdmin::for_users(context.access(), true);
    let results = admin.alter_each(&mut changes, false).await;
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
