//! TLS between nodes, and changing the secret.

use corelog_config::Secret;
use corelog_runtime::testing::tls_credentials;
use corelog_runtime::tls::canary::{Canary, plant};

use super::*;

const BOTH: &str = "PLAINTEXT,SSL";

/// Trusts only itself.
pub(super) fn tls(host: &str) -> TlsContext {
    let own = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
    let certificate = own.cert.der();
    TlsContext::new(tls_credentials(
        certificate,
        own.signing_key.serialize_der(),
        certificate,
    ))
}

type Side = (BrokerConfig, Option<TlsContext>);

fn side(id: i32, protocols: &str, tls: &TlsContext) -> Side {
    let mut config = config(id);
    config.peer_security_protocols = protocols.parse().ok();
    let tls = config.uses_tls().then(|| tls.clone());
    (config, tls)
}

/// Node 2 calls node 1. Returns `TLS`, `cleartext` or the error.
fn outcome(one: Side, two: Side) -> String {
    World::run(1, async |world| {
        let (called, caller) = (world.add_machine(), world.add_machine());
        let (_theirs, seen) = start_with_tls(&called, one.0, one.1).await;
        let call = async move {
            let echo = Echo {
                bytes: vec![7; 70_000].into(),
                ..Echo::default()
            };
            let peers = Peers::with_tls(&two.0, two.1);
            let response = peers
                .call(ONE, Endpoint::Metadata, &echo, 60 * SECOND)
                .await;
            response.map(|(bytes, _)| assert_eq!(bytes, echo.bytes))
        };
        match caller.run(call).await.unwrap() {
            Ok(()) if seen.is_last_cleartext.get() => "cleartext".to_owned(),
            Ok(()) => "TLS".to_owned(),
            Err(error) => format!("{error:?}"),
        }
    })
}

#[test]
fn nodes_use_tls_if_both_can_and_cleartext_only_if_both_may() {
    let tls = tls("10.0.0.1");
    for (called, caller, expected) in [
        ("SSL", "SSL", "TLS"),
        ("SSL", BOTH, "TLS"),
        (BOTH, BOTH, "TLS"),
        (BOTH, "PLAINTEXT", "cleartext"),
        ("PLAINTEXT", BOTH, "cleartext"),
        (
            "PLAINTEXT",
            "SSL",
            "NotSent(\"the other side does not answer with TLS",
        ),
        (
            "SSL",
            "PLAINTEXT",
            "Rejected(\"node 1 accepts other nodes only with TLS",
        ),
    ] {
        let found = outcome(side(1, called, &tls), side(2, caller, &tls));
        assert!(found.starts_with(expected), "{caller} to {called}: {found}");
    }
}

#[test]
fn a_wrong_certificate_leads_to_no_link_and_is_not_taken_for_a_dead_node() {
    let (untrusted, misnamed) = (tls("10.0.0.1"), tls("10.0.0.2"));
    for (presented, remedy) in [
        (&untrusted, "ssl.truststore.location"),
        (&misnamed, "subjectAltName"),
    ] {
        let call = || outcome(side(1, BOTH, presented), side(2, BOTH, &misnamed));
        let found = call();
        assert!(
            found.starts_with("NotSent") && found.contains(remedy),
            "{found}"
        );
        plant(Some(Canary::NodeCertificateUnchecked));
        assert_eq!(call(), "TLS", "the canary is caught");
        plant(None);
    }
}

#[test]
fn neighbouring_steps_of_a_change_of_secret_link_in_both_directions() {
    let steps = [
        (None, None),
        (Some("old"), Some("none")),
        (Some("old"), None),
        (Some("new"), Some("old")),
        (Some("new"), None),
    ];
    let side = |id, step: usize| {
        let mut config = config(id);
        config.cluster_secret = steps[step].0.map(Secret::new);
        config.cluster_secret_previous = steps[step].1.map(Secret::new);
        (config, None)
    };
    for (one, other) in [
        (0, 1),
        (1, 2),
        (2, 3),
        (3, 4),
        (0, 2),
        (0, 3),
        (1, 4),
        (2, 4),
    ] {
        let expected = if one + 1 == other {
            "cleartext"
        } else {
            "Rejected"
        };
        for (called, caller) in [(one, other), (other, one)] {
            let found = outcome(side(1, called), side(2, caller));
            assert!(found.starts_with(expected), "{caller} to {called}: {found}");
        }
    }
}

#[test]
fn a_broker_that_authenticates_clients_accepts_no_node_without_a_secret() {
    let mut one = config(1);
    one.security_protocols = "SASL_PLAINTEXT".parse().ok();
    let found = outcome((one, None), (config(2), None));
    assert!(
        found.contains("accepts no node without a secret"),
        "{found}"
    );
}
