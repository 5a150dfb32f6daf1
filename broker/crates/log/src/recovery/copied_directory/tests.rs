//! Tells copies from originals on a real file system, whose inodes and times decide it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use corelog_runtime::testing::launch_for_test;

use super::*;
use crate::{KnownTopics, recover};

const START: &str = "journal/start.checkpoint";
const PROGRESS: &str = "journal/shard-0.progress";

/// What a startup finds if `change` follows the second run. The startup after it finds an original.
fn origin_after(change: fn(&Path)) -> Origin {
    // The system's temporary directory may be memory, without direct I/O.
    let binary = std::env::current_exe().unwrap();
    let dir = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
    let root = dir.path().to_owned();
    let thread = launch_for_test(move || async move {
        let storage = Storage::real(root.clone()).await.unwrap();
        let topics = KnownTopics::default();
        recover(&storage, &topics).await.unwrap();
        fs::copy(root.join(IDENTITY), root.join("first.identity")).unwrap();
        recover(&storage, &topics).await.unwrap();
        let changed = |name: &str| {
            let found = fs::metadata(root.join(name)).unwrap();
            (found.ctime(), found.ctime_nsec())
        };
        // The file system's clock advances in ticks.
        fs::write(root.join(PROGRESS), "written").unwrap();
        while changed(PROGRESS) <= changed(START) {
            fs::write(root.join(PROGRESS), "written").unwrap();
        }
        change(&root);
        let origin = find_origin(&storage).await.unwrap();
        recover(&storage, &topics).await.unwrap();
        assert_eq!(find_origin(&storage).await.unwrap(), Origin::Original);
        origin
    });
    thread.join().unwrap()
}

#[test]
fn a_journal_that_was_only_written_or_renamed_is_the_original() {
    let origin = origin_after(|root| {
        fs::rename(root.join("journal"), root.join("moved")).unwrap();
        fs::rename(root.join("moved"), root.join("journal")).unwrap();
    });
    assert_eq!(origin, Origin::Original);
}

#[test]
fn a_copy_to_new_files_is_found() {
    let origin = origin_after(|root| {
        fs::copy(root.join(START), root.join("copy")).unwrap();
        fs::rename(root.join("copy"), root.join(START)).unwrap();
    });
    assert_eq!(origin, Origin::Copy);
}

#[test]
fn a_copy_over_the_old_files_is_found() {
    let origin = origin_after(|root| {
        fs::write(root.join(START), fs::read(root.join(START)).unwrap()).unwrap();
    });
    assert_eq!(origin, Origin::Copy);
}

#[test]
fn a_copy_of_only_the_changed_files_is_found() {
    let origin = origin_after(|root| {
        let file = fs::File::open(root.join(PROGRESS)).unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
    });
    assert_eq!(origin, Origin::Copy);
}

/// An earlier version has run, or a startup was killed right after its `start.checkpoint`.
#[test]
fn a_missing_or_outdated_identity_does_not_make_a_copy() {
    let origin = origin_after(|root| fs::remove_file(root.join(IDENTITY)).unwrap());
    assert_eq!(origin, Origin::Unknown);
    let origin = origin_after(|root| {
        fs::rename(root.join("first.identity"), root.join(IDENTITY)).unwrap();
    });
    assert_eq!(origin, Origin::Unknown);
}

#[test]
fn an_identity_is_one_line_and_a_flipped_bit_voids_it() {
    let line = *b"7 131 1700000000123456789 4ed1c1d5\n";
    let identity = Identity {
        generation: 7,
        inode: 131,
        changed_ns: 1_700_000_000_123_456_789,
    };
    assert_eq!(Identity::decode(&line), Some(identity));
    for bit in 0..line.len() * 8 {
        let mut flipped = line;
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(Identity::decode(&flipped), None);
    }
}
