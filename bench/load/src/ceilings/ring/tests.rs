#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Write;
use std::os::unix::net::UnixStream;

use super::*;

/// The machine's choice, and the fallback.
fn rings() -> [Ring; 2] {
    let engine = Engine::Fallback(Box::new(Fallback::new().unwrap()));
    [
        Ring::new(4).unwrap(),
        Ring {
            engine,
            in_flight: 0,
        },
    ]
}

fn file_with_blocks(blocks: u8) -> (tempfile::NamedTempFile, Handle) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let bytes: Vec<u8> = (1..=blocks).flat_map(|n| [n; BLOCK]).collect();
    std::fs::write(file.path(), bytes).unwrap();
    let handle = Arc::new(OwnedFd::from(file.reopen().unwrap()));
    (file, handle)
}

#[test]
fn a_buffer_is_aligned_and_zeroed() {
    let buffer = Buffer::new(3 * BLOCK);
    assert_eq!(buffer.len(), 3 * BLOCK);
    assert_eq!(buffer.bytes().as_ptr().align_offset(BLOCK), 0);
    assert!(buffer.bytes().iter().all(|&byte| byte == 0));
}

#[test]
fn a_read_returns_the_buffer_with_the_files_bytes() {
    let (_file, handle) = file_with_blocks(3);
    for mut ring in rings() {
        ring.read(&handle, Buffer::new(BLOCK), BLOCK as u64, 7)
            .unwrap();
        let completion = ring.complete_one().unwrap();
        assert_eq!(completion.token, 7);
        assert_eq!(completion.result.unwrap(), BLOCK);
        assert_eq!(completion.buffer.unwrap().bytes(), [2; BLOCK]);
        assert_eq!(ring.in_flight(), 0);
    }
}

#[test]
fn an_error_of_the_kernel_is_the_operations_result() {
    let (_file, handle) = file_with_blocks(1);
    let readable = Arc::new(OwnedFd::from(std::fs::File::open("/dev/null").unwrap()));
    for mut ring in rings() {
        ring.write(&readable, Buffer::new(BLOCK), BLOCK, 0, 1)
            .unwrap();
        let rejected = ring.complete_one().unwrap();
        assert_eq!(
            rejected.result.unwrap_err().raw_os_error(),
            Some(libc::EBADF)
        );
        assert!(rejected.buffer.is_some());
        ring.sync_data(&handle, 2).unwrap();
        assert!(ring.complete_one().unwrap().result.is_ok());
    }
}

#[test]
fn a_file_is_extended_and_written_at_a_position() {
    for mut ring in rings() {
        let (file, handle) = file_with_blocks(2);
        ring.allocate(&handle, BLOCK as u64..3 * BLOCK as u64, 0)
            .unwrap();
        ring.complete_one().unwrap().result.unwrap();
        ring.write(&handle, Buffer::new(4 * BLOCK), BLOCK, BLOCK as u64, 0)
            .unwrap();
        assert_eq!(ring.complete_one().unwrap().result.unwrap(), BLOCK);
        let expected = [[1; BLOCK], [0; BLOCK], [0; BLOCK]].concat();
        assert_eq!(std::fs::read(file.path()).unwrap(), expected);
    }
}

#[test]
fn more_than_a_socket_holds_is_sent_and_received_whole() {
    const LENGTH: usize = 1 << 20;
    let bytes: Vec<u8> = (0..251).cycle().take(LENGTH).collect();
    for mut ring in rings() {
        let (near, far) = UnixStream::pair().unwrap();
        let [near, far] = [near, far].map(|it| Arc::new(OwnedFd::from(it)));
        let mut sent = Buffer::new(LENGTH);
        sent.bytes_mut().copy_from_slice(&bytes);
        ring.send(&near, sent, 5..LENGTH, 0).unwrap();
        ring.receive(&far, Buffer::new(LENGTH), 5..LENGTH, 1)
            .unwrap();
        while ring.in_flight() > 0 {
            ring.wait().unwrap();
            while let Some(completion) = ring.next_completion() {
                assert_eq!(completion.result.unwrap(), LENGTH - 5);
                assert!(completion.buffer.unwrap().bytes()[5..] == bytes[5..]);
            }
        }
    }
}

#[test]
fn a_silent_socket_holds_up_no_file_and_is_short_at_its_end() {
    let (_file, handle) = file_with_blocks(1);
    for mut ring in rings() {
        let (near, mut far) = UnixStream::pair().unwrap();
        far.write_all(b"abc").unwrap();
        ring.receive(&Arc::new(near.into()), Buffer::new(BLOCK), 0..8, 0)
            .unwrap();
        ring.sync_data(&handle, 1).unwrap();
        let first = loop {
            ring.wait().unwrap();
            if let Some(completion) = ring.next_completion() {
                break completion;
            }
        };
        assert_eq!(first.token, 1);
        drop(far);
        assert_eq!(ring.complete_one().unwrap().result.unwrap(), 3);
    }
}
