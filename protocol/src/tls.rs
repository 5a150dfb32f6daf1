//! What the broker's and the client's TLS share: the cipher suites, the formats of key files, and
//! the verification of certificates. A file's contents tell its format.
//!
//! No error repeats a password or a file's contents, which may be a key.

mod certificate;
mod error;
mod java_keystore;
mod pem;
mod pkcs12;
mod stores;
mod suites;
#[cfg(test)]
mod tests;
mod trust;
mod verifiers;

pub use certificate::Certificate;
pub use error::KeyFileError;
pub use pem::{certificates, decrypted_key, private_key};
pub use stores::{
    KeyEntry, Passwords, authorities, certified_key, keystore, keystore_entry, truststore,
};
pub use suites::{provider, restricted, suite_names};
pub use trust::Trust;
