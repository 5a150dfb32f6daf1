//! The server's side of a login, from the first SASL message or the certificate to a principal.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_protocol::sasl::{
    BearerMessage, ClientFirst, LOCAL_USER, MIN_ITERATIONS, Mechanism, PlainMessage, SaslError,
    ScramCredential, ScramMechanism, ScramServer,
};
use corelog_security::{Principal, SecurityImage};
use futures_util::future::LocalBoxFuture;

use crate::listener_checks::{ListenerChecks, PlainUsers};
use crate::passwords::PasswordChecker;
use crate::subject::subject_of;
use crate::tokens::KeyCaches;
use crate::{InitialUsers, LoginError, SALT_BYTES, SettingError, hex, random_bytes};

/// A broker's means of checking credentials. The default has no threads and accepts only stored
/// users by SCRAM, which suits simulations.
///
/// A `listener` is the one whose prefix applies to the client's port, if any.
#[derive(Default)]
pub struct Verifier {
    listeners: Vec<ListenerChecks>,
    /// For a port that `listeners` lacks.
    unlisted: ListenerChecks,
    needs_stored_users: bool,
    passwords: Option<PasswordChecker>,
    token_keys: KeyCaches,
    initial_users: Option<InitialUsers>,
    local_password: Option<String>,
    /// Derived on first use, since most runs never need it.
    local_credential: OnceLock<ScramCredential>,
}

/// A SASL exchange that waits for the client's next message.
pub struct Exchange(State);

enum State {
    First(Mechanism),
    FirstOfLocalUser,
    Proof(Box<AwaitedProof>),
}

struct AwaitedProof {
    mechanism: ScramMechanism,
    user: String,
    is_local_user: bool,
    server: ScramServer,
}

/// The result of a valid SASL message, with the server's response.
pub enum Step {
    Challenge(Vec<u8>, Exchange),
    Done(Vec<u8>, Login),
}

/// What a client has proved.
#[derive(Debug, PartialEq, Eq)]
pub struct Login {
    pub principal: Principal,
    pub account: Account,
    /// The time until the token expires.
    pub valid_for: Option<Duration>,
}

/// Where a principal is defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Account {
    /// In the metadata. The id tells a user from a deleted one of the same name.
    Stored { id: u64 },
    /// The super user whose password is in the data directory.
    Local,
    /// By the issuer of a token, or in a JAAS configuration.
    External,
}

impl Exchange {
    pub fn new(mechanism: Mechanism) -> Self {
        Self(State::First(mechanism))
    }

    /// The exchange of [`LOCAL_USER`], if `first_message` names it. No other exchange accepts that
    /// user, and this one accepts no other.
    pub fn of_local_user(mechanism: Mechanism, first_message: &[u8]) -> Option<Self> {
        let is_named = mechanism == Mechanism::ScramSha512
            && ClientFirst::parse(first_message).is_ok_and(|it| it.user() == LOCAL_USER);
        is_named.then_some(Self(State::FirstOfLocalUser))
    }
}

impl Verifier {
    /// Reads the files that `config` names, and starts the threads that its mechanisms need.
    pub fn start(config: &BrokerConfig) -> Result<Self, SettingError> {
        let mut token_keys = KeyCaches::default();
        let listeners = ListenerChecks::start_all(config, &mut token_keys)?;
        let checks_stored = listeners
            .iter()
            .any(|it| matches!(it.plain, Some(PlainUsers::Stored)));
        let passwords = checks_stored.then(PasswordChecker::start).transpose();
        let is_used = |&it: &ScramMechanism| config.uses_mechanism(Mechanism::from(it).name());
        Ok(Self {
            listeners,
            unlisted: ListenerChecks::default(),
            needs_stored_users: checks_stored || ScramMechanism::ALL.iter().any(is_used),
            passwords: passwords.map_err(|error| {
                SettingError::new(
                    "sasl.enabled.mechanisms",
                    format!("cannot start the thread for PLAIN: {error}"),
                )
            })?,
            token_keys,
            initial_users: InitialUsers::of(config)?,
            local_password: Some(hex(&random_bytes())),
            local_credential: OnceLock::new(),
        })
    }

