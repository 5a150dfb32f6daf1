#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::*;
use crate::kafka::messages::SaslAuthenticateRequest;
use crate::native::{AuthenticateRequest, HelloRequest};

const SHA_512: ScramMechanism = ScramMechanism::Sha512;
const SALTED: &[u8] = &[7; 64];

fn challenged(user: &str, server_random: &[u8]) -> (ScramChallenge, ScramServer) {
    let credential = ScramCredential::from_salted_password(SHA_512, SALTED, b"salt", 4096);
    let client = ScramClient::new(SHA_512, user, b"client");
    let first = ClientFirst::parse(&client.first_message()).unwrap();
    assert_eq!(first.user(), user);
    let (challenge, server) = first.challenge(SHA_512, credential, server_random);
    (client.read_challenge(&challenge).unwrap(), server)
}

#[test]
fn both_halves_reproduce_the_test_vector_of_rfc_7677() {
    let mechanism = ScramMechanism::Sha256;
    let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let salted = mechanism.salted_password(b"pencil", &salt, 4096);
    let credential = ScramCredential::from_salted_password(mechanism, &salted, &salt, 4096);
    let random = STANDARD.decode("rOprNGfwEbeRWgbNEkqO").unwrap();
    let client = ScramClient::new(mechanism, "user", &random);
    let first = ClientFirst::parse(&client.first_message()).unwrap();
    let (challenge, server) =
        first.challenge_with_nonce(mechanism, credential, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let (proof, signature) = client.read_challenge(&challenge).unwrap().respond(&salted);
    assert!(proof.ends_with(b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
    let last = server.verify(&proof).unwrap();
    assert_eq!(last, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(signature.verify(&last), Ok(()));
    assert_eq!(signature.verify(b"v=6rri"), Err(SaslError::ServerSignature));
}

#[test]
fn a_wrong_password_and_a_replayed_proof_are_rejected() {
    let (client, server) = challenged("alice", b"first");
    assert_eq!(
        server.verify(&client.respond(&[8; 64]).0),
        Err(SaslError::ClientProof)
    );
    let (recorded, _) = challenged("alice", b"first").0.respond(SALTED);
    assert_eq!(
        challenged("alice", b"second").1.verify(&recorded),
        Err(SaslError::Nonce)
    );
}

#[test]
fn only_the_nonce_check_rejects_a_valid_proof_over_another_nonce() {
    let verify = || {
        let (mut client, server) = challenged("alice", b"server");
        client.nonce.push('x');
        server.verify(&client.respond(SALTED).0)
    };
    assert_eq!(verify(), Err(SaslError::Nonce));
    scram_server::NONCE_UNCHECKED.set(true);
    assert!(verify().is_ok(), "the canary is caught");
    scram_server::NONCE_UNCHECKED.set(false);
}

#[test]
fn the_repeated_nonce_of_old_librdkafka_is_accepted() {
    let (mut client, server) = challenged("alice", b"server");
    client.nonce.insert_str(0, "Y2xpZW50");
    assert!(server.verify(&client.respond(SALTED).0).is_ok());
}

#[test]
fn a_client_rejects_a_foreign_weak_or_costly_challenge() {
    for (challenge, error) in [
        ("r=other,s=AA==,i=4096", SaslError::Nonce),
        ("r=Y2xpZW50,s=AA==,i=4096", SaslError::Nonce),
        ("r=Y2xpZW50x,s=AA==,i=4095", SaslError::Iterations(4095)),
        ("r=Y2xpZW50x,s=AA==,i=16385", SaslError::Iterations(16385)),
    ] {
        let client = ScramClient::new(SHA_512, "alice", b"client");
        assert_eq!(
            client.read_challenge(challenge.as_bytes()).err(),
            Some(error)
        );
    }
}

#[test]
fn a_first_message_is_checked() {
    let long = format!("n,,n=a,r={}", "x".repeat(4096));
    for (message, error) in [
        ("y,a=a,n=a,r=x,extension=1", None),
        ("n,a=b,n=a,r=x", Some(SaslError::AuthorizationId)),
        ("p=tls-unique,,n=a,r=x", Some(SaslError::ChannelBinding)),
        ("n,,m=1,n=a,r=x", Some(SaslError::Malformed("user name"))),
        ("n,,n=a=b,r=x", Some(SaslError::Malformed("user name"))),
        ("n,,n=a,r=", Some(SaslError::Malformed("nonce"))),
        (long.as_str(), Some(SaslError::Malformed("length"))),
    ] {
        assert_eq!(ClientFirst::parse(message.as_bytes()).err(), error);
    }
}

#[test]
fn plain_needs_a_name_and_a_password_and_acts_for_nobody_else() {
    for message in [plain_message("a", "b"), b"a\0a\0b".to_vec()] {
        let parsed = PlainMessage::parse(&message).unwrap();
        assert_eq!((parsed.user, parsed.password), ("a", "b"));
    }
    for message in ["", "a\0b", "\0\0b", "\0a\0", "\0a\0b\0", "c\0a\0b"] {
        assert!(
            PlainMessage::parse(message.as_bytes()).is_err(),
            "{message:?}"
        );
    }
}

#[test]
fn a_bearer_token_is_found_among_extensions() {
    assert_eq!(
        BearerMessage::parse(&bearer_message("t")).unwrap().token,
        "t"
    );
    let parsed = BearerMessage::parse(b"n,a=me,\x01x=y\x01auth=bearer  t\x01z=1\x01\x01").unwrap();
    assert_eq!(
        (parsed.authorization_id.as_deref(), parsed.token),
        (Some("me"), "t")
    );
    assert!(BearerMessage::parse(&bearer_message("")).is_err());
    assert!(BearerMessage::parse(b"n,,\x01auth=Basic t\x01\x01").is_err());
}

#[test]
fn debug_output_has_no_secret() {
    let secret = vec![213; 4];
    let all = (
        HelloRequest {
            auth_token: secret.clone(),
            ..HelloRequest::default()
        },
        AuthenticateRequest::new(None, secret.clone()),
        SaslAuthenticateRequest {
            auth_bytes: &secret,
        },
        ScramCredential::new(secret.clone(), secret.clone(), secret.clone(), 4096),
    );
    assert!(!format!("{all:?}").contains("213"), "{all:?}");
}

proptest! {
    #[test]
    fn any_name_logs_in(user in "(=|,|2C|3D|ü|a){1,8}") {
        let (client, server) = challenged(&user, b"server");
        let (proof, signature) = client.respond(SALTED);
        prop_assert_eq!(signature.verify(&server.verify(&proof).unwrap()), Ok(()));
    }

    #[test]
    fn a_damaged_proof_is_rejected(at in any::<prop::sample::Index>(), bits in 1..=255_u8) {
        let (client, server) = challenged("alice", b"server");
        let (mut proof, _) = client.respond(SALTED);
        let at = at.index(proof.len());
        proof[at] ^= bits;
        prop_assert!(server.verify(&proof).is_err());
    }

    #[test]
    fn no_message_causes_a_panic(text in "(n,,|c=biws,)?([nrsipav]=|,|\\x00|\\x01|auth=Bearer |AA==|.){0,12}") {
        let message = text.as_bytes();
        let _ = ClientFirst::parse(message);
        let _ = PlainMessage::parse(message);
        let _ = BearerMessage::parse(message);
        let (client, server) = challenged("alice", b"server");
        prop_assert!(server.verify(message).is_err());
        prop_assert!(client.respond(SALTED).1.verify(message).is_err());
        prop_assert!(ScramClient::new(SHA_512, "a", b"client").read_challenge(message).is_err());
    }
}
