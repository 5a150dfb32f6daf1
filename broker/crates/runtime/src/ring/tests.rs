#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::io::{Read, Write};
use std::mem::MaybeUninit;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;

use super::{Socket, blocking};
use crate::testing::launch_for_test;
use crate::{
    BLOCK, BufferPool, Connection, ExecutorOptions, IoEngine, OpenMode, Storage, launch_shard,
    launch_shard_on, now, remote, sleep, spawn, timeout, yield_now, yield_to_ready_tasks,
};

/// A connection of this executor, and its peer.
async fn pair() -> (Connection, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let connection = Connection::connect(listener.local_addr().unwrap()).await;
    (connection.unwrap(), listener.accept().unwrap().0)
}

#[test]
fn no_wake_up_from_another_thread_is_lost_while_the_executor_falls_asleep() {
    for spin_before_park in [Duration::ZERO, Duration::from_micros(20)] {
        let options = ExecutorOptions {
            spin_before_park,
            ..ExecutorOptions::default()
        };
        let (questions, unsubmitted) = std::sync::mpsc::channel();
        let shard = launch_shard(options, || async move {
            for round in 0..2_000 {
                let (reply, response) = remote::channel();
                questions.send(reply).unwrap();
                assert_eq!(response.await, Ok(round));
            }
        });
        for (round, reply) in unsubmitted.into_iter().enumerate() {
            reply.send(round).unwrap();
        }
        shard.unwrap().join().unwrap();
    }
}

#[test]
fn a_task_that_is_always_ready_holds_up_neither_timers_nor_sockets() {
    let shard = launch_for_test(|| async {
        let _busy = spawn(async {
            loop {
                yield_to_ready_tasks().await;
            }
        });
        let (mut connection, peer) = pair().await;
        let waited = timeout(Duration::from_millis(1), connection.read(&mut [0])).await;
        assert!(waited.is_err());
        drop(peer);
        connection.read(&mut [0]).await.unwrap()
    });
    assert_eq!(shard.join().unwrap(), 0);
}

#[test]
fn tasks_and_their_sockets_end_with_the_executor() {
    let shard = launch_for_test(|| async {
        let (mut connection, peer) = pair().await;
        spawn(async move { connection.read(&mut [0]).await }).detach();
        yield_now().await;
        spawn(pending::<()>()).detach();
        peer
    });
    assert_eq!(shard.join().unwrap().read(&mut [0]).unwrap(), 0);
}

/// At the limit of open files, a second descriptor could not be had.
#[test]
fn a_socket_leaves_its_executor_with_the_same_descriptor_while_a_read_is_pending() {
    let shard = launch_for_test(|| async {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = Socket::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let (mut peer, mut spare) = (listener.accept().unwrap().0, [MaybeUninit::uninit(); 8]);
        let before = socket.as_fd().as_raw_fd();
        assert!(
            poll_fn(|context| socket.poll_receive(context, &mut spare))
                .now_or_never()
                .is_none()
        );
        yield_now().await;

        let socket = Socket::new(socket.into_descriptor().unwrap());
        assert_eq!(socket.as_fd().as_raw_fd(), before);
        assert!(
            poll_fn(|context| socket.poll_receive(context, &mut spare))
                .now_or_never()
                .is_none()
        );
        peer.write_all(b"late").unwrap();
        assert_eq!(
            poll_fn(|context| socket.poll_receive(context, &mut spare))
                .await
                .unwrap(),
            4
        );
        peer
    });
    assert_eq!(shard.join().unwrap().read(&mut [0]).unwrap(), 0);
}

