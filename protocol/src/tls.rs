//! What the broker's and the client's TLS share: the cipher suites, and the parsing of PEM files.
//!
//! No error repeats a file's contents, which may be a key.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{CipherSuite, RootCertStore};

/// The fastest suites on processors with AES instructions.
const PREFERRED_SUITES: [CipherSuite; 3] = [
    CipherSuite::TLS13_AES_128_GCM_SHA256,
    CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
];

/// Why a file of keys or certificates cannot be used. The message follows the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    #[error(
        "it is a Java keystore, not PEM: convert it with `keytool -importkeystore -srckeystore FILE \
         -destkeystore new.p12 -deststoretype PKCS12` and `openssl pkcs12 -in new.p12 -nodes -out new.pem`"
    )]
    JavaKeystore,
    #[error(
        "it is PKCS#12 or DER, not PEM: convert it with `openssl pkcs12 -in FILE -nodes -out new.pem`, \
         `openssl x509 -inform DER -in FILE` or `openssl pkey -inform DER -in FILE`"
    )]
    Der,
    #[error(
        "its private key is encrypted: decrypt it with `openssl pkey -in FILE -out key.pem`, and set ssl.key.location"
    )]
    EncryptedKey,
    #[error("a PEM block in it is incomplete or damaged: write the file again")]
    Damaged,
    #[error("it has no certificate: name a file with a PEM block CERTIFICATE")]
    NoCertificate,
    #[error("it has no private key: add the key's PEM block, or set `ssl.key.location`")]
    NoKey,
    #[error("it has several private keys: keep only the certificate's")]
    SeveralKeys,
    #[error("its private key is not supported: use RSA of 2048 to 8192 bits, ECDSA or Ed25519")]
    UnsupportedKey,
    #[error(
        "a certificate in it is not valid X.509 version 3 ({0}): issue it again with an extension \
         such as subjectAltName"
    )]
    InvalidCertificate(String),
    #[error("the private key belongs to none of its certificates: replace both together")]
    KeyMismatch,
}

/// The cryptography of every TLS connection.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider
        .cipher_suites
        .sort_by_key(|it| !PREFERRED_SUITES.contains(&it.suite()));
    Arc::new(provider)
}

/// The certificates in a file; at least one.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, KeyFileError> {
    let found = blocks(pem)?;
    match found.is_empty() {
        true => Err(KeyFileError::NoCertificate),
        false => Ok(found),
    }
}

/// The one private key in a file: PKCS#1, PKCS#8 or SEC1.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, KeyFileError> {
    let mut found = blocks(pem)?;
    match (found.pop(), found.is_empty()) {
        (Some(key), true) => Ok(key),
        (Some(_), false) => Err(KeyFileError::SeveralKeys),
        (None, _) if String::from_utf8_lossy(pem).contains("BEGIN ENCRYPTED PRIVATE KEY") => {
            Err(KeyFileError::EncryptedKey)
        }
        (None, _) => Err(KeyFileError::NoKey),
    }
}

/// The certificates in a file, as trust anchors.
pub fn authorities(pem: &[u8]) -> Result<RootCertStore, KeyFileError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        roots.add(certificate).map_err(invalid_certificate)?;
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
    let mut error = KeyFileError::KeyMismatch;
    for (index, certificate) in chain.iter().enumerate() {
        match CertifiedKey::new(vec![certificate.clone()], Arc::clone(&key)).keys_match() {
            Ok(()) => {
                // A chain that was written from the root down is then in order.
                chain[..=index].reverse();
                return Ok(CertifiedKey::new(chain, key));
            }
            Err(rustls::Error::InconsistentKeys(_)) => {}
            Err(other) => error = invalid_certificate(other),
        }
    }
    Err(error)
}

fn invalid_certificate(error: rustls::Error) -> KeyFileError {
    KeyFileError::InvalidCertificate(match error {
        rustls::Error::InvalidCertificate(reason) => reason.to_string(),
        other => other.to_string(),
    })
}

fn blocks<T: PemObject>(file: &[u8]) -> Result<Vec<T>, KeyFileError> {
    match file {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
            return Err(KeyFileError::JavaKeystore);
        }
        [0x30, 0x80..=0x84, ..] => return Err(KeyFileError::Der),
        _ => {}
    }
    // Files that were joined may have a byte-order mark, or no line end, between two blocks.
    let text = String::from_utf8_lossy(file).replace('\u{feff}', "");
    let text = text.replace("-----BEGIN", "\n-----BEGIN");
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(KeyFileError::EncryptedKey);
    }
    if text.matches("-----BEGIN").count() != text.matches("-----END").count() {
        return Err(KeyFileError::Damaged);
    }
    let text: String = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
    let found: Result<_, _> = T::pem_slice_iter(text.as_bytes()).collect();
    found.map_err(|_| KeyFileError::Damaged)
}
