//! A connection's login, for both protocols: which ways its port allows, the SASL exchange, and the
//! session that follows (KIP-368).
//!
//! Invariant: no handler runs before [`Authenticator::admit_request`] has passed, and the
//! connection then has an [`Identity`] that never changes. Its task handles SASL messages
//! itself, so a pipelined request is always judged after the login that precedes it.

mod error;
mod transport;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_authentication::{Account, Exchange, Login, Step, Verifier};
use corelog_config::BrokerConfig;
use corelog_protocol::sasl::{Mechanism, SaslError};
use corelog_runtime::{Instant, now, sleep_until};
use corelog_security::{Principal, Requester};
use corelog_shard::Router;

pub(crate) use self::error::AuthenticationError;
pub(crate) use self::transport::Transport;
use crate::access::Access;
use crate::close::CloseReason;
use crate::server::{ProtocolConnection, Server};

/// The method of a login by client certificate, in metrics and the audit log.
pub(crate) const CERTIFICATE: &str = "SSL";
const ANONYMOUS: &str = "ANONYMOUS";
/// A longer session overflows the 32-bit millisecond timers of some clients.
const MAX_SESSION: Duration = Duration::from_millis(i32::MAX as u64);

pub(crate) struct Authenticator {
    router: Router,
    config: Arc<BrokerConfig>,
    verifier: Arc<Verifier>,
    access: Rc<Access>,
    transport: OnceCell<Transport>,
    /// Set by the first attempt, successful or not. From then on only this mechanism logs in.
    mechanism: Cell<Option<Mechanism>>,
    exchange: RefCell<Option<Exchange>>,
    identity: OnceCell<Identity>,
    expires_at: Cell<Option<Instant>>,
}

/// Who a client is.
#[derive(Clone, PartialEq)]
pub(crate) struct Identity {
    pub(crate) principal: Principal,
    /// Whether passwords may be sent: the connection uses TLS or stays on this machine.
    pub(crate) is_confidential: bool,
    /// `None` without SASL.
    account: Option<Account>,
}

/// A completed login, on its way to another shard.
pub(crate) struct MigratedLogin {
    identity: Identity,
    requester: Arc<Requester>,
    mechanism: Option<Mechanism>,
    expires_at: Option<Instant>,
}

/// The broker's next SASL message.
#[derive(Default)]
pub(crate) struct SaslReply {
    pub(crate) token: Vec<u8>,
    /// Zero during the exchange, and for a session without limit.
    pub(crate) session_lifetime_ms: u32,
}

impl Authenticator {
    pub(crate) fn new<C: ProtocolConnection>(server: &Server<C>, access: &Rc<Access>) -> Self {
        Self {
            router: server.router.clone(),
            config: Arc::clone(&server.config),
            verifier: Arc::clone(&server.options.verifier),
            access: Rc::clone(access),
            transport: OnceCell::new(),
            mechanism: Cell::new(None),
            exchange: RefCell::new(None),
            identity: OnceCell::new(),
            expires_at: Cell::new(None),
        }
    }

    pub(crate) fn set_transport(&self, transport: Transport) {
        self.transport.get_or_init(|| transport);
    }

    pub(crate) fn transport(&self) -> &Transport {
        self.transport
            .get()
            .expect("it is set before the first read")
    }

    pub(crate) fn identity(&self) -> &Identity {
        self.identity
            .get()
            .expect("handlers run only after the login")
    }

    pub(crate) fn is_logged_in(&self) -> bool {
        self.identity.get().is_some()
    }

    pub(crate) fn is_in_exchange(&self) -> bool {
        self.exchange.borrow().is_some()
    }

    pub(crate) fn export_login(&self) -> MigratedLogin {
        MigratedLogin {
            identity: self.identity().clone(),
            requester: self.access.requester().expect("the client has logged in"),
            mechanism: self.mechanism.get(),
            expires_at: self.expires_at.get(),
        }
    }

