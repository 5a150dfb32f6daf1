//! JKS. The `jks` crate does not serve here: it allocates whatever length a damaged file states, and
//! panics on malformed keys.

use pkcs8::der::{Tag, Tagged};
use pkcs8::{AlgorithmIdentifierRef, ObjectIdentifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha1::{Digest, Sha1};

use super::certificate::fields;
use super::stores::{
    KEY_PASSWORD, KEYSTORE_PASSWORD, KeyEntry, TRUSTSTORE_PASSWORD, key_entry, password_error,
};
use super::{KeyFileError, Passwords};

const PRIVATE_KEY_TAG: u32 = 1;
const TRUSTED_CERT_TAG: u32 = 2;
/// Java hashes this between the password and the file's contents.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";
const DIGEST_BYTES: usize = 20;
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");

struct Entry<'a> {
    /// Encrypted. `None` for a trusted certificate.
    key: Option<&'a [u8]>,
    chain: Vec<CertificateDer<'static>>,
}

pub(super) fn keys(
    file: &[u8],
    passwords: Passwords<'_>,
) -> Result<Vec<Result<KeyEntry, KeyFileError>>, KeyFileError> {
    let entries = open(file, passwords.store, KEYSTORE_PASSWORD)?.into_iter();
    let keys = entries.filter_map(|Entry { key, chain }| {
        Some(decrypt(key?, passwords.key).and_then(|key| key_entry(chain, key)))
    });
    Ok(keys.collect())
}

pub(super) fn trusted(
    file: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, KeyFileError> {
    let entries = open(file, password, TRUSTSTORE_PASSWORD)?.into_iter();
    Ok(entries
        .filter_map(|it| it.chain.into_iter().next())
        .collect())
}

/// As in Java, the digest is not checked without a password.
fn open<'a>(
    file: &'a [u8],
    password: Option<&str>,
    setting: &'static str,
) -> Result<Vec<Entry<'a>>, KeyFileError> {
    let mut reader = Reader(file);
    let entries = reader.entries().ok_or(KeyFileError::DamagedStore)?;
    let contents = &file[..file.len() - reader.0.len()];
    let digest = reader
        .take(DIGEST_BYTES)
        .ok_or(KeyFileError::DamagedStore)?;
    let Some(password) = password else {
        // Otherwise a damaged count would drop entries unnoticed.
        let is_whole = reader.0.trim_ascii().is_empty();
        return is_whole
            .then_some(entries)
            .ok_or(KeyFileError::DamagedStore);
    };
    let matches = encodings(password)
        .iter()
        .any(|password| sha1(&[password, DIGEST_SALT, contents]) == digest);
    matches
        .then_some(entries)
        .ok_or(KeyFileError::WrongPassword(setting))
}

fn decrypt(key: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, KeyFileError> {
    let [algorithm, key] = fields(key).ok_or(KeyFileError::DamagedStore)?;
    let algorithm = algorithm.decode_as::<AlgorithmIdentifierRef<'_>>().ok();
    if algorithm.is_none_or(|it| it.oid != KEY_PROTECTOR) || key.tag() != Tag::OctetString {
        return Err(KeyFileError::DamagedStore);
    }
    let decrypted = encodings(password.unwrap_or_default())
        .iter()
        .find_map(|it| unprotect(key.value(), it));
    let decrypted = decrypted.ok_or(password_error(password, KEY_PASSWORD))?;
    Ok(PrivateKeyDer::Pkcs8(decrypted.into()))
}

/// A protected key is a salt, the key XORed with a chain of digests that starts from the salt, and
/// a digest of the key. `None` if that digest does not match.
fn unprotect(protected: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = protected.split_first_chunk::<DIGEST_BYTES>()?;
    let (encrypted, digest) = rest.split_last_chunk::<DIGEST_BYTES>()?;
    let chain = std::iter::successors(Some(*salt), |previous| Some(sha1(&[password, previous])));
    let pairs = encrypted.iter().zip(chain.skip(1).flatten());
    let key: Vec<u8> = pairs.map(|(byte, mask)| byte ^ mask).collect();
    (sha1(&[password, &key]) == *digest).then_some(key)
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST_BYTES] {
    Sha1::digest(parts.concat()).into()
}

/// Java's UTF-16, and the widened UTF-8 of other writers. They are equal for ASCII.
fn encodings(password: &str) -> [Vec<u8>; 2] {
    [
        password.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        password.bytes().flat_map(|byte| [0, byte]).collect(),
    ]
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let _magic = self.number()?;
        let version = self.number().filter(|it| matches!(it, 1 | 2))?;
        (0..self.number()?).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: u32) -> Option<Entry<'a>> {
        let (tag, _alias, _created) = (self.number()?, self.text()?, self.take(8)?);
        let (key, count) = match tag {
            PRIVATE_KEY_TAG => (Some(self.bytes()?), self.number()?),
            TRUSTED_CERT_TAG => (None, 1),
            _ => return None,
        };
        let chain = (0..count)
            .map(|_| self.certificate(version))
            .collect::<Option<_>>()?;
        Some(Entry { key, chain })
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version == 2 {
            let _type = self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
