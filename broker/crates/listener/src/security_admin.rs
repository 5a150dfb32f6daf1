//! Changes of users, ACLs and quotas, shared by both protocols.
//!
//! The controller does not know the client, so they are authorized and audited here.

use std::rc::Rc;

use corelog_metadata::command::{Command, Outcome, SecurityCommand, TopicError};
use corelog_protocol::ErrorCode;
use corelog_security::{
    Acl, CHANGES_MAX, Operation, Principal, ScramCredential, ScramMechanism, SecurityChange,
};
use corelog_types::ApiError;

use crate::access::Access;
use crate::authentication::Identity;
use crate::topics::wrong_outcome;

/// On success, the deleted ACLs.
pub(super) type ChangeResult = Result<Vec<Acl>, ApiError>;

/// Makes changes on behalf of one client. Each method takes the operation on the cluster that its
/// request needs.
pub(super) struct SecurityAdmin {
    access: Rc<Access>,
    accepts_passwords: bool,
}

impl SecurityAdmin {
    pub(super) fn new(access: &Rc<Access>, identity: &Identity) -> Self {
        Self {
            access: Rc::clone(access),
            accepts_passwords: identity.is_confidential,
        }
    }

    /// Kafka accepts passwords on every listener, and its clients choose the node that gets them.
    pub(super) fn for_kafka(access: &Rc<Access>) -> Self {
        Self {
            access: Rc::clone(access),
            accepts_passwords: true,
        }
    }

    /// Makes all changes, or none.
    pub(super) async fn alter_all(
        &self,
        needs: Operation,
        changes: impl ExactSizeIterator<Item = Result<SecurityChange, ApiError>>,
    ) -> ChangeResult {
        self.check_request(needs, changes.len())?;
        let changes = changes.map(|change| self.check_change(change?));
        let changes = changes.collect::<Result<Vec<_>, _>>()?;
        let results = self.execute(changes, Execution::Atomic).await;
        let deleted: Vec<Vec<Acl>> = results.into_iter().collect::<Result<_, _>>()?;
        Ok(deleted.into_iter().flatten().collect())
    }

    /// Makes each change separately. Returns one result per change, in order.
    pub(super) async fn alter_each(
        &self,
        needs: Operation,
        changes: impl ExactSizeIterator<Item = Result<SecurityChange, ApiError>>,
        validate_only: bool,
    ) -> Vec<ChangeResult> {
        if let Err(rejection) = self.check_request(needs, changes.len()) {
            return vec![Err(rejection); changes.len()];
        }
        let mut valid = Vec::new();
        let checks = changes.map(|change| self.check_change(change?).map(|it| valid.push(it)));
        let checks: Vec<Result<(), ApiError>> = checks.collect();
        let execution = match validate_only {
            true => Execution::ValidateOnly,
            false => Execution::Separate,
        };
        let mut results = self.execute(valid, execution).await.into_iter();
        let results = checks.into_iter().filter_map(|check| match check {
            Ok(()) => results.next(),
            Err(rejection) => Some(Err(rejection)),
        });
        results.collect()
    }

    fn check_request(&self, needs: Operation, changes: usize) -> Result<(), ApiError> {
        self.access.check_cluster(needs)?;
        if changes > CHANGES_MAX {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "too many changes in one request: split it",
            ));
        }
        Ok(())
    }

    /// These checks hold in every ACL mode: a password set today is still valid under enforcement.
    fn check_change(&self, change: SecurityChange) -> Result<SecurityChange, ApiError> {
        change.validate()?;
        let SecurityChange::User { name, change: user } = &change else {
            return Ok(change);
        };
        let is_protected = self.access.is_listed_super_user(&Principal::user(name));
        let rejection = if is_protected && !self.access.is_super_user() {
            let message = "only a super user may change a user in `super.users`: log in as one, or use \
                           `corelog --local DIR` on a broker's machine";
            ApiError::new(ErrorCode::ClusterAuthorizationFailed, message)
        } else if !self.accepts_passwords && !user.new_credentials().is_empty() {
            let message = "a password is accepted only over TLS or from the broker's machine. This one was \
                           sent unencrypted: choose another";
            ApiError::new(ErrorCode::UnacceptableCredential, message)
        } else {
            return Ok(change);
        };
        self.access.audit_change(&change, rejection.code);
        Err(rejection)
    }

    async fn execute(
        &self,
        changes: Vec<SecurityChange>,
        execution: Execution,
    ) -> Vec<ChangeResult> {
        if changes.is_empty() {
            return Vec::new();
        }
        let count = changes.len();
        let validate_only = execution == Execution::ValidateOnly;
        let mut audit = (!validate_only).then(|| {
            let descriptions: Vec<String> = changes.iter().map(ToString::to_string).collect();
            self.access.begin_change(descriptions)
        });
        let command = Command::Security(SecurityCommand::Alter {
            changes,
            atomic: execution == Execution::Atomic,
            validate_only,
        });
        let outcome = self.access.router().send_to_controller(command).await;
        if let Err(error) = &outcome
            && let Some(audit) = audit.take()
        {
            audit.fail(error);
        }
        let rejection = |error: TopicError| ApiError::new(error.code, error.message);
        let results: Vec<ChangeResult> = match outcome {
            Ok(Outcome::Security(results)) => results
                .into_iter()
                .map(|it| it.map_err(rejection))
                .collect(),
            other => vec![Err(wrong_outcome(other)); count],
        };
        if let Some(audit) = audit {
            audit.end(results.iter().map(error_code));
            for acl in results.iter().flatten().flatten() {
                self.access
                    .audit_change(format_args!("remove ACL {acl}"), ErrorCode::None);
            }
        }
        results
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Execution {
    Atomic,
    Separate,
    ValidateOnly,
}

/// Derives the keys to store, so that the salted password goes no further than this broker.
pub(super) fn credential(
    mechanism: ScramMechanism,
    salted_password: &[u8],
    salt: &[u8],
    iterations: u32,
) -> Result<ScramCredential, ApiError> {
    if salted_password.len() != mechanism.key_length() {
        let message = "the salted password does not have the length of its mechanism's hash";
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
    }
    Ok(ScramCredential::from_salted_password(
        mechanism,
        salted_password,
        salt,
        iterations,
    ))
}

pub(super) fn duplicate_credential() -> ApiError {
    ApiError::new(
        ErrorCode::DuplicateResource,
        "the request changes one credential twice",
    )
}

pub(super) fn error_code<T>(result: &Result<T, ApiError>) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::None, |it| it.code)
}

pub(super) fn error_message<T>(result: &Result<T, ApiError>) -> Option<&str> {
    result.as_ref().err().map(|it| &*it.message)
}
