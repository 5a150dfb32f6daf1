//! What a connection may do, and how fast. `broker/docs/authorization.md` lists each request's rights.
//!
//! Every question is answered from the shard's current image, so a withdrawn right ends as soon as
//! the shard has applied the change. A `check` is for a resource that the client named: a denial is
//! audited and counted. A `may` filters lists, silently.
//!
//! Handlers check a name before they tell whether it exists.

mod buckets;
mod changes;
mod checks;
#[cfg(test)]
mod tests;
mod throttle;
mod topics;
mod usage;

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_protocol::ErrorCode;
use corelog_runtime::Semaphore;
use corelog_security::{AclMode, Grants, Principal, Requester};
use corelog_shard::Router;

pub use buckets::QuotaBuckets;
pub use changes::PendingChange;
pub(crate) use throttle::{Throttle, Traffic};

use crate::ListenerOptions;
use crate::audit::{Action, AuditLog, Event, bounded};

/// What the connections of one listener on one shard share.
pub(crate) struct Authorizer {
    router: Router,
    config: Arc<BrokerConfig>,
    default_mode: AclMode,
    /// Otherwise only while the ACL mode is not `off`.
    is_always_audited: bool,
    grants: RefCell<Grants>,
    buckets: Arc<QuotaBuckets>,
    /// The total behind the metric, which counts whole seconds.
    throttled: Cell<Duration>,
    pub(crate) audit_log: Rc<AuditLog>,
}

impl Authorizer {
    pub(crate) fn new(
        router: &Router,
        config: &Arc<BrokerConfig>,
        options: &ListenerOptions,
    ) -> Rc<Self> {
        Rc::new(Self {
            router: router.clone(),
            config: Arc::clone(config),
            default_mode: match config.enforces_acls_by_default() {
                true => AclMode::Enforce,
                false => AclMode::Off,
            },
            is_always_audited: config.is_secured() || options.audit_file.is_some(),
            grants: RefCell::default(),
            buckets: Arc::clone(&options.quota_buckets),
            throttled: Cell::default(),
            audit_log: AuditLog::new(options.audit_file.clone(), Rc::clone(router.metrics())),
        })
    }
}

/// One connection's rights and quotas. It has no rights before its login.
pub struct Access {
    authorizer: Rc<Authorizer>,
    protocol: &'static str,
    address: IpAddr,
    requester: OnceCell<Arc<Requester>>,
    client_id: RefCell<String>,
    quotas: RefCell<throttle::ResolvedQuotas>,
    has_waited_to_fetch: Cell<bool>,
    /// Held by an offset commit until its place in the coordinator's queue is fixed.
    pub(crate) commit_order: Semaphore,
    pub(crate) usage: usage::UsageCounters,
    /// Its id among the shard's clients.
    client_number: u64,
}

impl Access {
    pub(crate) fn new(
        authorizer: &Rc<Authorizer>,
        protocol: &'static str,
        peer: SocketAddr,
    ) -> Rc<Self> {
        Rc::new_cyclic(|this: &Weak<Self>| Self {
            usage: usage::UsageCounters::default(),
            client_number: authorizer.router.clients().add(this.clone()),
            authorizer: Rc::clone(authorizer),
            protocol,
            address: peer.ip().to_canonical(),
            requester: OnceCell::new(),
            client_id: RefCell::default(),
            quotas: RefCell::default(),
            has_waited_to_fetch: Cell::new(false),
            commit_order: Semaphore::new(1),
        })
    }

    #[inline]
    pub fn router(&self) -> &Router {
        &self.authorizer.router
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.authorizer.config
    }

    /// Audits a log-in. The first call fixes the connection's principal.
    pub(crate) fn log_in(&self, principal: &Principal, is_local_user: bool, method: &'static str) {
        self.requester.get_or_init(|| {
            Arc::new(Requester {
                principal: principal.clone(),
                address: self.address,
                is_super_user: is_local_user || self.is_listed_super_user(principal),
                default_mode: self.authorizer.default_mode,
                allow_if_no_acl: self.authorizer.config.allow_everyone_if_no_acl_found,
            })
        });
        if self.is_audited() {
            let outcome = if principal.is_anonymous() {
                "anonymous"
            } else {
                "succeeded"
            };
            let event = self.event(
                Action::Login {
                    method,
                    reason: None,
                },
                outcome,
            );
            self.authorizer.audit_log.count(event);
        }
    }

    /// Takes the principal of a connection that logged in on another shard.
    pub(crate) fn resume(&self, requester: Arc<Requester>) {
        self.requester.get_or_init(|| requester);
    }

    /// `user` must be one that exists: an unknown name may be a mistyped password.
    pub(crate) fn audit_failed_login(
        &self,
        method: &'static str,
        user: Option<&str>,
        reason: &dyn Display,
    ) {
        if self.is_audited() {
            let reason = Some(bounded(reason));
            let mut event = self.event(Action::Login { method, reason }, "failed");
            event.principal = user
                .map(|it| bounded(Principal::user(it)))
                .or(event.principal);
            self.authorizer.audit_log.count(event);
        }
    }

    /// `what` must hold no secret.
    pub fn audit_change(&self, what: impl Display, outcome: ErrorCode) {
        if self.is_audited() {
            let action = Action::Change {
                what: bounded(what),
            };
            let log = &self.authorizer.audit_log;
            match outcome {
                // Never merged with an equal event, because the order of changes matters.
                ErrorCode::None => log.write(&self.event(action, "succeeded"), 1),
                error => log.count(self.event(action, error.name())),
            }
        }
    }

    #[inline]
    pub(crate) fn set_client_id(&self, client_id: &str) {
        if *self.client_id.borrow() != client_id {
            self.router().clients().collect(self);
            client_id.clone_into(&mut self.client_id.borrow_mut());
            self.quotas.take();
        }
    }

    #[inline]
    pub(crate) fn client_id(&self) -> Ref<'_, str> {
        Ref::map(self.client_id.borrow(), String::as_str)
    }

    /// For a coordinator, which matches subscription patterns on the client's behalf.
    pub(crate) fn requester(&self) -> Option<Arc<Requester>> {
        self.requester.get().cloned()
    }

    pub fn is_super_user(&self) -> bool {
        self.requester.get().is_some_and(|it| it.is_super_user)
    }

    pub fn is_listed_super_user(&self, principal: &Principal) -> bool {
        self.authorizer
            .config
            .super_users()
            .any(|it| it == principal.as_str())
    }

    /// The mode in force on this broker.
    #[inline]
    pub fn acl_mode(&self) -> AclMode {
        let recorded = self.router().with_image(|image| image.security.acl_mode());
        recorded.unwrap_or(self.authorizer.default_mode)
    }

    #[inline]
    fn is_enforced(&self) -> bool {
        !matches!(self.acl_mode(), AclMode::Off | AclMode::Report)
    }

    pub fn is_audited(&self) -> bool {
        self.authorizer.is_always_audited || self.acl_mode() != AclMode::Off
    }

    fn event(&self, action: Action, outcome: &'static str) -> Event {
        Event {
            action,
            outcome,
            principal: self.requester.get().map(|it| bounded(&it.principal)),
            address: self.address,
            client_id: bounded(self.client_id.borrow()),
            protocol: self.protocol,
        }
    }
}
