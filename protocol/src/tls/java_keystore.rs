//! JKS. The `jks` crate checks the digest and decrypts keys. The entries are sliced here, because
//! its reader allocates whatever length a damaged file states.

use jks::common::{PRIVATE_KEY_TAG, TRUSTED_CERT_TAG, VERSION_01, VERSION_02, WHITENER_MESSAGE};
use jks::decoder::Decoder;
use pkcs8::{AlgorithmIdentifierRef, ObjectIdentifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::certificate::fields;
use super::stores::{
    KEY_PASSWORD, KEYSTORE_PASSWORD, KeyEntry, TRUSTSTORE_PASSWORD, key_entry, password_error,
};
use super::{KeyFileError, Passwords};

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
    let matches = encodings(password).iter().any(|password| {
        let mut digest = digest;
        let mut decoder = Decoder::new(&mut digest);
        for part in [password, WHITENER_MESSAGE, contents] {
            decoder.update_digest(part);
        }
        decoder.verify_digest().is_ok()
    });
    matches
        .then_some(entries)
        .ok_or(KeyFileError::WrongPassword(setting))
}

fn decrypt(key: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, KeyFileError> {
    // The crate panics on other shapes.
    let algorithm =
        fields(key).and_then(|[it, _]| it.decode_as::<AlgorithmIdentifierRef<'_>>().ok());
    if algorithm.is_none_or(|it| it.oid != KEY_PROTECTOR) {
        return Err(KeyFileError::DamagedStore);
    }
    let decrypted = encodings(password.unwrap_or_default())
        .iter()
        .find_map(|it| jks::keyprotector::decrypt(key, it, <[u8]>::to_vec).ok());
    let decrypted = decrypted.ok_or(password_error(password, KEY_PASSWORD))?;
    Ok(PrivateKeyDer::Pkcs8(decrypted.into()))
}

/// Java's UTF-16, and the widened UTF-8 of other writers. They are equal for ASCII.
fn encodings(password: &str) -> [Vec<u8>; 2] {
    [
        password.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        jks::common::password_bytes(password.as_bytes()),
    ]
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Vec<Entry<'a>>> {
        let _magic = self.number()?;
        let version = self
            .number()
            .filter(|it| [VERSION_01, VERSION_02].contains(it))?;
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
        if version == VERSION_02 {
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
