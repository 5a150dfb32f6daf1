//! TLS credentials from raw keys.

use std::sync::Arc;

use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use rustls::{ALL_VERSIONS, RootCertStore};

use crate::tls::Credentials;

/// All arguments are DER; `key` is PKCS#8.
pub fn tls_credentials(certificate: &[u8], key: Vec<u8>, trusted: &[u8]) -> Credentials {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let (chain, key) = (
        vec![certificate.to_vec().into()],
        PrivatePkcs8KeyDer::from(key),
    );
    let key =
        CertifiedKey::from_der(chain, key.into(), &provider).expect("the key is the certificate's");
    let mut roots = RootCertStore::empty();
    roots.add(trusted.into()).expect("it is a certificate");
    Credentials::new(key, roots, &provider, ALL_VERSIONS).expect("the provider has all versions")
}
