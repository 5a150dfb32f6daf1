#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::Connection;
use crate::net::tests::{on_executor, pair};

fn tcp(connection: &Connection) -> &TcpStream {
    match &connection.stream.transport {
        Transport::Real(tcp, _) => tcp,
        Transport::Simulated(_) => unreachable!("the executor is real"),
    }
}

fn with_budget(bytes: usize) -> Class {
    let mut class = Class::default();
    class.options.budget = Some(bytes);
    class
}

#[test]
fn explicit_sizes_apply_to_their_class_whatever_the_budget() {
    on_executor(|| async {
        let options = |bytes| SocketBufferOptions {
            send_bytes: Some(bytes),
            receive_bytes: Some(bytes + 1000),
            budget: Some(0),
        };
        let _sizing = SocketBuffers::start(options(70_000), options(90_000));
        for (class, bytes) in [(SocketClass::Client, 70_000), (SocketClass::Peer, 90_000)] {
            let (_client, server) = pair().await;
            let (reader, writer) = server.split();
            writer.size_buffers(class);
            let server = reader.unsplit(writer).unwrap();
            let sizes =
                tcp(&server).with_socket(|it| [it.send_buffer_size(), it.recv_buffer_size()]);
            assert_eq!(sizes.map(Result::unwrap), [2 * bytes, 2 * (bytes + 1000)]);
        }
    });
}

#[test]
fn sockets_whose_peers_do_not_read_stay_within_the_budget() {
    const BUDGET: usize = 8 << 20;
    on_executor(|| async {
        let (class, mut pairs) = (with_budget(BUDGET), Vec::new());
        for _ in 0..32 {
            let (client, server) = pair().await;
            class.add(&server.stream).unwrap();
            pairs.push((client, server));
        }
        class.sweep();
        let bytes = vec![0; 1 << 20];
        for (_, server) in &pairs {
            while tcp(server)
                .with_socket(|it| it.send_with_flags(&bytes, libc::MSG_DONTWAIT).is_ok())
            {
            }
        }
        class.sweep();
        let held = class.held_bytes.get();
        assert!((BUDGET / 8..=BUDGET).contains(&held), "{held}");
        drop(pairs);
        class.sweep();
        assert_eq!((class.held_bytes.get(), class.busy.get()), (0, 0));
        assert!(class.sockets.borrow().is_empty());
    });
}

#[test]
fn a_receive_buffer_is_left_alone_until_it_outgrows_its_share() {
    on_executor(|| async {
        for (budget, expected) in [(1 << 30, 400_000), (4 << 20, 256 << 10)] {
            let (class, (_client, server)) = (with_budget(budget), pair().await);
            class.add(&server.stream).unwrap();
            tcp(&server).set_receive_buffer(200_000).unwrap();
            class.sweep();
            assert_eq!(tcp(&server).memory().unwrap().receive_limit, expected);
        }
    });
}
