//! What is wrong with the certificates in use, for the log and `/health`.

use std::collections::BTreeSet;

use corelog_config::host::is_wildcard;
use corelog_config::{TlsFile, TlsSource};
use corelog_protocol::tls::Certificate;
use rustls::pki_types::ServerName;

use super::files::Loaded;
use super::unix_seconds;

/// The node is degraded for this long before a certificate expires, or for the last quarter of a
/// short-lived one's lifetime.
pub(super) const EXPIRY_WARNING_SECONDS: i64 = 7 * 24 * 3600;

pub(super) fn warn_about(loaded: &Loaded, hosts: &BTreeSet<String>) {
    for warning in validity_warnings(loaded, unix_seconds()) {
        tracing::warn!("{warning}");
    }
    for host in missing_names(loaded.own(), hosts) {
        tracing::warn!(
            setting = %loaded.keystore.setting,
            "this node advertises {host}, which its certificate does not name, so whoever checks the host \
             will reject it: add it to the certificate's subjectAltName, or advertise another host"
        );
    }
}

/// Covers the node's chain up to its root, and each truststore's last certificate to expire. Other
/// trusted certificates do not count: a bundle always has some that have expired.
pub(super) fn validity_warnings(loaded: &Loaded, now: i64) -> BTreeSet<String> {
    let source = |certificate: &Certificate| {
        let mut truststores = loaded.truststores.iter();
        let found = truststores.find(|(_, all)| all.iter().any(|it| it.der == certificate.der));
        found.map_or(&loaded.keystore, |(file, _)| file)
    };
    let issuers = loaded.path[1..].iter().map(|it| (it, source(it)));
    let last_trusted = loaded.truststores.iter().filter_map(|(file, all)| {
        let last = all
            .iter()
            .max_by_key(|it| (*it.validity.start() <= now, *it.validity.end()));
        Some((last?, file))
    });
    let others = issuers.chain(last_trusted).filter_map(|(it, file)| {
        Some(format!(
            "the certificate of {} {}",
            it.name,
            problem(it, file, now)?
        ))
    });
    let own = problem(loaded.own(), &loaded.keystore, now);
    others
        .chain(own.map(|it| format!("this node's certificate {it}")))
        .collect()
}

fn problem(certificate: &Certificate, file: &TlsFile, now: i64) -> Option<String> {
    let (from, until) = certificate.validity.clone().into_inner();
    let problem = match until - now {
        _ if now < from => "is not valid yet".to_owned(),
        ..0 => "has expired".to_owned(),
        left if left < EXPIRY_WARNING_SECONDS.min((until - from) / 4) => {
            format!("expires within {} h", left / 3600 + 1)
        }
        _ => return None,
    };
    let setting = &file.setting;
    Some(match file.source {
        TlsSource::Path(_) => {
            format!("{problem}: replace the file of `{setting}`, which needs no restart")
        }
        TlsSource::Inline(_) => format!("{problem}: change `{setting}`, and restart"),
    })
}

pub(super) fn missing_names(
    certificate: &Certificate,
    hosts: &BTreeSet<String>,
) -> BTreeSet<String> {
    let is_named = |host: &str| {
        ServerName::try_from(host.trim_matches(['[', ']'])).is_ok_and(|it| certificate.names(&it))
    };
    let mut hosts = hosts.clone();
    hosts.retain(|host| !is_wildcard(host) && !is_named(host));
    hosts
}
