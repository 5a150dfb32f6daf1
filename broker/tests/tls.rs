//! TLS on the ports of a real broker: versions, client certificates, renewal and bounds.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{ErrorCode, Offset, tls};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, StreamOwned, SupportedProtocolVersion};
use tempfile::TempDir;

use crate::harness::{
    BrokerProcess, Connect, Connection, NewTopicBuilder, RawClient, batch_of, frame, hello, until,
    values_in,
};
use crate::kafka::migration::{create_and_produce, until_migrated};

const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
pub(crate) const METADATA: [u8; 18] = [0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
const MUTUAL: &str = "security.protocols = 'SSL'\nssl.client.auth = 'required'";

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// A key and its certificate, as PEM.
    fn issue(&self, last_year: i32) -> String {
        self.issue_for("127.0.0.1", last_year)
    }

    fn issue_for(&self, host: &str, last_year: i32) -> String {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.not_after = date_time_ymd(last_year, 1, 1);
        key.serialize_pem() + &params.signed_by(&key, &self.0).unwrap().pem()
    }

    /// A client that trusts this authority.
    fn client(
        &self,
        version: &'static SupportedProtocolVersion,
        own: Option<&str>,
    ) -> ClientConnection {
        let builder = ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(tls::authorities(self.0.pem().as_bytes()).unwrap());
        let config = match own.map(str::as_bytes) {
            None => builder.with_no_client_auth(),
            Some(pem) => builder
                .with_client_auth_cert(
                    tls::certificates(pem).unwrap(),
                    tls::private_key(pem).unwrap(),
                )
                .unwrap(),
        };
        ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap()
    }

    fn start_broker(&self, cores: usize, settings: &str) -> (TempDir, BrokerProcess) {
        let dir = TempDir::new().unwrap();
        let [own, trusted] = ["own.pem", "ca.pem"].map(|it| dir.path().join(it));
        fs::write(&own, self.issue(3000)).unwrap();
        fs::write(&trusted, self.0.pem()).unwrap();
        let settings = format!(
            "{settings}\nssl.keystore.location = {own:?}\nssl.truststore.location = {trusted:?}"
        );
        let broker = BrokerProcess::start_with(dir.path(), cores, &settings);
        (dir, broker)
    }
}

fn connect(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    socket
}

fn kafka(
    broker: &BrokerProcess,
    client: ClientConnection,
) -> StreamOwned<ClientConnection, TcpStream> {
    StreamOwned::new(client, connect(broker.kafka()))
}

fn ask_versions(stream: &mut (impl Read + Write)) -> io::Result<()> {
    ask(stream, &API_VERSIONS)
}

fn ask(stream: &mut (impl Read + Write), request: &[u8]) -> io::Result<()> {
    stream.write_all(request)?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    stream.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])
}

#[test]
fn one_port_serves_cleartext_and_both_tls_versions_on_every_shard() {
    let authority = Authority::new("ca");
    let (_dir, broker) = authority.start_broker(2, "security.protocols = 'PLAINTEXT,SSL'");
    let topic = broker
        .connect()
        .create_topic(NewTopicBuilder::new("large", 1));
    ask_versions(&mut connect(broker.kafka())).unwrap();
    let value: String = (0..50_000).map(|it| format!("{it} ")).collect();
    // Handshakes alternate between the shards, so two of these move after theirs.
    for (shard, version) in [(0, &TLS13), (0, &TLS12), (1, &TLS13), (1, &TLS12)] {
        let client = || authority.client(version, None);
        ask_versions(&mut kafka(&broker, client())).unwrap();
        let mut connection =
            Connection::open_with_tls(broker.native(), Some(shard), Some(client()));
        assert_eq!(connection.hello.shard.get(), shard);
        for _ in 0..3 {
            assert_eq!(
                connection.produce(topic, 0, &batch_of([&*value])).error,
                ErrorCode::None
            );
        }
        let records = connection.read_all(topic, 0);
        assert!(records.len() >= 3 && records.iter().all(|(_, it)| *it == value));
    }
    until(|| broker.metrics().total("corelog_berths_adopted_total") > 0.0);
    assert_eq!(
        broker
            .metrics()
            .sum("corelog_tls_handshakes_total", "outcome=\"success\""),
        8.0
    );
    assert!(broker.stop().success());
}

