//! TLS credentials from raw keys.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{ALL_VERSIONS, RootCertStore};

use crate::tls::{Credentials, Verifiers};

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
    let roots = Arc::new(roots);
    let server = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
    let required = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
    let requested = required.clone().allow_unauthenticated();
    let verifiers = Verifiers {
        trusted: Arc::new([trusted.to_vec().into()]),
        server: server.build().expect("there is a root"),
        requested_client: requested.build().expect("there is a root"),
        required_client: required.build().expect("there is a root"),
    };
    Credentials::new(key, verifiers, &provider, ALL_VERSIONS)
        .expect("the provider has all versions")
}
