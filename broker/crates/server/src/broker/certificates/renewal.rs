//! Refuses new key files that would lock out a client or node that the present ones serve.
//!
//! A start has nothing to compare with, so a restart makes any change that is refused here.

use std::collections::BTreeSet;
use std::slice;

use corelog_config::{BrokerConfig, TlsSettings};
use corelog_protocol::tls::{Certificate, Trust};

use super::files::Loaded;
use super::unix_seconds;
use super::warnings::missing_names;

const CHANGE_OF_AUTHORITY: &str = "To change the authority, first add the new one to all \
    truststores, then replace the certificates, and then remove the old one";

/// What depends on one set of key files.
#[derive(Default)]
pub(super) struct RenewalChecks {
    /// The advertised hosts, which the certificate should name.
    pub(super) hosts: BTreeSet<String>,
    allows_san_changes: bool,
    is_between_nodes: bool,
    /// Whether this node presents the certificate when it calls others.
    is_login: bool,
}

impl RenewalChecks {
    pub(super) fn new(
        config: &BrokerConfig,
        settings: &TlsSettings,
        hosts: BTreeSet<String>,
    ) -> Self {
        let is_between_nodes = config.is_tls_between_nodes(settings);
        Self {
            hosts,
            allows_san_changes: settings.allows_san_changes,
            is_between_nodes,
            is_login: is_between_nodes
                && config
                    .node_logins()
                    .is_some_and(|it| it.need_certificates()),
        }
    }

    /// `was_trusted` tells of the time when `old` was loaded, since it may have expired meanwhile.
    pub(super) fn check(
        &self,
        old: &Loaded,
        new: &Loaded,
        was_trusted: bool,
    ) -> Result<(), String> {
        let problem = self.problem_of_keystore(old, new, was_trusted);
        let setting = &new.keystore.setting;
        let problem = problem.map(|it| format!("the new certificate of `{setting}` {it}"));
        match problem.or_else(|| self.problem_between_nodes(old, new)) {
            Some(problem) => Err(format!(
                "{problem}. A restart loads the new files regardless, so restart only if the change is \
                 deliberate"
            )),
            None => Ok(()),
        }
    }

    fn problem_of_keystore(&self, old: &Loaded, new: &Loaded, was_trusted: bool) -> Option<String> {
        if new.chain() == old.chain() {
            return None;
        }
        wrong_dates(old, new)
            .or_else(|| self.lost_names(old.own(), new.own()))
            .or_else(|| self.lost_usage(old.own(), new.own()))
            .or_else(|| broken_chain(old, new, was_trusted))
    }

    /// Clients may bootstrap by any name, such as that of a load balancer (KIP-978).
    fn lost_names(&self, old: &Certificate, new: &Certificate) -> Option<String> {
        let advertised = &missing_names(new, &self.hosts) - &missing_names(old, &self.hosts);
        let (kept, mut dropped) = (new.alternative_names(), old.alternative_names());
        dropped.retain(|name| !kept.iter().any(|it| covers(it, name)));
        let (names, alternative) = match advertised.is_empty() {
            true if dropped.is_empty() || self.allows_san_changes => return None,
            true => (dropped, "set `ssl.allow.san.changes=true`"),
            false => (Vec::from_iter(advertised), "advertise another host"),
        };
        Some(format!(
            "no longer names {}: keep the previous names in its subjectAltName, or {alternative}",
            names.join(", ")
        ))
    }

    fn lost_usage(&self, old: &Certificate, new: &Certificate) -> Option<String> {
        let (purpose, usage) = if old.is_for_servers() && !new.is_for_servers() {
            ("servers", "serverAuth")
        } else if self.is_login && old.is_for_clients() && !new.is_for_clients() {
            ("logins to other nodes", "clientAuth")
        } else {
            return None;
        };
        Some(format!(
            "is no longer valid for {purpose}: issue it with the key usages digitalSignature and {usage}, \
             and without nsCertType"
        ))
    }

    /// As in Kafka, the present files stand for those that the other nodes still have.
    fn problem_between_nodes(&self, old: &Loaded, new: &Loaded) -> Option<String> {
        let is_mutual = || new.verify(&old.trust).is_ok() && old.verify(&new.trust).is_ok();
        (self.is_between_nodes && old.is_trusted() && !is_mutual()).then(|| {
            format!(
                "the new keystore or truststore would cut this node off from nodes that have the \
                 previous ones. {CHANGE_OF_AUTHORITY}"
            )
        })
    }
}

fn covers(pattern: &str, name: &str) -> bool {
    let domains = pattern.strip_prefix("*.").zip(name.split_once('.'));
    pattern.eq_ignore_ascii_case(name)
        || domains.is_some_and(|(own, (_, other))| own.eq_ignore_ascii_case(other))
}

fn wrong_dates(old: &Loaded, new: &Loaded) -> Option<String> {
    const PROBLEM: &str = "has expired or is not valid yet: check its dates and the clock";
    let is_invalid = |it: &Certificate| !it.validity.contains(&unix_seconds());
    if is_invalid(new.own()) {
        return Some(PROBLEM.to_owned());
    }
    let issuer = new.path.iter().find(|it| is_invalid(it))?;
    let was_valid = !old.path.iter().any(is_invalid);
    was_valid.then(|| format!("has the issuer {}, which {PROBLEM}", issuer.name))
}

/// Clients may trust an authority that no truststore has. The chain is then checked by itself.
fn broken_chain(old: &Loaded, new: &Loaded, was_trusted: bool) -> Option<String> {
    if let Err(error) = new.verify(&new.trust)
        && was_trusted
    {
        return Some(format!(
            "no longer verifies against the truststore ({error}): append its intermediate \
             certificates. {CHANGE_OF_AUTHORITY}"
        ));
    }
    if lacks_intermediate(old, new) {
        return Some(
            "lacks an intermediate certificate: append those of all its issuers".to_owned(),
        );
    }
    let verify = |it: &Loaded| it.verify(&Trust::new(slice::from_ref(&last_issuer(it).der)));
    let error = verify(new).err().filter(|_| verify(old).is_ok())?;
    Some(format!(
        "does not verify against its own issuers ({error}): have it issued again"
    ))
}

/// Whether `old` sends intermediate certificates, and `new` needs one of them or sends none.
fn lacks_intermediate(old: &Loaded, new: &Loaded) -> bool {
    let sent_intermediates = |of: &Loaded| {
        let mut issuers = of.path[1..].to_vec();
        issuers.retain(|it| !it.is_self_issued() && of.chain().contains(&it.der));
        issuers
    };
    let (before, now) = (sent_intermediates(old), sent_intermediates(new));
    let last_sent = now.last().unwrap_or(new.own());
    let has_root = new
        .path
        .get(now.len() + 1)
        .unwrap_or(last_sent)
        .is_self_issued();
    !before.is_empty() && !has_root && (now.is_empty() || last_sent.path(&before, &[]).len() > 1)
}

fn last_issuer(loaded: &Loaded) -> &Certificate {
    loaded.path.last().unwrap_or(loaded.own())
}