    /// This run's password of [`LOCAL_USER`].
    pub fn local_password(&self) -> Option<&str> {
        self.local_password.as_deref()
    }

    /// `None` unless the configuration names some.
    pub fn initial_users(&self) -> Option<&InitialUsers> {
        self.initial_users.as_ref()
    }

    /// Whether a port has a mechanism that only stored users can use.
    pub fn needs_stored_users(&self) -> bool {
        self.needs_stored_users
    }

    /// What keeps valid credentials from being accepted, for `/health`.
    pub fn troubles(&self) -> Vec<String> {
        self.token_keys.troubles().map(str::to_owned).collect()
    }

    fn checks_of(&self, listener: Option<&str>) -> &ListenerChecks {
        let own = self.listeners.iter().find(|it| it.is_for(listener));
        own.unwrap_or(&self.unlisted)
    }

    /// The principal of a certificate that TLS has verified.
    pub fn principal_of(
        &self,
        listener: Option<&str>,
        certificate: &[u8],
    ) -> Result<Principal, LoginError> {
        let subject = subject_of(certificate).ok_or(LoginError::UnreadableSubject)?;
        let name = self.checks_of(listener).mapping_rules.apply(&subject);
        external_principal(name.ok_or(LoginError::NoMappingRule(subject))?)
    }

