//! What is read from an X.509 certificate. Unlike rustls, this takes version 1.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use pkcs8::der::asn1::{AnyRef, BitStringRef};
use pkcs8::der::{Decode, Encode};
use rustls::CertificateError;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{
    GeneralName, NSCertType, ParsedExtension, X509Certificate, X509Error, X509Version,
};

use super::{KeyFileError, provider};

/// The most certificates that Java accepts in a chain.
const MAX_CHAIN: usize = 10;

/// A certificate that is well-formed, and not yet verified.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub der: CertificateDer<'static>,
    /// The subject, for messages.
    pub name: String,
    /// In Unix seconds.
    pub validity: RangeInclusive<i64>,
    pub(super) subject: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    /// The SubjectPublicKeyInfo.
    pub(super) public_key: Vec<u8>,
    pub(super) is_version_1: bool,
    pub(super) is_ca: bool,
    /// Whether it may sign certificates, once it is trusted.
    pub(super) is_authority: bool,
    pub(super) constrains_names: bool,
    pub(super) has_unknown_critical_extension: bool,
    pub(super) is_for_clients: bool,
    pub(super) is_for_servers: bool,
    /// An obsolete extension, which OpenSSL and Java still check.
    netscape_type: Option<NSCertType>,
    /// The most specific common name, unless subjectAltName has a DNS name (RFC 2818, section 3.1).
    host: Option<String>,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, KeyFileError> {
        let parsed = match x509_parser::parse_x509_certificate(der) {
            Ok(([], parsed)) => Ok(Self::of(&parsed)),
            Ok(_) => Err(X509Error::InvalidCertificate),
            Err(error) => Err(error.into()),
        };
        parsed.map_err(|it| KeyFileError::InvalidCertificate(it.to_string()))
    }

    pub fn parse_all(all: &[CertificateDer<'_>]) -> Result<Vec<Self>, KeyFileError> {
        all.iter().map(|it| Self::parse(it)).collect()
    }

    /// An extension that is malformed or repeated permits nothing.
    fn of(parsed: &X509Certificate<'_>) -> Self {
        let (subject, issuer) = (parsed.subject.as_raw(), parsed.issuer.as_raw());
        let is_version_1 = parsed.version == X509Version::V1;
        let may_sign = parsed
            .key_usage()
            .is_ok_and(|it| it.is_none_or(|it| it.value.key_cert_sign()));
        let may_sign_handshakes = parsed
            .key_usage()
            .is_ok_and(|it| it.is_none_or(|it| it.value.digital_signature()));
        let (is_for_clients, is_for_servers) = match parsed.extended_key_usage() {
            Ok(Some(it)) => (it.value.client_auth, it.value.server_auth),
            other => (other.is_ok(), other.is_ok()),
        };
        let is_dns =
            |it: &GeneralName<'_>| matches!(it, GeneralName::DNSName(_) | GeneralName::Invalid(..));
        let names = parsed.subject_alternative_name();
        let lacks_dns_name =
            names.is_ok_and(|it| it.is_none_or(|it| !it.value.general_names.iter().any(is_dns)));
        let host = parsed
            .subject
            .iter_common_name()
            .last()
            .filter(|_| lacks_dns_name);
        let mut critical = parsed.iter_extensions().filter(|it| it.critical);
        let netscape_type = parsed
            .iter_extensions()
            .find_map(|it| match it.parsed_extension() {
                ParsedExtension::NSCertType(it) => Some(*it),
                _ => None,
            });
        Self {
            netscape_type,
            der: parsed.as_raw().to_vec().into(),
            name: parsed.subject.to_string(),
            validity: parsed.validity.not_before.timestamp()
                ..=parsed.validity.not_after.timestamp(),
            subject: subject.to_vec(),
            issuer: issuer.to_vec(),
            public_key: parsed.subject_pki.raw.to_vec(),
            is_version_1,
            is_ca: parsed.is_ca(),
            is_authority: (parsed.is_ca() && may_sign) || (is_version_1 && subject == issuer),
            constrains_names: parsed
                .iter_extensions()
                .any(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS),
            has_unknown_critical_extension: critical.any(|it| !is_known(it.parsed_extension())),
            is_for_clients: is_for_clients && may_sign_handshakes,
            is_for_servers: is_for_servers && may_sign_handshakes,
            host: host.and_then(|it| it.as_str().ok()).map(str::to_owned),
        }
    }

    /// This certificate, then its issuers as far as they are found. Prefers a root, then a
    /// certificate that is `sent`, then the last to expire. Verifies no chain.
    pub fn path<'a>(&'a self, sent: &'a [Self], trusted: &'a [Self]) -> Vec<&'a Self> {
        let (mut path, mut last) = (vec![self], self);
        while path.len() < MAX_CHAIN && !last.may_be_issued_by(last) {
            let candidates = sent
                .iter()
                .map(|it| (it, true))
                .chain(trusted.iter().map(|it| (it, it.is_self_issued())));
            let issuer = candidates
                .filter(|(it, _)| {
                    last.may_be_issued_by(it) && path.iter().all(|seen| seen.der != it.der)
                })
                .max_by_key(|(it, is_preferred)| {
                    (it.is_self_issued(), *is_preferred, *it.validity.end())
                });
            let Some((issuer, _)) = issuer else { break };
            path.push(issuer);
            last = issuer;
        }
        path
    }

    /// The DNS names, wildcards and IP addresses in subjectAltName.
    pub fn alternative_names(&self) -> Vec<String> {
        let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&self.der) else {
            return Vec::new();
        };
        let extension = parsed.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|it| &it.value.general_names);
        Vec::from_iter(names.filter_map(|name| match *name {
            GeneralName::DNSName(name) => Some(name.to_owned()),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
                Some(v4.or(v6).ok()?.to_string())
            }
            _ => None,
        }))
    }

    /// Whether its extensions let a server sign handshakes.
    pub fn is_for_servers(&self) -> bool {
        self.is_for_servers && self.netscape_type.is_none_or(|it| it.ssl_server())
    }

    /// Whether its extensions let a client sign handshakes.
    pub fn is_for_clients(&self) -> bool {
        self.is_for_clients && self.netscape_type.is_none_or(|it| it.ssl_client())
    }

    /// Whether Java's clients accept it for `host`.
    pub fn names(&self, host: &ServerName<'_>) -> bool {
        self.check_alternative_names(host).is_ok() || self.has_common_name(host)
    }

    pub(super) fn check_alternative_names(
        &self,
        host: &ServerName<'_>,
    ) -> Result<(), rustls::Error> {
        let parsed = ParsedCertificate::try_from(&self.der);
        verify_server_name(
            &parsed.map_err(|_| CertificateError::NotValidForName)?,
            host,
        )
    }

    pub(super) fn has_common_name(&self, host: &ServerName<'_>) -> bool {
        let (Some(own), ServerName::DnsName(host)) = (&self.host, host) else {
            return false;
        };
        let host = host.as_ref().trim_end_matches('.');
        match own.strip_prefix("*.").zip(host.split_once('.')) {
            Some((own, (_, domain))) => own.eq_ignore_ascii_case(domain),
            None => own.eq_ignore_ascii_case(host),
        }
    }

    /// Whether its subject is its issuer, as in a root certificate.
    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether this is the self-signed `earlier`, signed again with the same subject and key.
    pub(super) fn renews(&self, earlier: &Self) -> bool {
        self.public_key == earlier.public_key
            && self.subject == earlier.subject
            && earlier.is_self_issued()
            && !earlier.constrains_names
            && self.check_signed_by(earlier).is_ok()
    }

    pub(super) fn check_dates(&self, now: UnixTime) -> Result<(), CertificateError> {
        match now.as_secs().cast_signed() {
            now if now < *self.validity.start() => Err(CertificateError::NotValidYet),
            now if now > *self.validity.end() => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }

    /// A peer may support a signature that cannot be checked here.
    fn may_be_issued_by(&self, other: &Self) -> bool {
        self.issuer == other.subject
            && self.check_signed_by(other) != Err(CertificateError::BadSignature)
    }

    pub(super) fn check_signed_by(&self, issuer: &Self) -> Result<(), CertificateError> {
        let bad = |_| CertificateError::BadEncoding;
        let [signed, algorithm, signature] =
            fields(&self.der).ok_or(CertificateError::BadEncoding)?;
        let all = provider().signature_verification_algorithms.all;
        let mut matching = all.to_vec();
        matching.retain(|it| *it.signature_alg_id() == *algorithm.value());
        if matching.is_empty() {
            return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: algorithm.value().to_vec(),
                supported_algorithms: Vec::new(),
            });
        }
        issuer.check_signature(&matching, &signed.to_der().map_err(bad)?, bits(signature)?)
    }

    /// Checks that this certificate's key has signed `message` by one of `algorithms`.
    pub(super) fn check_signature(
        &self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CertificateError> {
        let [kind, key] = fields(&self.public_key).ok_or(CertificateError::BadEncoding)?;
        let algorithm = algorithms
            .iter()
            .find(|it| *it.public_key_alg_id() == *kind.value());
        algorithm
            .ok_or(CertificateError::BadSignature)?
            .verify_signature(bits(key)?, message, signature)
            .map_err(|_| CertificateError::BadSignature)
    }
}

fn is_known(extension: &ParsedExtension<'_>) -> bool {
    matches!(
        extension,
        ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_)
    )
}

/// The fields of a DER sequence that has exactly `N`.
pub(super) fn fields<const N: usize>(der: &[u8]) -> Option<[AnyRef<'_>; N]> {
    Vec::from_der(der).ok()?.try_into().ok()
}

fn bits(field: AnyRef<'_>) -> Result<&[u8], CertificateError> {
    let bits = field.decode_as::<BitStringRef<'_>>().ok();
    bits.and_then(|it| it.as_bytes())
        .ok_or(CertificateError::BadEncoding)
}
