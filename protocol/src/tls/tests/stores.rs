//! The files of `fixtures/make.sh`, whole and damaged.

use base64::prelude::{BASE64_STANDARD, Engine};
use pkcs8::der::{Decode, Encode, asn1::Any};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use KeyFileError::{NoKey, NoPassword, UnsupportedStore, WrongPassword};

const UNICODE: Option<&str> = Some("pässwörd€");
const KEYSTORES: [(&str, Option<&str>, Option<&str>); 8] = [
    ("keystore.jks", STORE, KEY),
    ("keystore.jks", None, KEY),
    ("unicode.jks", UNICODE, None),
    ("keystore.p12", STORE, None),
    ("key_password.p12", STORE, KEY),
    ("openssl.p12", STORE, STORE),
    ("legacy.p12", UNICODE, None),
    ("empty_password.p12", None, None),
];

#[test]
fn every_keystore_gives_its_valid_key_with_the_chain() {
    for (name, store, key) in KEYSTORES {
        for end in [&b""[..], b"\r\n"] {
            let found = keystore(&[&fixture(name), end].concat(), Passwords::new(store, key));
            assert_eq!(
                found.expect(name).cert,
                ["own.pem", "ca.pem"].map(fixed_certificate),
                "{name}"
            );
        }
    }
}

#[test]
fn a_truststore_trusts_its_entries_and_not_their_issuers() {
    for (name, password, trusted) in [
        ("truststore.jks", STORE, "ca.pem"),
        ("truststore.jks", None, "ca.pem"),
        ("truststore.p12", STORE, "ca.pem"),
        ("unencrypted.p12", None, "ca.pem"),
        ("unicode.jks", None, "own.pem"),
        ("openssl.p12", STORE, "own.pem"),
        ("key_password.p12", STORE, "own.pem"),
    ] {
        assert_eq!(
            truststore(&fixture(name), password),
            Ok(vec![fixed_certificate(trusted)]),
            "{name}"
        );
    }
}

#[test]
fn an_error_names_the_password_to_correct() {
    for (name, store, key, error) in [
        (
            "keystore.jks",
            KEY,
            KEY,
            WrongPassword("ssl.keystore.password"),
        ),
        (
            "keystore.jks",
            STORE,
            None,
            WrongPassword("ssl.key.password"),
        ),
        (
            "keystore.p12",
            KEY,
            STORE,
            WrongPassword("ssl.keystore.password"),
        ),
        (
            "keystore.p12",
            None,
            None,
            NoPassword("ssl.keystore.password"),
        ),
        (
            "key_password.p12",
            STORE,
            None,
            WrongPassword("ssl.key.password"),
        ),
        ("truststore.jks", STORE, None, NoKey),
    ] {
        assert_eq!(
            keystore(&fixture(name), Passwords::new(store, key)).unwrap_err(),
            error,
            "{name}"
        );
    }
    assert_eq!(
        truststore(&fixture("truststore.p12"), None),
        Err(NoPassword("ssl.truststore.password"))
    );
    for name in ["truststore.jks", "truststore.p12", "unencrypted.p12"] {
        assert_eq!(
            truststore(&fixture(name), KEY),
            Err(WrongPassword("ssl.truststore.password"))
        );
    }
}

#[test]
fn a_pem_key_may_be_encrypted() {
    for name in ["key_aes.pem", "key_3des.pem"] {
        let file = [fixture(name), fixture("own.pem")].concat();
        let open = |password| keystore(&file, Passwords::new(None, password));
        open(KEY).unwrap();
        assert_eq!(open(STORE).unwrap_err(), WrongPassword("ssl.key.password"));
    }
}

#[test]
fn a_store_cannot_ask_for_unbounded_work() {
    let mut fields = Vec::<Any>::from_der(&fixture("openssl.p12")).unwrap();
    let mut mac: Vec<Any> = fields[2].decode_as().unwrap();
    mac[2] = Any::encode_from(&i32::MAX).unwrap();
    fields[2] = Any::encode_from(&mac).unwrap();
    let opened = truststore(&fields.to_der().unwrap(), STORE);
    assert!(matches!(opened, Err(UnsupportedStore(it)) if it.contains("iterations")));
}

/// `CORELOG_TEST_MUTATIONS` asks for a longer run.
pub(super) fn mutations(file: &[u8]) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let count = std::env::var("CORELOG_TEST_MUTATIONS").map_or(60, |it| it.parse().unwrap());
    (0..count).map(move |seed| {
        let (mut random, mut file) = (StdRng::seed_from_u64(seed), file.to_vec());
        // Lengths and counts are densest at the start.
        let end = if random.random() { 100 } else { file.len() - 4 };
        let at = random.random_range(0..end);
        match random.random_range(0..5) {
            0 => file.truncate(at),
            1 => file[at..at + 4].fill(0xff),
            2 => file[at] = 0,
            3 => file.insert(at, random.random()),
            _ => file[at] ^= 1 << random.random_range(0..8),
        }
        (seed, file)
    })
}

#[test]
fn a_damaged_store_gives_the_right_chain_or_an_error() {
    let chain = ["own.pem", "ca.pem"].map(fixed_certificate);
    for (name, store, key) in KEYSTORES {
        for (seed, file) in mutations(&fixture(name)) {
            // Without the store's password, no digest keeps damage from the parsers.
            let _ = truststore(&file, None);
            match keystore(&file, Passwords::new(store, key)) {
                Ok(found) => assert!(
                    store.is_none() || found.cert == chain,
                    "{name}, seed {seed}"
                ),
                Err(error) => assert!(!error.to_string().contains("secret"), "{name}, seed {seed}"),
            }
        }
    }
}

#[test]
fn a_damaged_pem_key_gives_the_right_key_or_an_error() {
    for name in ["key_aes.pem", "key_3des.pem"] {
        let text = String::from_utf8(fixture(name)).unwrap();
        let body = text.split("-----").nth(2).unwrap();
        let der = BASE64_STANDARD.decode(body.replace('\n', "")).unwrap();
        let inner = mutations(&der).map(|(seed, it)| {
            (
                seed,
                text.replace(body, &BASE64_STANDARD.encode(it)).into_bytes(),
            )
        });
        let right = decrypted_key(text.as_bytes(), KEY).unwrap();
        for (seed, file) in inner.chain(mutations(text.as_bytes())) {
            if let Ok(key) = decrypted_key(&file, KEY)
                && key != right
            {
                assert!(
                    certified_key(vec![fixed_certificate("own.pem")], key).is_err(),
                    "{name}, seed {seed}"
                );
            }
        }
    }
}