#[test]
fn a_rejected_client_gets_its_alert_and_the_log_names_the_remedy() {
    let (authority, stranger) = (Authority::new("ca"), Authority::new("other"));
    let (_dir, broker) = authority.start_broker(1, MUTUAL);
    for (trusted, own, alert, remedy) in [
        (
            &authority,
            None,
            "CertificateRequired",
            "give the client a certificate",
        ),
        (
            &authority,
            Some(stranger.issue(3000)),
            "UnknownCA",
            "add the authority",
        ),
        (
            &authority,
            Some(authority.issue(2001)),
            "CertificateExpired",
            "renew the other side's",
        ),
        (&stranger, None, "UnknownIssuer", "must trust the authority"),
    ] {
        until(|| {
            let client = trusted.client(&TLS13, own.as_deref());
            let error = ask_versions(&mut kafka(&broker, client))
                .unwrap_err()
                .to_string();
            assert!(error.contains(alert), "{error}");
            broker.stderr_text().contains(remedy)
        });
    }
    ask_versions(&mut connect(broker.kafka())).unwrap_err();
    assert_eq!(
        broker.metrics().sum(
            "corelog_connections_rejected_total",
            "reason=\"other_protocol\""
        ),
        1.0
    );
}

#[test]
fn a_missing_certificate_fails_the_first_request_where_the_handshake_cannot_require_it() {
    let authority = Authority::new("ca");
    let (_dir, broker) = authority.start_broker(1, &MUTUAL.replace("SSL", "SSL,SASL_SSL"));
    for own in [None, Some(authority.issue(3000))] {
        let mut stream = kafka(&broker, authority.client(&TLS13, own.as_deref()));
        ask_versions(&mut stream).unwrap();
        assert_eq!(ask(&mut stream, &METADATA).is_ok(), own.is_some());
    }
    let mut native = StreamOwned::new(authority.client(&TLS13, None), connect(broker.native()));
    native.write_all(&frame(1, &hello(), &[])).unwrap();
    let mut response = Vec::new();
    // The broker need not send close_notify.
    let _ = native.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response);
    assert!(
        response.contains("requires a client certificate"),
        "{response}"
    );
    assert_eq!(broker.metrics().total("corelog_logins_failed_total"), 2.0);
}

#[test]
fn the_authority_changes_without_a_restart_and_only_its_clients_are_closed() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let (dir, broker) = old.start_broker(2, MUTUAL);
    let write = |name, text: String| fs::write(dir.path().join(name), text).unwrap();
    let client_of = |it: &Authority| kafka(&broker, it.client(&TLS13, Some(&it.issue(3000))));
    let mut of_old = client_of(&old);
    ask_versions(&mut of_old).unwrap();

    write("ca.pem", old.0.pem() + &new.0.pem());
    write("own.pem", new.issue(3000));
    until(|| ask_versions(&mut client_of(&new)).is_ok());
    let mut of_new = client_of(&new);
    ask_versions(&mut of_new).unwrap();
    ask_versions(&mut of_old).unwrap();

    write("ca.pem", new.0.pem());
    until(|| ask_versions(&mut of_old).is_err());
    ask_versions(&mut of_new).unwrap();
}

#[test]
fn a_renewal_without_the_brokers_host_is_reported_and_locks_no_client_out() {
    let authority = Authority::new("ca");
    let (dir, broker) = authority.start_broker(1, "security.protocols = 'SSL'");
    fs::write(
        dir.path().join("own.pem"),
        authority.issue_for("d.example", 3000),
    )
    .unwrap();
    until(|| {
        let is_reported = broker.health().body.contains("no longer names 127.0.0.1");
        ask_versions(&mut kafka(&broker, authority.client(&TLS13, None))).unwrap();
        is_reported
    });
    Connection::open_with_tls(broker.native(), None, Some(authority.client(&TLS13, None)));
}

#[test]
fn a_migrated_connection_is_served_until_its_authority_is_removed() {
    let authority = Authority::new("old");
    let settings = format!(
        "{MUTUAL}\nallow.everyone.if.no.acl.found = true\nconnection.hello.timeout.ms = 2000"
    );
    let (dir, broker) = authority.start_broker(2, &settings);
    let [create, produce] = create_and_produce();
    let mut clients = [(); 2].map(|()| {
        let mut client = kafka(
            &broker,
            authority.client(&TLS13, Some(&authority.issue(3000))),
        );
        ask(&mut client, &create).unwrap();
        client
    });
    // Both are now older than the time that a login may take.
    RawClient::connect(broker.kafka()).assert_closed();
    let mut produce = || clients.iter_mut().for_each(|it| ask(it, &produce).unwrap());
    until_migrated(&broker, &mut produce);
    produce();

    fs::write(dir.path().join("ca.pem"), Authority::new("new").0.pem()).unwrap();
    for client in &mut clients {
        until(|| ask_versions(client).is_err());
    }
}