    /// Evaluates the client's next SASL message.
    pub fn evaluate<'a>(
        &'a self,
        listener: Option<&'a str>,
        exchange: Exchange,
        message: &'a [u8],
        image: &'a SecurityImage,
    ) -> LocalBoxFuture<'a, Result<Step, LoginError>> {
        Box::pin(async move {
            match exchange.0 {
                State::First(Mechanism::Plain) => {
                    self.verify_password(listener, message, image).await
                }
                State::First(Mechanism::OAuthBearer) => self.verify_token(listener, message).await,
                State::First(mechanism) => {
                    let mechanism = mechanism.scram().ok_or(NOT_ENABLED)?;
                    let first = ClientFirst::parse(message)?;
                    let credential = credential_or_decoy(image, first.user(), mechanism);
                    Ok(challenge(first, mechanism, credential, false))
                }
                State::FirstOfLocalUser => {
                    let mechanism = ScramMechanism::Sha512;
                    let password = self.local_password().ok_or(LoginError::UnknownUser)?;
                    let credential = self.local_credential.get_or_init(|| {
                        ScramCredential::from_password(
                            mechanism,
                            password.as_bytes(),
                            &random_bytes(),
                            MIN_ITERATIONS,
                        )
                    });
                    Ok(challenge(
                        ClientFirst::parse(message)?,
                        mechanism,
                        credential.clone(),
                        true,
                    ))
                }
                State::Proof(awaited) => awaited.verify(message, image),
            }
        })
    }

    async fn verify_password(
        &self,
        listener: Option<&str>,
        message: &[u8],
        image: &SecurityImage,
    ) -> Result<Step, LoginError> {
        let PlainMessage { user, password, .. } = PlainMessage::parse(message)?;
        let users = self.checks_of(listener).plain.as_ref().ok_or(NOT_ENABLED)?;
        if let PlainUsers::Jaas(users) = users {
            users.verify(user, password)?;
            let login = Login {
                principal: Principal::user(user),
                account: Account::External,
                valid_for: None,
            };
            return Ok(Step::Done(Vec::new(), login));
        }
        let mechanism = [ScramMechanism::Sha512, ScramMechanism::Sha256]
            .into_iter()
            .find(|&it| image.credential(user, it).is_some())
            .unwrap_or(ScramMechanism::Sha512);
        let credential = credential_or_decoy(image, user, mechanism);
        let checker = self.passwords.as_ref().ok_or(NOT_ENABLED)?;
        let matches = checker.matches(mechanism, &credential, password).await?;
        let login = stored_login(image, user, mechanism)?;
        match matches {
            true => Ok(Step::Done(Vec::new(), login)),
            false => Err(LoginError::WrongPassword {
                user: user.to_owned(),
            }),
        }
    }

    async fn verify_token(
        &self,
        listener: Option<&str>,
        message: &[u8],
    ) -> Result<Step, LoginError> {
        let message = BearerMessage::parse(message)?;
        let validator = self
            .checks_of(listener)
            .tokens
            .as_ref()
            .ok_or(NOT_ENABLED)?;
        let (subject, valid_for) = validator.validate(message.token).await?;
        if message.authorization_id.is_some_and(|id| id != subject) {
            return Err(SaslError::AuthorizationId.into());
        }
        let login = Login {
            principal: external_principal(subject)?,
            account: Account::External,
            valid_for: Some(valid_for),
        };
        Ok(Step::Done(Vec::new(), login))
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

/// Listeners offer only enabled mechanisms, so no client causes this.
const NOT_ENABLED: SaslError = SaslError::Malformed("mechanism");

fn challenge(
    first: ClientFirst,
    mechanism: ScramMechanism,
    credential: ScramCredential,
    is_local_user: bool,
) -> Step {
    let user = first.user().to_owned();
    let (challenge, server) = first.challenge(mechanism, credential, &random_bytes());
    let awaited = AwaitedProof {
        mechanism,
        user,
        is_local_user,
        server,
    };
    Step::Challenge(challenge, Exchange(State::Proof(Box::new(awaited))))
}

impl AwaitedProof {
    fn verify(self, message: &[u8], image: &SecurityImage) -> Result<Step, LoginError> {
        let Self {
            mechanism,
            user,
            is_local_user,
            server,
        } = self;
        if is_local_user {
            let signature = server
                .verify(message)
                .map_err(|_| LoginError::WrongLocalPassword)?;
            let login = Login {
                principal: Principal::user(LOCAL_USER),
                account: Account::Local,
                valid_for: None,
            };
            return Ok(Step::Done(signature, login));
        }
        // Otherwise a client could hold a challenge to use a password after it was changed.
        let is_current = image.credential(&user, mechanism) == Some(server.credential());
        let verified = server.verify(message);
        let login = stored_login(image, &user, mechanism)?;
        match verified {
            Ok(signature) if is_current => Ok(Step::Done(signature, login)),
            Ok(_) | Err(SaslError::ClientProof) => Err(LoginError::WrongPassword { user }),
            Err(error) => Err(error.into()),
        }
    }
}

fn stored_login(
    image: &SecurityImage,
    user: &str,
    mechanism: ScramMechanism,
) -> Result<Login, LoginError> {
    let id = image.user(user).ok_or(LoginError::UnknownUser)?.id;
    if image.credential(user, mechanism).is_none() {
        return Err(LoginError::NoCredential {
            user: user.to_owned(),
            mechanism,
        });
    }
    Ok(Login {
        principal: Principal::user(user),
        account: Account::Stored { id },
        valid_for: None,
    })
}

/// An unknown user gets a credential that no password matches, with the same salt on every broker,
/// so that the challenge does not reveal who exists.
fn credential_or_decoy(
    image: &SecurityImage,
    user: &str,
    mechanism: ScramMechanism,
) -> ScramCredential {
    // Derived for known users too, so that both take as long.
    let mut salt = mechanism.hmac(image.salt_key().unwrap_or(&[0; 32]), user.as_bytes());
    salt.truncate(SALT_BYTES);
    let decoy = ScramCredential::new(salt, Vec::new(), Vec::new(), MIN_ITERATIONS);
    image.credential(user, mechanism).unwrap_or(&decoy).clone()
}

fn external_principal(name: String) -> Result<Principal, LoginError> {
    match is_reserved(&name) {
        true => Err(LoginError::ReservedName(name)),
        false => Ok(Principal::user(&name)),
    }
}

pub(crate) fn is_reserved(name: &str) -> bool {
    ["", "*", LOCAL_USER, Principal::anonymous().name()].contains(&name)
}

#[cfg(test)]
mod tests;
