#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use tempfile::TempDir;

use super::*;

fn keystore(last_year: i32) -> String {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.not_after = date_time_ymd(last_year, 1, 1);
    key.serialize_pem() + &params.self_signed(&key).unwrap().pem()
}

fn started() -> (TempDir, Reloader) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("own");
    fs::write(&path, keystore(3000)).unwrap();
    (directory, reloader_of(path, None))
}

fn reloader_of(keystore: PathBuf, truststore: Option<PathBuf>) -> Reloader {
    let config = BrokerConfig {
        security_protocols: "SSL".parse().ok(),
        ssl_keystore_location: Some(keystore),
        ssl_truststore_location: truststore,
        kafka_advertised_host: Some("other".to_owned()),
        ..BrokerConfig::default()
    };
    let [(settings, hosts)] = distinct_settings(&config).try_into().unwrap();
    Reloader::new(settings, hosts).unwrap()
}

/// Polls twice, and returns whether the certificate has changed.
fn reloads(reloader: &mut Reloader) -> bool {
    let before = reloader.state.status().certificate.der.clone();
    reloader.poll();
    assert_eq!(reloader.state.status().certificate.der, before);
    reloader.poll();
    reloader.state.status().certificate.der != before
}

#[test]
fn a_certificate_is_renewed_in_place_by_rename_and_by_link() {
    let (directory, mut reloader) = started();
    let [own, new, link] = ["own", "new", "link"].map(|it| directory.path().join(it));
    assert!(!reloads(&mut reloader));
    fs::write(&own, keystore(3000)).unwrap();
    assert!(reloads(&mut reloader));
    fs::write(&new, keystore(3000)).unwrap();
    fs::rename(&new, &own).unwrap();
    assert!(reloads(&mut reloader));
    fs::write(&new, keystore(3000)).unwrap();
    symlink(&new, &link).unwrap();
    fs::rename(&link, &own).unwrap();
    assert!(reloads(&mut reloader));
}

#[test]
fn an_unusable_file_changes_nothing_and_is_reported_until_it_is_mended() {
    let (directory, mut reloader) = started();
    let (own, good) = (directory.path().join("own"), keystore(3000));
    for (contents, words) in [
        ("", "no certificate"),
        (&good[..400], "incomplete"),
        (&keystore(2001), "has expired"),
    ] {
        fs::write(&own, contents).unwrap();
        assert!(!reloads(&mut reloader));
        let rejection = reloader.state.status().rejection.clone().unwrap();
        assert!(rejection.contains(words), "{rejection}");
    }
    fs::write(&own, good).unwrap();
    assert!(reloads(&mut reloader));
    assert_eq!(reloader.state.status().rejection, None);
}

#[test]
fn a_renewal_that_lacks_its_intermediate_certificate_changes_nothing() {
    let authority = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(authority("root"), key()).unwrap();
    let middle = CertifiedIssuer::signed_by(authority("middle"), key(), &root).unwrap();
    let [old, new] = [key(), key()].map(|key| {
        let certificate = CertificateParams::default().signed_by(&key, &middle);
        key.serialize_pem() + &certificate.unwrap().pem()
    });
    let directory = tempfile::tempdir().unwrap();
    let [own, trusted] = ["own", "trusted"].map(|it| directory.path().join(it));
    fs::write(&own, old + &middle.pem()).unwrap();
    fs::write(&trusted, root.pem()).unwrap();
    let mut reloader = reloader_of(own.clone(), Some(trusted));

    fs::write(&own, &new).unwrap();
    assert!(!reloads(&mut reloader));
    let rejection = reloader.state.status().rejection.clone().unwrap();
    assert!(rejection.contains("intermediate"), "{rejection}");
    fs::write(&own, new + &middle.pem()).unwrap();
    assert!(reloads(&mut reloader));
}

#[test]
fn missing_names_and_the_last_week_are_reported() {
    let (_directory, reloader) = started();
    let certificate = &reloader.state.status().certificate;
    assert_eq!(
        Vec::from_iter(missing_names(certificate, &reloader.hosts)),
        ["other"]
    );
    let warning = |left: i64| validity_warning(certificate, certificate.validity.end() - left);
    assert_eq!(warning(EXPIRY_WARNING_SECONDS), None);
    assert!(warning(4000).unwrap().contains("within 2 h"));
    assert!(warning(-1).unwrap().contains("has expired"));
}

#[test]
fn versions_and_suites_must_leave_one_for_the_key() {
    let (_directory, reloader) = started();
    for (versions, suites, is_usable) in [
        ("TLSv1.3", "TLS_AES_256_GCM_SHA384", true),
        (
            "TLSv1.2, TLSv1.1",
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            true,
        ),
        ("TLSv1.2", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", false),
        ("TLSv1.2", "TLS_AES_256_GCM_SHA384", false),
    ] {
        let mut settings = reloader.state.settings.clone();
        settings.versions = Some(versions.to_owned());
        settings.cipher_suites = Some(suites.to_owned());
        assert_eq!(
            Reloader::new(settings, BTreeSet::new()).is_ok(),
            is_usable,
            "{suites}"
        );
    }
}
