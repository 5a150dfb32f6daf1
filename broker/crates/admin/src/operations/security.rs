//! Describes and alters users, ACLs and quotas.
//!
//! The controller does not know the client, so changes are authorized and audited here.

use corelog_listener::Access;
use corelog_metadata::command::{Command, Outcome, SecurityCommand};
use corelog_protocol::ErrorCode;
use corelog_security::{
    Acl, CHANGES_MAX, Operation, Principal, ScramCredential, ScramMechanism, SecurityChange,
};
use corelog_shard::LocalImage;
use corelog_types::ApiError;

use super::wrong_outcome;
use crate::errors::{command_error, error_code, item_error};

/// A request's changes. They are translated only after its right and its size are checked.
pub(crate) type Changes<'a> =
    &'a mut dyn ExactSizeIterator<Item = Result<SecurityChange, ApiError>>;

/// On success, the deleted ACLs.
pub(crate) type ChangeResult = Result<Vec<Acl>, ApiError>;

/// Returns the image from which the client may read users and ACLs.
pub(crate) fn users_and_acls(access: &Access) -> Result<LocalImage, ApiError> {
    access.check_cluster(Operation::Describe)?;
    Ok(access.router().image())
}

/// Returns the image from which the client may read quotas.
pub(crate) fn quotas(access: &Access) -> Result<LocalImage, ApiError> {
    access.check_cluster(Operation::DescribeConfigs)?;
    Ok(access.router().image())
}

/// Makes changes of one kind on behalf of one client.
pub(crate) struct SecurityAdmin<'a> {
    access: &'a Access,
    /// The operation on the cluster that these changes need.
    needs: Operation,
    accepts_passwords: bool,
}

impl<'a> SecurityAdmin<'a> {
    pub(crate) fn for_users(access: &'a Access, accepts_passwords: bool) -> Self {
        Self {
            access,
            needs: Operation::Alter,
            accepts_passwords,
        }
    }

    pub(crate) fn for_acls(access: &'a Access) -> Self {
        Self {
            access,
            needs: Operation::Alter,
            accepts_passwords: false,
        }
    }

    pub(crate) fn for_quotas(access: &'a Access) -> Self {
        Self {
            access,
            needs: Operation::AlterConfigs,
            accepts_passwords: false,
        }
    }

    /// Makes all changes, or none.
    pub(crate) async fn alter_all(&self, changes: Changes<'_>) -> ChangeResult {
        self.check_request(changes.len())?;
        let changes = changes.map(|change| self.check_change(change?));
        let changes = changes.collect::<Result<Vec<_>, _>>()?;
        let results = self.execute(changes, Execution::Atomic).await;
        let deleted: Vec<Vec<Acl>> = results.into_iter().collect::<Result<_, _>>()?;
        Ok(deleted.into_iter().flatten().collect())
    }

    /// Makes each change separately. Returns one result per change, in order.
    pub(crate) async fn alter_each(
        &self,
        changes: Changes<'_>,
        validate_only: bool,
    ) -> Vec<ChangeResult> {
        if let Err(rejection) = self.check_request(changes.len()) {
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

    fn check_request(&self, changes: usize) -> Result<(), ApiError> {
        self.access.check_cluster(self.needs)?;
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
        let results: Vec<ChangeResult> = match outcome {
            Ok(Outcome::Security(results)) => results
                .into_iter()
                .map(|it| it.map_err(item_error))
                .collect(),
            Ok(other) => wrong_outcome(&other),
            Err(error) => vec![Err(command_error(error)); count],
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
pub(crate) fn credential(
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

pub(crate) fn duplicate_credential() -> ApiError {
    ApiError::new(
        ErrorCode::DuplicateResource,
        "the request changes one credential twice",
    )
}
