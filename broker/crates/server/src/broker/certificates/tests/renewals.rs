//! Which changes of well-formed files are refused.

use corelog_config::ConfigLayers;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth as ForClients, ServerAuth as ForServers};
use rcgen::KeyUsagePurpose;

use super::*;

type Issuer = CertifiedIssuer<'static, KeyPair>;

fn root(name: &str) -> Issuer {
    Issuer::self_signed(authority(name, 3000), key()).unwrap()
}

fn naming(hosts: &str) -> CertificateParams {
    CertificateParams::new(Vec::from_iter(hosts.split(' ').map(str::to_owned))).unwrap()
}

fn issue(params: &CertificateParams, issuer: &Issuer) -> String {
    let key = key();
    key.serialize_pem() + &params.signed_by(&key, issuer).unwrap().pem()
}

const ALONE: &str = "security.protocols=SSL kafka.advertised.host=a.example.com";
/// Nodes that log in to each other by their certificates.
const CLUSTER: &str = "node.id=1 process.roles=broker,controller ssl.client.auth=required \
    listeners=SSL://a:9092,CONTROLLER://a:9093 listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL \
    controller.listener.names=CONTROLLER inter.broker.listener.name=SSL \
    controller.quorum.voters=1@a:9093,2@b:9093 allow.everyone.if.no.acl.found=true";

/// Replaces the keystore and the truststore, and expects a refusal with these words, or none.
#[track_caller]
fn assert_renewal(settings: &str, old: [&str; 2], new: [&str; 2], words: Option<&str>) {
    let directory = tempfile::tempdir().unwrap();
    let [own, trusted] = ["own", "trusted"].map(|it| directory.path().join(it));
    let write = |[keystore, truststore]: [&str; 2]| {
        fs::write(&own, keystore).unwrap();
        fs::write(&trusted, truststore).unwrap();
    };
    write(old);
    let files = [
        ("ssl.keystore.location", &own),
        ("ssl.truststore.location", &trusted),
    ];
    let settings = settings.split(' ').map(|it| it.split_once('=').unwrap());
    let mut layers = ConfigLayers::new();
    for (name, value) in settings.chain(files.map(|(name, it)| (name, it.to_str().unwrap()))) {
        layers.flag(name, value).unwrap();
    }
    let config = layers.build().unwrap();
    let mut reloader = reloader_for(&config);
    write(new);
    match (reloader.reload(false), words) {
        (Err(refusal), Some(words)) => assert!(refusal.contains(words), "{refusal}"),
        (outcome, words) => assert_eq!(outcome.err().as_deref(), words),
    }
    // A restart takes the new files.
    reloader_for(&config);
}

#[test]
fn names_are_kept_unless_changes_are_allowed_and_advertised_ones_always() {
    let root = root("root");
    let (old, trusted) = (
        issue(&naming("a.example.com *.b.example ::1"), &root),
        root.pem(),
    );
    for (hosts, allows_changes, words) in [
        ("A.example.com *.b.example ::1 c.example", false, None),
        ("*.example.com *.b.example ::1", false, None),
        (
            "a.example.com x.b.example",
            false,
            Some("names *.b.example, ::1:"),
        ),
        ("a.example.com", true, None),
        ("*.b.example ::1", true, Some("names a.example.com:")),
    ] {
        let settings = &format!("{ALONE} ssl.allow.san.changes={allows_changes}");
        let new = issue(&naming(hosts), &root);
        assert_renewal(settings, [&old, &trusted], [&new, &trusted], words);
    }
}

#[test]
fn the_key_usages_that_are_needed_are_kept() {
    let root = root("root");
    let (old, trusted) = (issue(&naming("a"), &root), root.pem());
    let (signs, encrypts) = (
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
    );
    for (settings, usage, purpose, words) in [
        (ALONE, signs, ForServers, None),
        (ALONE, signs, ForClients, Some("serverAuth")),
        (ALONE, encrypts, ForServers, Some("digitalSignature")),
        (CLUSTER, signs, ForServers, Some("clientAuth")),
    ] {
        let mut params = naming("a");
        (params.key_usages, params.extended_key_usages) = (vec![usage], vec![purpose]);
        let new = issue(&params, &root);
        assert_renewal(settings, [&old, &trusted], [&new, &trusted], words);
    }
    for (bits, words) in [([6, 0x40], None), ([7, 0x80], Some("nsCertType"))] {
        let (mut params, oid) = (naming("a"), [2, 16, 840, 1, 113_730, 1, 1]);
        let bit_string = [[3, 2], bits].concat();
        params.custom_extensions = vec![rcgen::CustomExtension::from_oid_content(&oid, bit_string)];
        let new = issue(&params, &root);
        assert_renewal(ALONE, [&old, &trusted], [&new, &trusted], words);
    }
}

#[test]
fn a_chain_is_checked_although_only_clients_know_its_root() {
    let (trusted, root) = (root("of clients").pem(), root("root"));
    let mut unfit = authority("no authority", 3000);
    unfit.is_ca = IsCa::NoCa;
    let [middle, next, expired, no_authority] = [
        authority("middle", 3000),
        authority("next", 3000),
        authority("expired", 2001),
        unfit,
    ]
    .map(|it| Issuer::signed_by(it, key(), &root).unwrap());
    let chain = |issuer: &Issuer| issue(&naming("a"), issuer) + &issuer.pem();
    let old = chain(&middle);
    for (new, words) in [
        (chain(&next), None),
        (chain(&root), None),
        (old.replace(&middle.pem(), ""), Some("intermediate")),
        (
            issue(&naming("a"), &next) + &middle.pem(),
            Some("intermediate"),
        ),
        (chain(&expired), Some("CN=expired, which has expired")),
        (chain(&no_authority), Some("its own issuers")),
    ] {
        assert_renewal(ALONE, [&old, &trusted], [&new, &trusted], words);
    }
}

#[test]
fn the_authority_of_nodes_changes_only_step_by_step() {
    let [(old, first), (new, second)] = ["first", "second"]
        .map(root)
        .map(|it| (issue(&naming("a"), &it), it.pem()));
    let both = first.clone() + &second;
    let steps: [[&str; 2]; 4] = [
        [&old, &first],
        [&old, &both],
        [&new, &both],
        [&new, &second],
    ];
    for from in 0..steps.len() {
        for to in from + 1..steps.len() {
            let words = (to > from + 1).then_some("cut this node off");
            assert_renewal(CLUSTER, steps[from], steps[to], words);
            assert_renewal(ALONE, steps[from], steps[to], None);
        }
    }
    assert_renewal(
        CLUSTER,
        steps[0],
        [&old, &second],
        Some("cut this node off"),
    );
}
