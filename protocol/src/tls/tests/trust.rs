//! What is accepted beyond rustls's rules, and what must not be.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertifiedIssuer, CustomExtension, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use rustls::sign::SingleCertAndKey;
use rustls::{
    ALL_VERSIONS, CertificateError, ClientConfig, ClientConnection, Connection, Error,
    ServerConfig, ServerConnection, SupportedProtocolVersion,
};

use super::*;

type Issued = CertifiedIssuer<'static, KeyPair>;

fn issue(
    name: &str,
    issuer: Option<&Issued>,
    change: impl FnOnce(&mut CertificateParams),
) -> Issued {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    change(&mut params);
    match issuer {
        Some(issuer) => Issued::signed_by(params, key, issuer).unwrap(),
        None => Issued::self_signed(params, key).unwrap(),
    }
}

fn leaf(_: &mut CertificateParams) {}

fn ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn constrained(params: &mut CertificateParams) {
    ca(params);
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("example".to_owned())],
        excluded_subtrees: Vec::new(),
    });
}

fn trusting(one: &Issued) -> Arc<Trust> {
    Trust::new(&[one.der().clone()])
}

fn admits(trusted: &Issued, client: &Issued) -> bool {
    trusting(trusted)
        .verify_client(client.der(), &[], UnixTime::now())
        .is_ok()
}

fn handshake(
    version: &'static SupportedProtocolVersion,
    client: &CertifiedKey,
    server: &CertifiedKey,
) -> Result<(), Error> {
    let trust = Trust::new(&[fixed_certificate("ca.pem")]);
    let client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[version])?
        .dangerous()
        .with_custom_certificate_verifier(trust.server_verifier(true))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(client.clone())));
    let server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[version])?
        .with_client_cert_verifier(trust.client_verifier(true))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(server.clone())));
    let mut sides: [Connection; 2] = [
        ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap())?.into(),
        ServerConnection::new(Arc::new(server))?.into(),
    ];
    while sides.iter().any(|it| it.is_handshaking()) {
        let mut bytes = [0; 1024];
        let length = sides[0].write_tls(&mut &mut bytes[..]).unwrap();
        if length > 0 {
            sides[1].read_tls(&mut &bytes[..length]).unwrap();
            sides[1].process_new_packets()?;
        }
        sides.reverse();
    }
    Ok(())
}

#[test]
fn version_1_serves_both_sides_but_only_with_its_key() {
    let own = keystore(&fixture("openssl.p12"), Passwords::new(STORE, None)).unwrap();
    let other = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let other = load(other.serialize_pem() + &certificate_of(&other)).unwrap();
    let copied = CertifiedKey::new(own.cert.clone(), other.key);
    for version in ALL_VERSIONS {
        handshake(version, &own, &own).unwrap();
        for (client, server) in [(&copied, &own), (&own, &copied)] {
            assert_eq!(
                handshake(version, client, server),
                Err(CertificateError::BadSignature.into())
            );
        }
    }
}

#[test]
fn version_1_needs_its_dates_and_a_strong_signature_of_its_authority() {
    let [own, weak, authority] = ["own.pem", "sha1.pem", "ca.pem"].map(fixed_certificate);
    let (trust, now) = (Trust::new(&[authority]), UnixTime::now());
    for seconds in [0, 1 << 36] {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        trust.verify_client(&own, &[], time).unwrap_err();
    }
    trust.verify_client(&weak, &[], now).unwrap_err();
    trusting(&issue("authority", None, ca))
        .verify_client(&own, &[], now)
        .unwrap_err();
    for (seed, changed) in stores::mutations(&own) {
        let changed = CertificateDer::from(changed);
        assert_eq!(
            trust.verify_client(&changed, &[], now).is_ok(),
            changed == own,
            "seed {seed}"
        );
    }
}

#[test]
fn a_pinned_certificate_vouches_only_for_itself() {
    let unknown = issue("unknown", None, ca);
    assert!(admits(&unknown, &unknown));
    for issuer in [None, Some(&unknown)] {
        let pinned = issue("ann", issuer, leaf);
        assert!(admits(&pinned, &pinned));
        for kind in [leaf, ca] {
            assert!(!admits(&pinned, &issue("ann", issuer, kind)));
            assert!(!admits(&pinned, &issue("admin", Some(&pinned), kind)));
        }
    }
    let expired = issue("ann", None, |it| it.not_after = date_time_ymd(2001, 1, 1));
    assert!(!admits(&expired, &expired));
}

