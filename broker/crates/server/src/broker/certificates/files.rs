//! Reads the files of the `ssl.` settings, and makes TLS credentials of them.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use corelog_config::{Secret, TlsFile, TlsSettings, TlsSource};
use corelog_protocol::tls::{self, Certificate, KeyFileError, Passwords, Trust};
use corelog_runtime::tls::{Credentials, Verifiers};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;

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
    origin: TlsFile,
    bytes: Vec<u8>,
}

/// What the files hold, decrypted.
pub(super) struct Loaded {
    pub(super) keystore: TlsFile,
    /// This node's certificate, then its issuers in the keystore and the truststores.
    pub(super) path: Vec<Certificate>,
    pub(super) truststores: Vec<(TlsFile, Vec<Certificate>)>,
    key: CertifiedKey,
    pub(super) trust: Arc<Trust>,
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

    pub(super) fn parse(&self, settings: &TlsSettings) -> Result<Arc<Loaded>, String> {
        let key = self.certified_key(settings.key_password.as_ref().map(Secret::as_str))?;
        let chain = self.keystore.named(Certificate::parse_all(&key.cert))?;
        let (mut trusted, mut truststores) = (Vec::new(), Vec::new());
        for file in &self.truststores {
            let found = file.named(tls::truststore(&file.bytes, file.password()))?;
            truststores.push((
                file.origin.clone(),
                file.named(Certificate::parse_all(&found))?,
            ));
            trusted.extend(found);
        }
        let trust = Trust::new(&trusted);
        let path = chain[0].path(&chain, trust.certificates());
        Ok(Arc::new(Loaded {
            keystore: self.keystore.origin.clone(),
            path: path.into_iter().cloned().collect(),
            truststores,
            key,
            trust,
        }))
    }

    fn certified_key(&self, key_password: Option<&str>) -> Result<CertifiedKey, String> {
        let store = &self.keystore;
        let Some(key) = &self.key else {
            let passwords = Passwords::new(store.password(), key_password);
            return store.named(tls::keystore(&store.bytes, passwords));
        };
        let chain = store.named(tls::certificates(&store.bytes))?;
        let key = key.named(tls::decrypted_key(
            &key.bytes,
            key_password.or(store.password()),
        ))?;
        store.named(tls::certified_key(chain, key))
    }
}

impl Loaded {
    pub(super) fn own(&self) -> &Certificate {
        &self.path[0]
    }

    /// What a handshake sends.
    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        &self.key.cert
    }

    /// Whether the chain verifies against the truststore, which may be for clients alone.
    pub(super) fn is_trusted(&self) -> bool {
        self.verify(&self.trust).is_ok()
    }

    /// Verifies the chain as a server's, whatever its names.
    pub(super) fn verify(&self, trust: &Trust) -> Result<(), rustls::Error> {
        let chain = self.chain();
        trust.verify_server(&chain[0], &chain[1..], None, UnixTime::now())
    }

    pub(super) fn credentials(&self, settings: &TlsSettings) -> Result<Credentials, String> {
        let (provider, versions) = tls::restricted(
            settings.versions.as_deref(),
            settings.cipher_suites.as_deref(),
            Some(self.key.key.algorithm()),
        );
        let trusted = self.trust.certificates().iter();
        let verifiers = Verifiers {
            trusted: trusted.map(|it| it.der.clone()).collect(),
            server: self.trust.server_verifier(settings.checks_host),
            requested_client: self.trust.client_verifier(false),
            required_client: self.trust.client_verifier(true),
        };
        Credentials::new(self.key.clone(), verifiers, &provider, &versions).map_err(|_| {
            format!(
                "`ssl.enabled.protocols` and `ssl.cipher.suites` leave no cipher suite for this key: choose \
                 among TLSv1.2 and TLSv1.3, and among {}",
                tls::suite_names()
            )
        })
    }
}

impl KeyFile {
    fn read(origin: &TlsFile) -> Result<Self, String> {
        let bytes = match &origin.source {
            TlsSource::Inline(text) => text.as_bytes().to_vec(),
            TlsSource::Path(path) if path.to_string_lossy().contains("-----BEGIN") => {
                return Err(format!(
                    "`{}` holds PEM text: write that to a file, and name the file",
                    origin.setting
                ));
            }
            TlsSource::Path(path) => read_bounded(path).map_err(|error| {
                unusable(
                    origin,
                    format!("{error}: name a key file that the broker's user may read"),
                )
            })?,
        };
        Ok(Self {
            origin: origin.clone(),
            bytes,
        })
    }

    fn password(&self) -> Option<&str> {
        self.origin.password.as_ref().map(Secret::as_str)
    }

    /// Adds the file and its setting to an error.
    fn named<T>(&self, result: Result<T, KeyFileError>) -> Result<T, String> {
        result.map_err(|it| unusable(&self.origin, it))
    }
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would wait for a writer.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("the path is no regular file"));
    }
    let mut bytes = Vec::new();
    match File::open(path)?
        .take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)? as u64
    {
        MAX_FILE_BYTES => Err(io::Error::other("the file is too large")),
        _ => Ok(bytes),
    }
}

fn unusable(file: &TlsFile, reason: impl Display) -> String {
    let setting = &file.setting;
    match &file.source {
        TlsSource::Path(path) => format!("cannot use {} (`{setting}`): {reason}", path.display()),
        TlsSource::Inline(_) => format!("cannot use `{setting}`: {reason}"),
    }
}
