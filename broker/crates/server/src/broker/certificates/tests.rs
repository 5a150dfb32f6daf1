#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod renewals;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use tempfile::TempDir;

use super::warnings::{EXPIRY_WARNING_SECONDS, missing_names};
use super::*;

fn keystore(last_year: i32) -> String {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.not_after = date_time_ymd(last_year, 1, 1);
    key.serialize_pem() + &params.self_signed(&key).unwrap().pem()
}

fn key() -> KeyPair {
    KeyPair::generate().unwrap()
}

fn authority(name: &str, last_year: i32) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(last_year, 1, 1);
    params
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
    reloader_for(&config)
}

fn reloader_for(config: &BrokerConfig) -> Reloader {
    let [(settings, hosts)] = distinct_settings(config).try_into().unwrap();
    let checks = RenewalChecks::new(config, &settings, hosts);
    Reloader::new(settings, checks).unwrap()
}

/// Polls twice, and returns whether the certificate has changed.
fn reloads(reloader: &mut Reloader) -> bool {
    let before = reloader.state.status().loaded.own().der.clone();
    reloader.poll();
    assert_eq!(reloader.state.status().loaded.own().der, before);
    reloader.poll();
    reloader.state.status().loaded.own().der != before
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
    let root = CertifiedIssuer::self_signed(authority("root", 3000), key()).unwrap();
    let middle = CertifiedIssuer::signed_by(authority("middle", 3000), key(), &root).unwrap();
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
    let loaded = &reloader.state.status().loaded;
    let certificate = loaded.own();
    assert_eq!(
        Vec::from_iter(missing_names(certificate, &reloader.checks.hosts)),
        ["other"]
    );
    let warning =
        |left: i64| validity_warnings(loaded, certificate.validity.end() - left).pop_first();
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
            Reloader::new(settings, RenewalChecks::default()).is_ok(),
            is_usable,
            "{suites}"
        );
    }
}

#[test]
fn an_expired_issuer_or_truststore_is_reported_and_an_unrelated_authority_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let [own, trusted] = ["own", "trusted"].map(|it| directory.path().join(it));
    let in_truststore = "has expired: replace the file of `ssl.truststore.location`";
    let in_keystore = in_truststore.replace("trust", "key");
    for ([root, middle, other], trusts_root, expected) in [
        ([3000, 3000, 2001], true, None),
        (
            [3000, 2001, 3000],
            true,
            Some(format!("CN=middle {in_keystore}")),
        ),
        (
            [2001, 3000, 3000],
            true,
            Some(format!("CN=root {in_truststore}")),
        ),
        (
            [3000, 3000, 2001],
            false,
            Some(format!("CN=other {in_truststore}")),
        ),
    ] {
        let root = CertifiedIssuer::self_signed(authority("root", root), key()).unwrap();
        let middle = CertifiedIssuer::signed_by(authority("middle", middle), key(), &root).unwrap();
        let other = authority("other", other).self_signed(&key()).unwrap();
        let key = key();
        let leaf = CertificateParams::default()
            .signed_by(&key, &middle)
            .unwrap();
        fs::write(&own, key.serialize_pem() + &leaf.pem() + &middle.pem()).unwrap();
        let root = if trusts_root {
            root.pem()
        } else {
            String::new()
        };
        fs::write(&trusted, other.pem() + &root).unwrap();
        let certificates = Certificates {
            states: vec![reloader_of(own.clone(), Some(trusted.clone())).state],
            reloads: mpsc::sync_channel(1).0,
        };
        let expected =
            expected.map(|it| format!("the certificate of {it}, which needs no restart"));
        assert_eq!(certificates.troubles(), expected.as_slice());
    }
}

#[test]
fn a_requested_reload_acts_at_once_unless_it_only_validates() {
    let (directory, mut reloader) = started();
    let own = directory.path().join("own");
    let before = reloader.state.status().loaded.own().der.clone();
    fs::write(&own, keystore(3000)).unwrap();
    for validate_only in [true, false] {
        reloader.reload(validate_only).unwrap();
        assert_eq!(
            reloader.state.status().loaded.own().der == before,
            validate_only
        );
    }
    fs::File::create(&own).unwrap().set_len(1 << 23).unwrap();
    assert!(reloader.reload(true).unwrap_err().contains("too large"));
    fs::remove_file(&own).unwrap();
    symlink("/dev/zero", &own).unwrap();
    assert!(
        reloader
            .reload(true)
            .unwrap_err()
            .contains("no regular file")
    );
}
