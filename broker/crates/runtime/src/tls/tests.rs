#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::IoSlice;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt;
use futures_util::future::join;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::canary::Canary;
use super::session::{MAX_INCOMPLETE_BYTES, Outgoing};
use super::*;
use crate::testing::{launch_for_test, tls_credentials};
use crate::{Connection, Listener, Simulator, timeout};

const HOST: &str = "broker";

fn context() -> TlsContext {
    let own = rcgen::generate_simple_self_signed([HOST.to_owned()]).unwrap();
    let certificate = own.cert.der();
    TlsContext::new(tls_credentials(
        certificate,
        own.signing_key.serialize_der(),
        certificate,
    ))
}

fn sessions(context: &TlsContext) -> (Session, Session) {
    let mut client = Session::client(context, HOST, false).unwrap();
    client.advance(Outgoing::Nothing).unwrap();
    (
        client,
        Session::server(context, ClientCertificate::Requested, &[]).unwrap(),
    )
}

fn feed(session: &mut Session, bytes: &[u8], plaintext: &mut Vec<u8>) -> Result<(), rustls::Error> {
    let mut input = [&session.received[..], bytes].concat();
    session.decrypt(&mut input, plaintext)
}

/// Performs the handshake, delivering `step` bytes at a time.
fn established(context: &TlsContext, step: usize) -> (Session, Session) {
    let (mut from, mut to) = sessions(context);
    for _ in 0..4 {
        for bytes in std::mem::take(&mut from.output.unsent).chunks(step) {
            feed(&mut to, bytes, &mut Vec::new()).unwrap();
        }
        (from, to) = (to, from);
    }
    (from, to)
}

/// Two records, which hold `one two`.
fn records(session: &mut Session) -> Vec<u8> {
    let encrypt = |text: &str| {
        let mut ciphertext = [0; 100];
        let length = session.advance(Outgoing::Data(text.as_bytes(), &mut ciphertext));
        ciphertext[..length.unwrap()].to_vec()
    };
    ["one ", "two"].map(encrypt).concat()
}

#[test]
fn handshake_and_records_may_be_cut_at_every_byte() {
    let (mut client, mut server) = established(&context(), 1);
    for cut in 0..records(&mut server).len() {
        let (bytes, mut plaintext) = (records(&mut client), Vec::new());
        feed(&mut server, &bytes[..cut], &mut plaintext).unwrap();
        records(&mut server);
        feed(&mut server, &bytes[cut..], &mut plaintext).unwrap();
        assert_eq!(plaintext, b"one two");
        assert_eq!(
            server.received.capacity(),
            0,
            "an idle session holds no buffer"
        );
    }
}

#[test]
fn a_damaged_record_yields_no_plaintext_and_is_final() {
    let context = context();
    for at in 5..26 {
        let (mut client, mut server) = established(&context, 1000);
        let (mut bytes, mut plaintext) = (records(&mut client), Vec::new());
        bytes[at] ^= 1;
        assert!(feed(&mut server, &bytes, &mut plaintext).is_err());
        assert!(!server.output.unsent.is_empty(), "an alert is queued");
        bytes[at] ^= 1;
        assert!(feed(&mut server, &bytes, &mut plaintext).is_err());
        assert!(plaintext.is_empty());
    }
}

#[test]
fn a_damaged_client_hello_in_many_records_causes_no_panic() {
    let (context, mut random) = (context(), StdRng::seed_from_u64(1));
    for _ in 0..500 {
        let (client, mut server) = sessions(&context);
        let pieces = client.output.unsent[5..].chunks(random.random_range(1..200));
        let mut bytes =
            Vec::from_iter(pieces.flat_map(|it| [&[0x16, 3, 1, 0, it.len() as u8], it].concat()));
        bytes.extend_from_within(..random.random_range(0..100));
        for _ in 0..random.random_range(0..3) {
            let at = random.random_range(0..bytes.len());
            bytes[at] = random.random();
        }
        for piece in bytes.chunks(random.random_range(1..400)) {
            let _ = feed(&mut server, piece, &mut Vec::new());
        }
        assert!(server.state().is_handshaking());
    }
    assert_eq!(context.handshakes(), [("success", 0), ("failure", 500)]);
}