/// There are more writes than ring entries, and their buffers and file are dropped immediately.
#[test]
fn writes_that_nobody_waits_for_end_with_their_own_bytes() {
    const WRITES: u64 = 1_000;
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().to_owned();
    let shard = launch_for_test(|| async {
        let storage = Storage::real(root).await.unwrap();
        let file = storage
            .open(Path::new("file"), OpenMode::CreateNew)
            .await
            .unwrap();
        let pool = BufferPool::new(BLOCK);
        for block in 0..WRITES {
            let mut buffer = pool.aligned(BLOCK).unwrap();
            buffer.fill(block as u8);
            assert!(
                file.write_at(buffer, block * BLOCK as u64)
                    .now_or_never()
                    .is_none()
            );
        }
        file.close().await.unwrap();
    });
    shard.join().unwrap();
    let file = std::fs::File::open(dir.path().join("file")).unwrap();
    for block in 0..WRITES {
        let mut bytes = [0; BLOCK];
        file.read_exact_at(&mut bytes, block * BLOCK as u64)
            .unwrap();
        assert_eq!(bytes, [block as u8; BLOCK]);
    }
}

#[test]
fn a_removed_file_is_closed_by_the_blocking_thread() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    let shard = launch_for_test(|| async move {
        let is_open = || {
            let descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            let mut targets = descriptors.filter_map(|it| it.path().read_link().ok());
            targets.any(|it| it.parent() == Some(root.as_path()))
        };
        let (storage, path) = (
            Storage::real(root.clone()).await.unwrap(),
            Path::new("file"),
        );
        for is_dropped in [true, false] {
            let file = storage.open(path, OpenMode::CreateNew).await.unwrap();
            storage.remove_file(path).await.unwrap();
            let (release, held) = std::sync::mpsc::channel::<()>();
            assert!(blocking(move || Ok(held.recv())).now_or_never().is_none());
            let mut close = pin!(async move {
                if is_dropped {
                    drop(file);
                    return blocking(|| Ok(())).await;
                }
                file.close().await
            });
            assert!(timeout(Duration::from_millis(5), &mut close).await.is_err());
            assert!(is_open());
            drop(release);
            close.await.unwrap();
            assert!(!is_open());
        }
    });
    shard.join().unwrap();
}

#[test]
fn a_peer_that_has_stopped_sending_and_does_not_read_keeps_no_core_busy() {
    let shard = launch_for_test(|| async {
        let (mut connection, peer) = pair().await;
        peer.shutdown(Shutdown::Write).unwrap();
        let (bytes, polls, began) = (vec![0; 64 << 20], Rc::new(Cell::new(0)), now());
        let mut write = pin!(connection.write_all(&bytes));
        let counted = poll_fn(|context| {
            polls.set(polls.get() + 1);
            write.poll_unpin(context)
        });
        assert!(timeout(Duration::from_millis(100), counted).await.is_err());
        assert!(polls.get() < 20 + began.elapsed().as_millis(), "{polls:?}");
    });
    shard.join().unwrap();
}

#[test]
fn timers_are_never_early_and_one_may_be_endless() {
    let shard = launch_for_test(|| async {
        let began = now();
        let times = [3, 0, 1, 3, 2].map(Duration::from_millis);
        join_all(times.map(|time| async move {
            assert!(timeout(time, sleep(Duration::MAX)).await.is_err());
            assert!(began.elapsed() >= time);
        }))
        .await;
    });
    shard.join().unwrap();
}

/// epoll has one registration for both directions of a socket.
#[test]
fn on_epoll_a_sender_keeps_waiting_when_the_receiver_has_been_served() {
    const BYTES: usize = 32 << 20;
    let shard = launch_shard_on(
        Some(IoEngine::Epoll),
        ExecutorOptions::default(),
        || async {
            assert_eq!(IoEngine::current(), Some(IoEngine::Epoll));
            let (connection, mut peer) = pair().await;
            let (mut incoming, mut outgoing) = connection.split();
            let sender = spawn(async move { outgoing.write_all(&vec![7; BYTES]).await });
            let receiver = spawn(async move { incoming.read(&mut [0]).await });
            yield_now().await;
            peer.write_all(b"x").unwrap();
            assert_eq!(receiver.await.unwrap(), 1);
            let reader = std::thread::spawn(move || std::io::copy(&mut peer, &mut std::io::sink()));
            sender.await.unwrap();
            reader
        },
    );
    let reader = shard.unwrap().join().unwrap();
    assert_eq!(reader.join().unwrap().unwrap(), BYTES as u64);
}
