//! PKCS#12 (RFC 7292) and encrypted PKCS#8, by `p12-keystore`, which bounds the iterations.
//!
//! That crate opens a whole archive with one password. Keys that have another are therefore put
//! into an archive of their own, and so is a PEM key, which has the same algorithms.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, Pkcs12Limits, PrivateKeyBag};
use pkcs8::ObjectIdentifier;
use pkcs8::der::asn1::Any;
use pkcs8::der::{self, Decode, Encode, ErrorKind, Tag, TagNumber};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::stores::{
    KEY_PASSWORD, KEYSTORE_PASSWORD, KeyEntry, TRUSTSTORE_PASSWORD, key_entry, password_error,
};
use super::{Certificate, KeyFileError, Passwords};

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const ENCRYPTED_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");

pub(super) fn keys(
    file: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<Result<KeyEntry, KeyFileError>>, KeyFileError> {
    let (mut archive, locked) = open(file, passwords.store, KEYSTORE_PASSWORD)?;
    let unlocked = decode_keys(locked, passwords.key);
    archive
        .keys
        .extend(unlocked.map_err(|it| explain(&it, passwords.key, KEY_PASSWORD))?);
    let all = Certificate::parse_all(&Vec::from_iter(archive.certs.iter().map(certificate)))?;
    let keys = archive.keys.iter().map(|bag| {
        // A store may also have an earlier certificate of the same key.
        let id = bag.local_key_id.as_ref().map(|it| &it.0);
        let mut candidates = Vec::from_iter(&archive.certs);
        candidates.sort_by_key(|it| it.local_key_id.as_ref() != id);
        let (found, key) = key_entry(candidates.into_iter().map(certificate).collect(), key(bag))?;
        let own = Certificate::parse(&found[0])?;
        let chain = own
            .path(&all, &[])
            .iter()
            .map(|it| it.der.clone())
            .collect();
        Ok((chain, key))
    });
    Ok(keys.collect())
}

pub(super) fn trusted(
    file: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, KeyFileError> {
    let (archive, locked) = open(file, password, TRUSTSTORE_PASSWORD)?;
    let is_entry = |it: &CertificateBag| it.trusted || it.local_key_id.is_some();
    // OpenSSL does not mark the certificates of a store without keys.
    let trusts_all =
        archive.keys.is_empty() && locked.is_empty() && !archive.certs.iter().any(is_entry);
    let trusted = archive.certs.iter().filter(|it| trusts_all || is_entry(it));
    Ok(trusted.map(certificate).collect())
}

/// Decrypts an EncryptedPrivateKeyInfo (RFC 5958).
pub(super) fn decrypt_key(
    encrypted: &[u8],
    password: &str,
) -> Result<PrivateKeyDer<'static>, KeyFileError> {
    let bag = typed(ENCRYPTED_KEY, encrypted.to_vec()).map_err(|_| KeyFileError::Damaged)?;
    let keys = decode_keys(vec![bag], Some(password)).map_err(|error| {
        match explain(&error, Some(password), KEY_PASSWORD) {
            KeyFileError::DamagedStore => KeyFileError::Damaged,
            KeyFileError::UnsupportedStore(_) => KeyFileError::UnsupportedEncryption,
            other => other,
        }
    })?;
    keys.first().map(key).ok_or(KeyFileError::NoKey)
}

/// Also returns the bags of the keys, if `password` does not decrypt them.
fn open(
    file: &[u8],
    password: Option<&str>,
    setting: &'static str,
) -> Result<(Pkcs12Archive, Vec<Any>), KeyFileError> {
    let explain = |error| explain(&error, password, setting);
    // Java ignores what follows the archive, such as a line end.
    let (_, rest) = Any::from_der_partial(file).map_err(|_| KeyFileError::DamagedStore)?;
    let file = &file[..file.len() - rest.len()];
    let first = match decode(file, password) {
        Ok(archive) => return Ok((archive, Vec::new())),
        // As in Java, the MAC is not checked without a password.
        Err(error @ Error::MacError(_)) if password.is_none() => error,
        // Nothing is decrypted before the MAC has matched.
        Err(error) if is_failed_decryption(&error) => error,
        Err(error) => return Err(explain(error)),
    };
    let (rest, keys) = split_off_keys(file).map_err(explain)?;
    // A wrong password may give valid padding, and then looks like damage.
    Ok((decode(&rest, password).map_err(|_| explain(first))?, keys))
}

fn decode(file: &[u8], password: Option<&str>) -> Result<Pkcs12Archive, Error> {
    // Java has no scrypt, whose parameters could ask for a gigabyte.
    let limits = Pkcs12Limits::default().allow_scrypt(false);
    Pkcs12Archive::from_pkcs12_with_limits(file, password.unwrap_or_default(), &limits)
}

fn decode_keys(bags: Vec<Any>, password: Option<&str>) -> Result<Vec<PrivateKeyBag>, Error> {
    Ok(decode(&archive_of(vec![data(bags)?])?, password)?.keys)
}

fn is_failed_decryption(error: &Error) -> bool {
    matches!(
        error,
        Error::UnpadError | Error::Pkcs5Error(_) | Error::InvalidPrivateKey
    )
}

fn explain(error: &Error, password: Option<&str>, setting: &'static str) -> KeyFileError {
    const ALGORITHM: KeyFileError = KeyFileError::UnsupportedStore("has an unsupported algorithm");
    match error {
        Error::MacError(_) => password_error(password, setting),
        _ if is_failed_decryption(error) => password_error(password, setting),
        Error::InvalidParameters => {
            KeyFileError::UnsupportedStore("asks for too many iterations, or for scrypt")
        }
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => ALGORITHM,
        Error::DerError(it) if matches!(it.kind(), ErrorKind::OidUnknown { .. }) => ALGORITHM,
        _ => KeyFileError::DamagedStore,
    }
}

/// Returns an archive without the MAC and the encrypted keys, and their bags.
fn split_off_keys(file: &[u8]) -> Result<(Vec<u8>, Vec<Any>), Error> {
    let fields = Vec::<Any>::from_der(file)?;
    let mut safes = items(fields.get(1).ok_or(Error::InvalidData)?)?;
    let mut keys = Vec::new();
    for safe in safes.iter_mut().filter(|it| has_type(it, DATA)) {
        let mut bags = items(safe)?;
        keys.extend(bags.extract_if(.., |it| has_type(it, ENCRYPTED_KEY)));
        *safe = data(bags)?;
    }
    Ok((archive_of(safes)?, keys))
}

fn archive_of(safes: Vec<Any>) -> der::Result<Vec<u8>> {
    [Any::encode_from(&3_u8)?, data(safes)?].to_der()
}

/// A ContentInfo that holds a sequence, not encrypted.
fn data(items: Vec<Any>) -> der::Result<Any> {
    typed(DATA, Any::new(Tag::OctetString, items.to_der()?)?.to_der()?)
}

/// The inverse of [`data`].
fn items(data: &Any) -> der::Result<Vec<Any>> {
    let (_type, content) = Any::from_der_partial(data.value())?;
    let content = Any::from_der(content)?;
    Vec::from_der(Any::from_der(content.value())?.value())
}

/// A ContentInfo or a SafeBag.
fn typed(kind: ObjectIdentifier, content: Vec<u8>) -> der::Result<Any> {
    let explicit = TagNumber(0).context_specific(true);
    Any::encode_from(&[Any::encode_from(&kind)?, Any::new(explicit, content)?])
}

fn has_type(typed: &Any, kind: ObjectIdentifier) -> bool {
    <ObjectIdentifier>::from_der_partial(typed.value()).is_ok_and(|(it, _)| it == kind)
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn key(bag: &PrivateKeyBag) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())
}