#[test]
fn an_incomplete_handshake_message_is_bounded() {
    let (_, mut server) = sessions(&context());
    feed(
        &mut server,
        &[0x16, 3, 1, 0, 4, 1, 0, 0xff, 0],
        &mut Vec::new(),
    )
    .unwrap();
    let records = [0x16, 3, 1, 0, 1, 0].repeat(MAX_INCOMPLETE_BYTES / 6);
    assert!(feed(&mut server, &records, &mut Vec::new()).is_err());
}

#[test]
fn six_bytes_tell_tls_from_a_native_frame() {
    assert_eq!(is_client_hello(&[0x16, 3, 1, 2, 0]), None);
    assert_eq!(is_client_hello(&[0x16, 3, 1, 2, 0, 1]), Some(true));
    assert_eq!(is_client_hello(&[0x16, 3, 0, 0, 0x6e, 0xc0]), Some(false));
    assert_eq!(is_client_hello(&[0]), Some(false));
}

fn moved(connection: Connection) -> Connection {
    connection
        .into_accepted()
        .unwrap()
        .into_connection()
        .unwrap()
}

/// The server is detached from its executor after every step of its handshake.
async fn pair(context: &TlsContext) -> (Connection, Connection) {
    let listener = Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let client = async {
        let mut client = Connection::connect(listener.local_addr()).await.unwrap();
        client.connect_tls(context, HOST).await.unwrap();
        client
    };
    let server = async {
        let mut server = listener.accept().await.unwrap().into_connection().unwrap();
        let mut first = BytesMut::new();
        assert!(server.detect_tls(&mut first).await.unwrap());
        server
            .accept_tls(context, ClientCertificate::NotRequested, &first)
            .unwrap();
        while server.is_handshaking() {
            let _cancelled = server.continue_handshake().now_or_never();
            server = moved(server);
            server.continue_handshake().await.unwrap();
        }
        server
    };
    join(client, server).await
}

/// Whether slices of all sizes arrive through reads of all sizes, on a network that cuts them.
fn transfers(seed: u64) -> bool {
    Simulator::new(seed).run(async move {
        let (mut client, mut server) = pair(&context()).await;
        let mut random = StdRng::seed_from_u64(seed);
        let mut size =
            move || random.random_range(0..100_000_usize) >> random.random_range(0..12_u32);
        let parts = Vec::from_iter(
            (0..12).map(|part| Vec::from_iter((0..size()).map(|it| (it % 251 + part) as u8))),
        );
        let mut slices = Vec::from_iter(parts.iter().map(|it| IoSlice::new(it)));
        let receive = async {
            let expected = parts.concat();
            let mut rest = &expected[..];
            while !rest.is_empty() {
                let mut buffer = vec![0; size() + 1];
                let count = server.read(&mut buffer).await.unwrap();
                assert!(
                    count > 0 && rest.starts_with(&buffer[..count]),
                    "seed {seed}"
                );
                rest = &rest[count..];
                server = moved(server);
            }
        };
        let both = join(client.write_all_vectored(&mut slices), receive);
        timeout(Duration::from_secs(36_000), both).await.is_ok()
    })
}

#[test]
fn bytes_arrive_whatever_the_sizes_of_writes_packets_and_reads() {
    for seed in 0..20 {
        assert!(transfers(seed), "seed {seed}");
    }
}

#[test]
fn a_sender_that_does_not_flush_is_caught() {
    let is_caught = Canary::SenderDoesNotFlush.planted(|| !(0..20).all(transfers));
    assert!(is_caught);
}

#[test]
fn a_half_read_connection_moves_to_another_thread() {
    let first = launch_for_test(|| async {
        let (client, mut server) = pair(&context()).await;
        let (_, mut writer) = client.split();
        writer.write_all(&[7; 40_000]).await.unwrap();
        writer.shutdown_write().unwrap();
        assert_eq!(server.read(&mut [0]).await.unwrap(), 1);
        server.into_accepted().unwrap()
    });
    let socket = first.join().unwrap();
    let second = launch_for_test(|| async {
        let (mut server, mut rest) = (socket.into_connection().unwrap(), Vec::new());
        while server.read_buf(&mut rest).await.unwrap() > 0 {}
        rest
    });
    assert_eq!(second.join().unwrap(), [7; 39_999]);
}
