//! Keystores and truststores in any format.

use std::cmp::Reverse;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;

use super::{
    Certificate, KeyFileError, certificates, decrypted_key, java_keystore, pkcs12, provider,
};

pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";

/// `ssl.keystore.password` and `ssl.key.password`.
#[derive(Clone, Copy, Default)]
pub struct Passwords<'a> {
    pub(super) store: Option<&'a str>,
    pub(super) key: Option<&'a str>,
}

impl<'a> Passwords<'a> {
    /// The key's password defaults to the store's.
    pub fn new(store: Option<&'a str>, key: Option<&'a str>) -> Self {
        Self {
            store,
            key: key.or(store),
        }
    }
}

#[derive(PartialEq)]
pub(super) enum Format {
    Pem,
    Jks,
    Pkcs12,
}

impl Format {
    pub(super) fn of(file: &[u8]) -> Result<Self, KeyFileError> {
        const VERSION_3: &[u8] = &[0x02, 0x01, 0x03];
        match file {
            [0xfe, 0xed, 0xfe, 0xed, ..] => Ok(Self::Jks),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(KeyFileError::UnsupportedStore("is JCEKS")),
            [0x30, 0x80, ..] => Err(KeyFileError::UnsupportedStore("is encoded as BER")),
            [0x30, length @ 0x81..=0x84, rest @ ..] => match rest.get(usize::from(length - 0x80)..)
            {
                Some(fields) if fields.starts_with(VERSION_3) => Ok(Self::Pkcs12),
                _ => Err(KeyFileError::Der),
            },
            _ => Ok(Self::Pem),
        }
    }
}

/// A chain, and the key of its first certificate.
pub type KeyEntry = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// [`keystore_entry`], for rustls.
pub fn keystore(file: &[u8], passwords: Passwords<'_>) -> Result<CertifiedKey, KeyFileError> {
    keystore_entry(file, passwords).and_then(|(chain, key)| certified_key(chain, key))
}

/// The key and chain in a file. Of a store's usable keys, prefers one whose certificate is valid
/// now, then no authority's, then not self-signed, then the first.
pub fn keystore_entry(file: &[u8], passwords: Passwords<'_>) -> Result<KeyEntry, KeyFileError> {
    let entries = match Format::of(file)? {
        Format::Pem => {
            return key_entry(certificates(file)?, decrypted_key(file, passwords.key)?);
        }
        Format::Jks => java_keystore::keys(file, passwords)?,
        Format::Pkcs12 => pkcs12::keys(file, passwords)?,
    };
    let rank = |entry: &Result<KeyEntry, _>| {
        let own = Certificate::parse(&entry.as_ref().ok()?.0[0]).ok()?;
        let is_valid = own.check_dates(UnixTime::now()).is_ok();
        Some((is_valid, !own.is_authority, !own.is_self_issued()))
    };
    let best = entries.into_iter().min_by_key(|it| Reverse(rank(it)));
    best.ok_or(KeyFileError::NoKey)?
}

/// The certificates that a file trusts; at least one. As in Java, those include the certificate of
/// a store's key, but not the rest of its chain.
pub fn truststore(
    file: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, KeyFileError> {
    let trusted = match Format::of(file)? {
        Format::Pem => certificates(file)?,
        Format::Jks => java_keystore::trusted(file, password)?,
        Format::Pkcs12 => pkcs12::trusted(file, password)?,
    };
    match Certificate::parse_all(&trusted)?.is_empty() {
        true => Err(KeyFileError::NoCertificate),
        false => Ok(trusted),
    }
}

/// The certificates in a PEM file, for rustls's own verifiers.
pub fn authorities(pem: &[u8]) -> Result<RootCertStore, KeyFileError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        let added = roots.add(certificate);
        added.map_err(|it| KeyFileError::InvalidCertificate(it.to_string()))?;
    }
    Ok(roots)
}

/// Pairs a key with its chain, and moves the key's own certificate to the front.
pub fn certified_key(
    mut chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, KeyFileError> {
    let key = provider().key_provider.load_private_key(key);
    let key = key.map_err(|_| KeyFileError::UnsupportedKey)?;
    let public_key = key.public_key().ok_or(KeyFileError::UnsupportedKey)?;
    let own = Certificate::parse_all(&chain)?
        .iter()
        .position(|it| it.public_key == *public_key);
    // A chain that was written from the root down is then in order.
    chain[..=own.ok_or(KeyFileError::KeyMismatch)?].reverse();
    Ok(CertifiedKey::new(chain, key))
}

pub(super) fn key_entry(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<KeyEntry, KeyFileError> {
    Ok((certified_key(chain, key.clone_key())?.cert, key))
}

pub(super) fn password_error(given: Option<&str>, setting: &'static str) -> KeyFileError {
    match given {
        Some(_) => KeyFileError::WrongPassword(setting),
        None => KeyFileError::NoPassword(setting),
    }
}