    /// Continues a session, which is neither counted nor audited as a login.
    pub(crate) fn import_login(&self, login: MigratedLogin) {
        self.identity.get_or_init(|| login.identity);
        self.access.resume(login.requester);
        self.mechanism.set(login.mechanism);
        self.expires_at.set(login.expires_at);
        if self.is_insecure() {
            self.router.metrics().insecure_connections.increment();
        }
    }

    /// The frame size limit, for as long as the client has yet to prove that it may connect.
    pub(crate) fn frame_limit(&self) -> Option<usize> {
        let is_admitted = self.is_logged_in()
            || (self.mechanism.get().is_none() && self.transport().check_without_sasl().is_ok());
        (!is_admitted).then(|| self.max_receive_size())
    }

    fn max_receive_size(&self) -> usize {
        let listener = self.transport().listener();
        self.config.sasl_max_receive_size_on(listener).as_usize()
    }

    /// Checks that a request or push may be served. The first request of a client that has not
    /// tried SASL logs it in by its certificate, or as anonymous.
    #[inline]
    pub(crate) fn admit_request(&self) -> Result<(), CloseReason> {
        match self.identity.get() {
            Some(Identity { account: None, .. }) => Ok(()),
            Some(_) if self.expires_at.get().is_some_and(|end| end <= now()) => {
                Err(CloseReason::SessionExpired)
            }
            Some(_) => self.check_user_exists(),
            None => self
                .log_in_without_sasl()
                .map_err(|error| self.reject(error)),
        }
    }

    /// For idle connections too. Their expiry is not checked: Java's client re-authenticates only
    /// when it has a request.
    pub(crate) fn check_user_exists(&self) -> Result<(), CloseReason> {
        if let Some(identity) = self.identity.get()
            && let Some(Account::Stored { id }) = identity.account
            && self
                .router
                .image()
                .security
                .user(identity.principal.name())
                .is_none_or(|user| user.id != id)
        {
            return Err(CloseReason::UserDeleted(identity.principal.name().into()));
        }
        Ok(())
    }

    #[cold]
    fn log_in_without_sasl(&self) -> Result<(), AuthenticationError> {
        if self.mechanism.get().is_some() {
            return Err(AuthenticationError::OutOfOrder(
                "a request came before the end of the SASL exchange",
            ));
        }
        let transport = self.transport();
        transport.check_without_sasl()?;
        let principal = match transport.certificate() {
            Some(certificate) => self
                .verifier
                .principal_of(transport.listener(), certificate)?,
            None => Principal::anonymous(),
        };
        self.identify(principal, None)?;
        if self.is_insecure() {
            self.router.metrics().insecure_connections.increment();
        }
        Ok(())
    }

    /// Begins a SASL exchange. Only the native protocol passes `first_message`, and so only it
    /// accepts the user `local`.
    pub(crate) fn begin(
        &self,
        mechanism: &str,
        first_message: Option<&[u8]>,
    ) -> Result<(), CloseReason> {
        let (mechanism, exchange) = self
            .choose_exchange(mechanism, first_message)
            .map_err(|error| self.reject(error))?;
        self.mechanism.set(Some(mechanism));
        self.exchange.replace(Some(exchange));
        Ok(())
    }

    fn choose_exchange(
        &self,
        mechanism: &str,
        first_message: Option<&[u8]>,
    ) -> Result<(Mechanism, Exchange), AuthenticationError> {
        let (transport, mechanism) = (self.transport(), mechanism.parse().ok());
        if self.is_in_exchange() {
            return Err(AuthenticationError::OutOfOrder(
                "a SASL exchange began before the last one ended",
            ));
        }
        if self.is_logged_in() && self.mechanism.get() != mechanism {
            return Err(AuthenticationError::IdentityChanged);
        }
        if transport.is_local
            && let Some((mechanism, message)) = mechanism.zip(first_message)
            && let Some(exchange) = Exchange::of_local_user(mechanism, message)
        {
            return Ok((mechanism, exchange));
        }
        let mechanism = transport.check_mechanism(mechanism)?;
        Ok((mechanism, Exchange::new(mechanism)))
    }

