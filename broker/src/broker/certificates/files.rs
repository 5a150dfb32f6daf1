//! Reads the files of the `ssl.` settings, and makes TLS credentials of them.

use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::ops::RangeInclusive;
use std::sync::Arc;

use corelog_config::{TlsFile, TlsSettings};
use corelog_protocol::tls;
use corelog_runtime::tls::Credentials;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, SupportedCipherSuite};
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// Many times a system's whole bundle of authorities.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// The files' contents at one moment.
#[derive(Clone, PartialEq)]
pub(super) struct KeyFiles {
    keystore: KeyFile,
    key: Option<KeyFile>,
    truststores: Vec<KeyFile>,
}

#[derive(Clone, PartialEq)]
struct KeyFile {
    source: TlsFile,
    bytes: Vec<u8>,
}

/// This node's certificate, without its chain.
pub(super) struct OwnCertificate {
    /// The setting that names its file.
    pub(super) setting: String,
    pub(super) der: CertificateDer<'static>,
    /// In Unix seconds.
    pub(super) validity: RangeInclusive<i64>,
    /// Whether its chain leads to an authority of the truststore, which may be for clients alone.
    pub(super) is_trusted: bool,
}

impl KeyFiles {
    pub(super) fn read(settings: &TlsSettings) -> Result<Self, String> {
        let keystore = settings.keystore.as_ref();
        let truststores = settings.truststores.iter().map(KeyFile::read);
        Ok(Self {
            keystore: KeyFile::read(keystore.expect("validation requires a keystore for TLS"))?,
            key: settings.key.as_ref().map(KeyFile::read).transpose()?,
            truststores: truststores.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn parse(
        &self,
        settings: &TlsSettings,
    ) -> Result<(Credentials, OwnCertificate), String> {
        let keystore = &self.keystore;
        let chain = keystore.parse(tls::certificates)?;
        let key = self
            .key
            .as_ref()
            .unwrap_or(keystore)
            .parse(tls::private_key)?;
        let key = tls::certified_key(chain, key).map_err(|it| keystore.error(it))?;
        let mut roots = RootCertStore::empty();
        for truststore in &self.truststores {
            roots.extend(truststore.parse(tls::authorities)?.roots);
        }
        let der = key.cert[0].clone();
        let parsed = Certificate::from_der(&der)
            .map_err(|it| keystore.error(tls::KeyFileError::InvalidCertificate(it.to_string())))?;
        let validity = parsed.tbs_certificate().validity();
        let [from, until] = [validity.not_before, validity.not_after]
            .map(|it| it.to_unix_duration().as_secs().cast_signed());

        let is_trusted = verify_chain(&key.cert, &roots).is_ok();

        let mut versions = vec![&TLS13, &TLS12];
        versions.retain(|it| {
            is_listed(
                &settings.versions,
                &format!("{:?}", it.version).replace('_', "."),
            )
        });
        let mut provider = CryptoProvider::clone(&tls::provider());
        let supported = Vec::from_iter(provider.cipher_suites.iter().map(iana_name)).join(", ");
        provider
            .cipher_suites
            .retain(|it| is_listed(&settings.cipher_suites, &iana_name(it)));
        // A client that offers a version without a suite would fail instead of using the other.
        versions.retain(|version| {
            let mut suites = provider.cipher_suites.iter();
            suites.any(|it| {
                it.version() == *version && it.usable_for_signature_algorithm(key.key.algorithm())
            })
        });
        let credentials = Credentials::new(key, roots, &Arc::new(provider), &versions).map_err(|_| {
            format!(
                "`ssl.enabled.protocols` and `ssl.cipher.suites` leave no cipher suite for this key: choose \
                 among TLSv1.2 and TLSv1.3, and among {supported}"
            )
        })?;
        Ok((
            credentials,
            OwnCertificate {
                setting: keystore.source.setting.clone(),
                der,
                validity: from..=until,
                is_trusted,
            },
        ))
    }
}

fn verify_chain(chain: &[CertificateDer<'_>], roots: &RootCertStore) -> Result<(), rustls::Error> {
    let own = ParsedCertificate::try_from(&chain[0])?;
    let algorithms = tls::provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&own, roots, &chain[1..], UnixTime::now(), algorithms)
}

/// A list that is not set has every name.
fn is_listed(list: &Option<String>, name: &str) -> bool {
    list.as_ref().is_none_or(|list| {
        list.split(',')
            .any(|it| it.trim().eq_ignore_ascii_case(name))
    })
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

impl KeyFile {
    fn read(source: &TlsFile) -> Result<Self, String> {
        let TlsFile { setting, path, .. } = source;
        if path.to_string_lossy().contains("-----BEGIN") {
            return Err(format!(
                "`{setting}` holds PEM text: write that to a file, and name the file"
            ));
        }
        let mut file = Self {
            source: source.clone(),
            bytes: Vec::new(),
        };
        match File::open(path).and_then(|it| it.take(MAX_FILE_BYTES).read_to_end(&mut file.bytes)) {
            Ok(length) if (length as u64) < MAX_FILE_BYTES => Ok(file),
            Ok(_) => Err(file.error("it is too large: name a PEM file")),
            Err(error) => Err(file.error(format!(
                "{error}: name a file that the broker's user may read"
            ))),
        }
    }

    fn parse<T>(&self, parse: fn(&[u8]) -> Result<T, tls::KeyFileError>) -> Result<T, String> {
        parse(&self.bytes).map_err(|it| self.error(it))
    }

    fn error(&self, reason: impl Display) -> String {
        format!(
            "cannot use {} (`{}`): {reason}",
            self.source.path.display(),
            self.source.setting
        )
    }
}