#[test]
fn a_self_signed_certificate_stays_pinned_when_its_key_renews_it() {
    let key = KeyPair::generate().unwrap();
    let signed = |name: &str, last_year: i32| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(last_year, 1, 1);
        params.self_signed(&key).unwrap().der().clone()
    };
    let trust = Trust::new(&[signed("ann", 3000)]);
    for (name, last_year, is_admitted) in [
        ("ann", 3001, true),
        ("ann", 2001, false),
        ("admin", 3001, false),
    ] {
        let verified = trust.verify_client(&signed(name, last_year), &[], UnixTime::now());
        assert_eq!(verified.is_ok(), is_admitted, "{name} until {last_year}");
    }
}

#[test]
fn a_certificate_marked_as_a_ca_keeps_its_other_restrictions() {
    let root = issue("root", None, ca);
    assert!(admits(&root, &issue("ann", Some(&root), ca)));
    let for_servers = issue("ann", Some(&root), |it| {
        ca(it);
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    assert!(!admits(&root, &for_servers));
    for (usage, is_admitted) in [
        (KeyUsagePurpose::DigitalSignature, true),
        (KeyUsagePurpose::KeyCertSign, false),
    ] {
        let own = issue("ann", Some(&root), |it| {
            ca(it);
            it.key_usages = vec![usage];
        });
        assert_eq!(admits(&root, &own), is_admitted);
    }
    let unknown = issue("ann", Some(&root), |it| {
        ca(it);
        it.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0])];
        it.custom_extensions[0].set_criticality(true);
    });
    assert!(!admits(&root, &unknown));
    let root = issue("root", None, constrained);
    assert!(!admits(&root, &issue("ann", Some(&root), ca)));
}

#[test]
fn the_common_name_counts_without_dns_names_and_name_constraints() {
    let root = issue("root", None, ca);
    let limited = issue("limited", Some(&root), constrained);
    for (trusted, issuer, name, alternative, host, is_accepted) in [
        (&root, &root, "Kafka", "::1", "kafka", true),
        (&root, &root, "kafka", "::1", "other", false),
        (&root, &root, "kafka", "other", "kafka", false),
        (&root, &root, "*.b.c", "::1", "a.b.c", true),
        (&root, &root, "*.b.c", "::1", "a.a.b.c", false),
        (&root, &root, "127.0.0.1", "::1", "127.0.0.1", false),
        (&root, &limited, "kafka", "::1", "kafka", false),
        (&limited, &limited, "kafka", "::1", "kafka", false),
        (&root, &limited, "a.example", "a.example", "a.example", true),
    ] {
        let names = CertificateParams::new([alternative.to_owned()])
            .unwrap()
            .subject_alt_names;
        let own = issue(name, Some(issuer), |it| it.subject_alt_names = names);
        let verify = |host| {
            trusting(trusted).verify_server(
                own.der(),
                &[issuer.der().clone()],
                host,
                UnixTime::now(),
            )
        };
        let host = host.try_into().unwrap();
        assert_eq!(
            verify(Some(&host)).is_ok(),
            is_accepted,
            "{name} for {host:?}"
        );
        verify(None).unwrap();
    }
}

#[test]
fn clients_are_told_the_issuers_unless_there_are_too_many() {
    let pinned =
        Vec::from_iter((0..31).map(|it| issue(&format!("{it:1000}"), None, leaf).der().clone()));
    assert_eq!(Trust::new(&pinned[..20]).issuer_hints().len(), 20);
    assert!(Trust::new(&pinned).issuer_hints().is_empty());
}

#[test]
fn a_damaged_certificate_with_extensions_is_rejected() {
    let root = issue("root", None, ca);
    let own = issue("ann", Some(&root), |it| {
        ca(it);
        it.subject_alt_names = vec![rcgen::SanType::DnsName("ann".try_into().unwrap())];
        it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        it.use_authority_key_identifier_extension = true;
    });
    assert!(admits(&root, &own));
    let trust = trusting(&root);
    for (seed, changed) in stores::mutations(own.der()) {
        let changed = CertificateDer::from(changed);
        let verified = trust.verify_client(&changed, &[], UnixTime::now());
        assert_eq!(verified.is_ok(), changed == *own.der(), "seed {seed}");
    }
}