    /// Evaluates the client's next SASL message. Every failure takes the same time from here.
    pub(crate) async fn evaluate(&self, message: &[u8]) -> Result<SaslReply, CloseReason> {
        corelog_runtime::tls::login_turn().await;
        let received = now();
        let result = self
            .advance(message)
            .await
            .map_err(|error| self.reject(error));
        if result.is_err() {
            sleep_until(received + self.config.connection_failed_authentication_delay).await;
        }
        result
    }

    async fn advance(&self, message: &[u8]) -> Result<SaslReply, AuthenticationError> {
        let exchange = self.exchange.take().ok_or(AuthenticationError::OutOfOrder(
            "a SASL message came before a mechanism was chosen",
        ))?;
        // A re-authentication is not subject to the frame limit.
        if message.len() > self.max_receive_size() {
            return Err(AuthenticationError::Login(
                SaslError::Malformed("length").into(),
            ));
        }
        let users = Arc::clone(&self.router.image().security);
        let listener = self.transport().listener();
        let step = self.verifier.evaluate(listener, exchange, message, &users);
        let (token, session_lifetime_ms) = match step.await? {
            Step::Challenge(token, exchange) => {
                self.exchange.replace(Some(exchange));
                (token, 0)
            }
            Step::Done(token, login) => (token, self.start_session(login)?),
        };
        Ok(SaslReply {
            token,
            session_lifetime_ms,
        })
    }

    /// Returns the session's lifetime as in [`SaslReply`].
    fn start_session(&self, login: Login) -> Result<u32, AuthenticationError> {
        self.identify(login.principal, Some(login.account))?;
        let max_reauth = |it| self.config.max_reauth_on(self.transport().listener(), it);
        let configured = self
            .mechanism
            .get()
            .map(max_reauth)
            .filter(|it| !it.is_zero());
        let shortest = configured.into_iter().chain(login.valid_for).min();
        let lifetime = shortest.map(|it| it.clamp(Duration::from_millis(1), MAX_SESSION));
        self.expires_at.set(lifetime.map(|it| now() + it));
        Ok(lifetime.map_or(0, |it| it.as_millis() as u32))
    }

    fn identify(
        &self,
        principal: Principal,
        account: Option<Account>,
    ) -> Result<(), AuthenticationError> {
        let transport = self.transport();
        let is_confidential = transport.is_tls || transport.is_local;
        if let Err(again) = self.identity.set(Identity {
            principal,
            is_confidential,
            account,
        }) && again != *self.identity()
        {
            return Err(AuthenticationError::IdentityChanged);
        }
        let is_local_user = account == Some(Account::Local);
        self.access
            .log_in(&self.identity().principal, is_local_user, self.method());
        self.router.metrics().logins.increment(self.method());
        Ok(())
    }

    /// Counts and audits a failure.
    pub(crate) fn reject(&self, error: AuthenticationError) -> CloseReason {
        self.router.metrics().logins_failed.increment(self.method());
        self.access
            .audit_failed_login(self.method(), error.user(), &error);
        CloseReason::Authentication(Box::new(error))
    }

    fn method(&self) -> &'static str {
        match (self.mechanism.get(), self.transport().certificate()) {
            (Some(mechanism), _) => mechanism.name(),
            (None, Some(_)) => CERTIFICATE,
            (None, None) => ANONYMOUS,
        }
    }

    /// Whether the client is served by the protocol PLAINTEXT.
    fn is_insecure(&self) -> bool {
        self.identity.get().is_some_and(|it| it.account.is_none()) && !self.transport().is_tls
    }
}

impl Drop for Authenticator {
    fn drop(&mut self) {
        if self.is_insecure() {
            self.router.metrics().insecure_connections.decrement();
        }
    }
}
