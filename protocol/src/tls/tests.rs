#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod stores;
mod trust;

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PKCS_RSA_SHA256};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::*;

const STORE: Option<&str> = Some("store-secret");
const KEY: Option<&str> = Some("key-secret");

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!(
        "{}/src/tls/fixtures/{name}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

fn fixed_certificate(name: &str) -> CertificateDer<'static> {
    certificates(&fixture(name)).unwrap().remove(0)
}

fn certificate_of(key: &KeyPair) -> String {
    CertificateParams::default().self_signed(key).unwrap().pem()
}

fn pair() -> (String, String) {
    let key = KeyPair::generate().unwrap();
    (key.serialize_pem(), certificate_of(&key))
}

fn load(file: impl AsRef<[u8]>) -> Result<CertifiedKey, KeyFileError> {
    certified_key(certificates(file.as_ref())?, private_key(file.as_ref())?)
}

#[test]
fn key_and_chain_are_found_in_any_layout() {
    let ((key, own), (_, issuer)) = (pair(), pair());
    let expected = certificates(format!("{own}{issuer}").as_bytes()).unwrap();
    for file in [
        format!("{key}{own}{issuer}"),
        format!("{issuer}{own}{key}"),
        format!("\u{feff}{own}\u{feff}{issuer}{key}").replace('\n', "\r\n"),
        format!("Bag Attributes\n  name: é\n{key}subject=CN=a\n{own}\n{issuer}the end"),
        format!("{}{}{}", key.trim(), own.trim(), issuer.trim()),
        format!("{key}{own}{issuer}").replace('\n', " \n    "),
        format!("{key}{own}{issuer}").replace('\n', " "),
        format!("{key}{own}{issuer}").replace('\n', ""),
        format!("{key}{own}{issuer}").replace('\n', "\\n"),
    ] {
        assert_eq!(load(file).unwrap().cert, expected);
    }
}

#[test]
fn keys_may_be_pkcs1_pkcs8_or_sec1() {
    use base64::prelude::{BASE64_STANDARD, Engine};
    // PKCS#8 wraps the older formats in a header of this length.
    for (algorithm, label, header) in [
        (&PKCS_RSA_SHA256, "RSA PRIVATE KEY", 26),
        (&PKCS_ECDSA_P256_SHA256, "EC PRIVATE KEY", 29),
        (&PKCS_ED25519, "PRIVATE KEY", 0),
    ] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let (own, inner) = (
            certificate_of(&key),
            BASE64_STANDARD.encode(&key.serialize_der()[header..]),
        );
        load(format!("{own}{}", key.serialize_pem())).unwrap();
        load(format!(
            "{own}-----BEGIN {label}-----\n{inner}\n-----END {label}-----"
        ))
        .unwrap();
    }
}

#[test]
fn a_half_written_file_is_rejected() {
    let (key, own) = pair();
    let file = format!("{key}{}", own.trim());
    for end in 0..file.len() {
        assert!(load(&file[..end]).is_err(), "{end} bytes");
    }
}

#[test]
fn each_mistake_has_its_own_error() {
    let ((key, own), (other, _)) = (pair(), pair());
    let legacy = key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1);
    for (file, error) in [
        (key.clone(), KeyFileError::NoCertificate),
        (own.clone(), KeyFileError::NoKey),
        (format!("{own}{other}"), KeyFileError::KeyMismatch),
        (format!("{own}{key}{other}"), KeyFileError::SeveralKeys),
        (format!("{own}{key}{}", &own[..90]), KeyFileError::Damaged),
        (
            format!("{own}{legacy}"),
            KeyFileError::UnsupportedEncryption,
        ),
        (
            format!("{own}{key}").replace(" PRIVATE", " ENCRYPTED PRIVATE"),
            KeyFileError::EncryptedKey,
        ),
    ] {
        assert_eq!(load(file).unwrap_err(), error);
    }
    assert_eq!(
        load(b"\xfe\xed\xfe\xed").unwrap_err(),
        KeyFileError::JavaKeystore
    );
    assert_eq!(load(b"\x30\x82\x0a\x00").unwrap_err(), KeyFileError::Der);
}
