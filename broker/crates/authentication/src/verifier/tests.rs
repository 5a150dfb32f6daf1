#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::sasl::{ScramChallenge, ScramClient, plain_message};
use corelog_security::{SecurityRecord, User};

use super::*;

const SHA_256: ScramMechanism = ScramMechanism::Sha256;

fn with_alice(password: &str) -> SecurityImage {
    let credential = ScramCredential::from_password(
        SHA_256,
        password.as_bytes(),
        &random_bytes(),
        MIN_ITERATIONS,
    );
    let user = User {
        id: 7,
        credentials: [(SHA_256, credential)].into(),
    };
    let mut image = SecurityImage::default();
    image.apply(&SecurityRecord::UserChanged {
        name: "alice".to_owned(),
        user,
    });
    image
}

async fn challenged(user: &str, image: &SecurityImage) -> (ScramChallenge, Exchange) {
    let client = ScramClient::new(SHA_256, user, b"random");
    let (verifier, exchange) = (Verifier::default(), Exchange::new(SHA_256.into()));
    match verifier
        .evaluate(None, exchange, &client.first_message(), image)
        .await
    {
        Ok(Step::Challenge(challenge, next)) => (client.read_challenge(&challenge).unwrap(), next),
        _ => panic!("every user is challenged"),
    }
}

fn started(settings: &[&str]) -> Verifier {
    let mut layers = corelog_config::ConfigLayers::new();
    for (name, value) in settings.iter().filter_map(|it| it.split_once('=')) {
        layers.flag(name, value).unwrap();
    }
    Verifier::start(&layers.build().unwrap()).unwrap()
}

fn account(step: Step) -> Account {
    match step {
        Step::Done(_, login) => login.account,
        Step::Challenge(..) => panic!("the exchange goes on"),
    }
}

fn wrong_password() -> Result<Account, LoginError> {
    Err(LoginError::WrongPassword {
        user: "alice".to_owned(),
    })
}

#[tokio::test]
async fn an_unknown_user_is_challenged_like_a_known_one() {
    let image = with_alice("secret");
    let (known, _) = challenged("alice", &image).await;
    let (unknown, _) = challenged("bob", &image).await;
    assert_eq!(unknown.salt().len(), known.salt().len());
    assert_eq!(unknown.iterations(), known.iterations());
    assert_eq!(unknown.salt(), challenged("bob", &image).await.0.salt());
    assert_ne!(unknown.salt(), challenged("eve", &image).await.0.salt());
}

#[tokio::test]
async fn a_challenge_does_not_outlive_its_password() {
    let before = with_alice("old");
    for (after, expected) in [
        (&before, Ok(Account::Stored { id: 7 })),
        (&with_alice("new"), wrong_password()),
        (&SecurityImage::default(), Err(LoginError::UnknownUser)),
    ] {
        let (challenge, exchange) = challenged("alice", &before).await;
        let salted = SHA_256.salted_password(b"old", challenge.salt(), MIN_ITERATIONS);
        let (proof, _) = challenge.respond(&salted);
        let step = Verifier::default()
            .evaluate(None, exchange, &proof, after)
            .await;
        assert_eq!(step.map(account), expected);
    }
}

#[tokio::test]
async fn plain_accepts_only_the_password_of_a_stored_user() {
    let verifier = Verifier {
        local_password: Some("secret".to_owned()),
        ..started(&[
            "security.protocols=SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
        ])
    };
    let image = with_alice("secret");
    for (user, password, expected) in [
        ("alice", "secret", Ok(Account::Stored { id: 7 })),
        ("alice", "other", wrong_password()),
        (LOCAL_USER, "secret", Err(LoginError::UnknownUser)),
    ] {
        let message = plain_message(user, password);
        let step = verifier.evaluate(None, Exchange::new(Mechanism::Plain), &message, &image);
        assert_eq!(step.await.map(account), expected);
    }
}

#[test]
fn a_listener_has_its_own_mapping_rules() {
    let verifier = started(&[
        "listeners=A://:1,B://:2",
        "listener.security.protocol.map=A:SSL,B:SSL",
        "ssl.keystore.location=k",
        "ssl.principal.mapping.rules=RULE:^.*$/shared/",
        "listener.name.b.ssl.principal.mapping.rules=RULE:^.*$/own/",
    ]);
    let certificate = rcgen::generate_simple_self_signed([]).unwrap().cert;
    let principals =
        ["A", "B"].map(|it| verifier.principal_of(Some(it), certificate.der()).unwrap());
    assert_eq!(principals, ["shared", "own"].map(Principal::user));
}

#[test]
fn certificates_and_tokens_cannot_take_reserved_names() {
    for name in ["", "*", "local", "ANONYMOUS"] {
        assert!(external_principal(name.to_owned()).is_err(), "{name}");
    }
}