#[test]
fn a_listener_has_its_own_certificate_and_authorities_and_renews_them() {
    let [shared, own, renewed] = ["shared", "own", "renewed"].map(Authority::new);
    let files = TempDir::new().unwrap();
    let [keystore, truststore] = ["own.pem", "ca.pem"].map(|it| files.path().join(it));
    fs::write(&keystore, own.issue(2999)).unwrap();
    fs::write(&truststore, own.0.pem()).unwrap();
    let settings = format!(
        "{MUTUAL}\nlisteners = 'SSL://127.0.0.1:0'\n\
         listener.name.ssl.ssl.keystore.location = {keystore:?}\n\
         listener.name.ssl.ssl.truststore.location = {truststore:?}"
    );
    let (_dir, broker) = shared.start_broker(1, &settings);
    let is_served = |trusted: &Authority, issuer: &Authority| {
        let client = trusted.client(&TLS13, Some(&issuer.issue(3000)));
        ask_versions(&mut kafka(&broker, client)).is_ok()
    };
    assert!(is_served(&own, &own));
    assert!(!is_served(&own, &shared));
    assert!(!is_served(&shared, &own));

    let expiry = || broker.metrics().total("corelog_certificate_expiry_seconds");
    let before = expiry();
    fs::write(&truststore, own.0.pem() + &renewed.0.pem()).unwrap();
    fs::write(&keystore, renewed.issue(3000)).unwrap();
    until(|| is_served(&renewed, &own) && expiry() > before);
    let client = shared.client(&TLS13, Some(&shared.issue(3000)));
    Connection::open_with_tls(broker.native(), None, Some(client));
}

#[test]
fn a_response_that_waited_for_its_reader_arrives_whole_on_every_shard() {
    let authority = Authority::new("ca");
    let settings = "security.protocols = 'SSL'\nsocket.send.buffer.bytes = 65536\n\
                    allow.everyone.if.no.acl.found = true";
    let (_dir, broker) = authority.start_broker(2, settings);
    let mut readers = [0, 1].map(|shard| {
        let tls = authority.client(&TLS13, None);
        Connection::open_with_tls(broker.native(), Some(shard), Some(tls))
    });
    let topic_id = readers[0].create_topic(NewTopicBuilder::new("large", 1));
    let value = "0123456".repeat(140_000);
    readers[0].produce(topic_id, 0, &batch_of([value.as_str()]));
    for reader in &mut readers {
        reader.send_fetch(topic_id, 0, Offset::ZERO, Duration::ZERO);
    }
    let total = |name| broker.metrics().total(name) as usize;
    until(|| total("corelog_fetch_bytes_total") > 2 * value.len());
    until(|| total("corelog_memory_lent_bytes") == 0);
    for reader in &mut readers {
        let values = values_in(&reader.receive().unwrap().payload);
        assert!(values == [(Offset::ZERO, value.clone())]);
    }
    assert!(total("corelog_fetch_reread_bytes_total") > 0);
}

#[test]
fn stalled_handshakes_are_bounded_in_number_and_time_and_lock_nobody_out() {
    let authority = Authority::new("ca");
    let settings =
        "security.protocols = 'SSL'\nmax.connections = 40\nconnection.hello.timeout.ms = 2000";
    let (_dir, broker) = authority.start_broker(1, settings);
    let stalled = [(); 25].map(|()| {
        let mut client = RawClient::connect(broker.kafka());
        client.send(&[0x16, 3, 1, 1, 0, 1]);
        client
    });
    let mut served = kafka(&broker, authority.client(&TLS13, None));
    ask_versions(&mut served).unwrap();
    let rejected = |label| {
        broker
            .metrics()
            .sum_or_zero("corelog_connections_rejected_total", label)
    };
    until(|| rejected("") == stalled.len() as f64);
    assert!(rejected("reason=\"too_many_unauthenticated\"") >= 5.0);
    assert!(rejected("reason=\"hello_timed_out\"") > 0.0);
    ask_versions(&mut served).unwrap();
}

#[test]
fn more_clients_than_fit_do_not_evict_the_first_ones() {
    let authority = Authority::new("ca");
    let settings =
        "security.protocols = 'SSL'\nmax.connections = 40\nconnection.hello.timeout.ms = 60000";
    let (_dir, broker) = authority.start_broker(1, settings);
    let mut clients = [(); 25].map(|()| kafka(&broker, authority.client(&TLS13, None)));
    let (name, label) = (
        "corelog_connections_rejected_total",
        "reason=\"too_many_unauthenticated\"",
    );
    until(|| broker.metrics().sum_or_zero(name, label) == 5.0);
    for client in &mut clients[..10] {
        ask_versions(client).unwrap();
    }
}
