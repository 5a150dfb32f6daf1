//! The same behaviour on both back ends.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::future::Future;
use std::path::Path;
use std::rc::Rc;

use futures_util::future::join;

use super::*;
use crate::testing::launch_for_test;
use crate::{BufferPool, Simulator, spawn};

/// Runs a test on the simulated disk, and on a real one in a directory of its own.
fn on_both<Fut: Future<Output = ()> + 'static>(test: fn(Storage) -> Fut) {
    for seed in 0..5 {
        let mut simulator = Simulator::new(seed);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(test(storage));
    }
    on_real(test);
}

fn on_real<Fut: Future<Output = ()> + 'static>(test: fn(Storage) -> Fut) {
    // Beside the test binary: the system's temporary directory may be memory, without direct I/O.
    let binary = std::env::current_exe().unwrap();
    let directory = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
    let root = directory.path().join("data");
    launch_for_test(move || async move { test(Storage::real(root).await.unwrap()).await })
        .join()
        .unwrap();
}

fn pool() -> BufferPool {
    BufferPool::new(16 << 20)
}

fn pattern(len: usize) -> Vec<u8> {
    (0..len)
        .map(|index| (index / 512 + index % 251) as u8)
        .collect()
}

fn aligned(pool: &BufferPool, bytes: &[u8]) -> AlignedBuffer {
    let mut buffer = pool.aligned(bytes.len()).unwrap();
    buffer.copy_from_slice(bytes);
    buffer
}

async fn file_with(storage: &Storage, pool: &BufferPool, bytes: &[u8]) -> File {
    let file = storage
        .open(Path::new("file"), OpenMode::CreateNew)
        .await
        .unwrap();
    let (result, _) = file.write_at(aligned(pool, bytes), 0).await;
    result.unwrap();
    file
}

#[test]
fn what_was_written_is_read_back_at_any_position() {
    on_both(|storage| async move {
        let pool = pool();
        let bytes = pattern(5 * BLOCK);
        let file = file_with(&storage, &pool, &bytes).await;
        file.sync_data().await.unwrap();
        for (position, len) in [(0, 5 * BLOCK), (1, 1), (4095, 2), (5000, 9000), (BLOCK, 0)] {
            let read = file.read_at(position as u64, len).await.unwrap();
            assert_eq!(
                &read[..],
                &bytes[position..position + len],
                "{len} bytes at {position}"
            );
        }
        let read = file.read_at(100, 10_000).await.unwrap();
        assert_eq!(&read.slice(50..7_000)[..], &bytes[150..7_100]);
        assert_eq!(&read.slice(50..7_000).slice(1..2)[..], &bytes[151..152]);
        assert!(read.slice(3..3).is_empty());
        file.close().await.unwrap();
    });
}

#[test]
fn a_read_ends_at_the_end_of_the_file() {
    on_both(|storage| async move {
        let bytes = pattern(2 * BLOCK);
        let file = file_with(&storage, &pool(), &bytes).await;
        file.truncate(5_000).await.unwrap();
        assert_eq!(file.len().await.unwrap(), 5_000);
        assert_eq!(
            &file.read_at(4_000, 4_000).await.unwrap()[..],
            &bytes[4_000..5_000]
        );
        assert_eq!(
            &file.read_at(4_999, 1).await.unwrap()[..],
            &bytes[4_999..5_000]
        );
        assert!(file.read_at(5_000, 1).await.unwrap().is_empty());
        assert!(file.read_at(1 << 30, 10).await.unwrap().is_empty());
        file.close().await.unwrap();
    });
}

#[test]
fn what_is_larger_than_one_io_is_split() {
    on_both(|storage| async move {
        let pool = pool();
        let bytes = pattern(2 * MAX_IO + 3 * BLOCK);
        let file = file_with(&storage, &pool, &bytes).await;
        let read = file.read_at(77, bytes.len()).await.unwrap();
        assert!(read[..] == bytes[77..]);
        file.close().await.unwrap();
    });
}

#[test]
fn a_buffer_comes_back_from_a_write_and_writes_again() {
    on_both(|storage| async move {
        let pool = pool();
        let file = storage
            .open(Path::new("file"), OpenMode::CreateOrOpen)
            .await
            .unwrap();
        let mut buffer = aligned(&pool, &pattern(2 * BLOCK));
        let start = buffer.as_ptr();
        for index in 0..3_u8 {
            buffer.fill(index);
            let result;
            (result, buffer) = file
                .write_at(buffer, u64::from(index) * 2 * BLOCK as u64)
                .await;
            result.unwrap();
        }
        assert_eq!(buffer.as_ptr(), start);
        buffer.truncate(BLOCK);
        let (result, buffer) = file.write_at(buffer, 0).await;
        result.unwrap();
        drop(buffer);
        let fills: Vec<u8> = file
            .read_at(0, 6 * BLOCK)
            .await
            .unwrap()
            .iter()
            .copied()
            .step_by(BLOCK)
            .collect();
        assert_eq!(fills, [2, 0, 1, 1, 2, 2]);
        assert_eq!(pool.in_use(), 0);
        file.close().await.unwrap();
    });
}

#[test]
fn an_append_buffer_is_written_while_it_is_read() {
    on_both(|storage| async move {
        let pool = pool();
        let bytes = pattern(4 * BLOCK);
        let file = storage
            .open(Path::new("file"), OpenMode::CreateNew)
            .await
            .unwrap();
        let mut buffer = pool.append_buffer(4 * BLOCK).unwrap();
        assert_eq!(buffer.append(&bytes), bytes.len());
        let held = buffer.slice(10..20);
        file.write_append_buffer_at(&buffer, 0).await.unwrap();
        // A part of it goes through a copy.
        file.write_slice_at(buffer.slice(BLOCK..3 * BLOCK), 4 * BLOCK as u64)
            .await
            .unwrap();
        assert_eq!(&held[..], &bytes[10..20]);
        assert_eq!(&file.read_at(0, 4 * BLOCK).await.unwrap()[..], &bytes);
        let copied = file.read_at(4 * BLOCK as u64, 2 * BLOCK).await.unwrap();
        assert_eq!(&copied[..], &bytes[BLOCK..3 * BLOCK]);
        file.close().await.unwrap();
    });
}

#[test]
fn slices_are_written_in_order_even_if_one_system_call_cannot_take_them() {
    on_both(|storage| async move {
        let file = storage.open(Path::new("file"), OpenMode::CreateNew);
        let file = file.await.unwrap();
        let mut buffer = pool().append_buffer(4 * BLOCK).unwrap();
        buffer.append(&pattern(4 * BLOCK));
        let parts = [BLOCK..3 * BLOCK, 0..BLOCK, 7..BLOCK + 7];
        for count in [1, 3, 1030] {
            let parts = parts.iter().cycle().take(count);
            let slices: Vec<_> = parts.map(|part| buffer.slice(part.clone())).collect();
            file.write_slices_at(&slices, BLOCK as u64).await.unwrap();
            let expected = slices.iter().map(|it| &it[..]).collect::<Vec<_>>().concat();
            let read = file.read_at(BLOCK as u64, expected.len() + 1).await;
            assert!(read.unwrap()[..] == expected, "{count} slices");
        }
        file.close().await.unwrap();
    });
}

#[test]
fn several_writes_may_be_under_way() {
    on_both(|storage| async move {
        let pool = pool();
        let file = Rc::new(
            storage
                .open(Path::new("file"), OpenMode::CreateNew)
                .await
                .unwrap(),
        );
        let writes: Vec<_> = (0..16_u8)
            .map(|index| {
                let (file, buffer) = (Rc::clone(&file), aligned(&pool, &[index; BLOCK]));
                spawn(async move {
                    file.write_at(buffer, u64::from(index) * BLOCK as u64)
                        .await
                        .0
                })
            })
            .collect();
        for write in writes {
            write.await.unwrap();
        }
        for index in 0..16_u8 {
            let read = file
                .read_at(u64::from(index) * BLOCK as u64, BLOCK)
                .await
                .unwrap();
            assert_eq!(&read[..], &[index; BLOCK]);
        }
        Rc::into_inner(file).unwrap().close().await.unwrap();
    });
}

#[test]
fn allocated_space_reads_as_zeroes() {
    on_both(|storage| async move {
        let file = file_with(&storage, &pool(), &pattern(BLOCK)).await;
        file.allocate(BLOCK as u64, 3 * BLOCK as u64).await.unwrap();
        assert_eq!(file.len().await.unwrap(), 4 * BLOCK as u64);
        assert_eq!(
            &file.read_at(BLOCK as u64, 3 * BLOCK).await.unwrap()[..],
            &[0; 3 * BLOCK]
        );
        assert_eq!(&file.read_at(0, BLOCK).await.unwrap()[..], &pattern(BLOCK));
        file.allocate(0, BLOCK as u64).await.unwrap();
        assert_eq!(file.len().await.unwrap(), 4 * BLOCK as u64);
        file.close().await.unwrap();
    });
}

#[test]
fn an_open_mode_is_kept() {
    on_both(|storage| async move {
        let path = Path::new("file");
        let kind = |result: io::Result<File>| result.err().unwrap().kind();
        assert_eq!(
            kind(storage.open(path, OpenMode::Read).await),
            io::ErrorKind::NotFound
        );
        assert_eq!(
            kind(storage.open(path, OpenMode::ReadWrite).await),
            io::ErrorKind::NotFound
        );
        let file = storage.open(path, OpenMode::CreateNew).await.unwrap();
        assert_eq!(
            kind(storage.open(path, OpenMode::CreateNew).await),
            io::ErrorKind::AlreadyExists
        );
        for mode in [OpenMode::CreateOrOpen, OpenMode::ReadWrite, OpenMode::Read] {
            storage
                .open(path, mode)
                .await
                .unwrap()
                .close()
                .await
                .unwrap();
        }
        file.close().await.unwrap();
    });
}

#[test]
fn directories_are_made_listed_renamed_and_removed() {
    on_both(|storage| async move {
        storage.create_dir_all(Path::new("one/two")).await.unwrap();
        storage
            .replace_file(Path::new("one/b"), b"bb")
            .await
            .unwrap();
        storage
            .replace_file(Path::new("one/a"), b"a")
            .await
            .unwrap();
        storage
            .rename(Path::new("one/a"), Path::new("one/c"))
            .await
            .unwrap();
        storage.sync_dir(Path::new("one")).await.unwrap();
        let entry = |name: &str, is_dir, len| DirEntry {
            name: name.to_owned(),
            is_dir,
            len,
        };
        assert_eq!(
            storage.list(Path::new("one")).await.unwrap(),
            [
                entry("b", false, 2),
                entry("c", false, 1),
                entry("two", true, 0)
            ],
        );
        let error = storage.remove_dir(Path::new("one")).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::DirectoryNotEmpty);
        storage.remove_dir(Path::new("one/two")).await.unwrap();
        storage.remove_file(Path::new("one/b")).await.unwrap();
        storage.remove_file(Path::new("one/c")).await.unwrap();
        storage.remove_dir(Path::new("one")).await.unwrap();
        assert!(!storage.exists(Path::new("one")).await.unwrap());
        assert_eq!(storage.list(Path::new("")).await.unwrap(), []);
        let free = storage.free_space().unwrap();
        assert!(free.bytes > 0 && free.files > 0);
    });
}

#[test]
fn a_directory_on_another_file_system_cannot_move_here() {
    on_real(|storage| async move {
        let (dir, to) = (PathBuf::from("one"), Path::new("to"));
        storage.create_dir_all(&dir).await.unwrap();
        storage.create_dir_all(to).await.unwrap();
        let written = storage.replace_file(&dir.join("file"), b"text").await;
        written.unwrap();
        let checked = storage.check_movable(vec![dir.clone()], to).await;
        assert!(checked[0].is_ok(), "{checked:?}");
        let elsewhere = Path::new("/proc/self");
        let checked = storage.check_movable(vec![dir], elsewhere).await;
        let error = checked[0].as_ref().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::CrossesDevices);
        assert!(error.to_string().contains("one"), "{error}");
    });
}

#[test]
fn a_small_file_is_replaced_and_its_length_is_bounded() {
    on_both(|storage| async move {
        let path = Path::new("state");
        storage.replace_file(path, b"first version").await.unwrap();
        storage.replace_file(path, b"second").await.unwrap();
        assert_eq!(storage.read_file(path, 6).await.unwrap(), b"second");
        let error = storage.read_file(path, 5).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert_eq!(
            error.to_string(),
            "read state: the file has 6 bytes, more than the 5 it may have"
        );
        assert!(!storage.exists(Path::new("state.tmp")).await.unwrap());
    });
}

#[test]
fn an_error_names_the_operation_and_the_path() {
    on_both(|storage| async move {
        let error = storage.remove_file(Path::new("no/such")).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().starts_with("remove no/such: "), "{error}");
    });
}

/// glommio chooses its read mode from the first file opened on a device. If that file is empty,
/// every later read fails with EOPNOTSUPP.
#[test]
fn reads_work_although_the_first_file_was_empty() {
    on_real(|storage| async move {
        let empty = storage
            .open(Path::new("empty"), OpenMode::CreateNew)
            .await
            .unwrap();
        assert!(empty.read_at(0, BLOCK).await.unwrap().is_empty());
        let file = file_with(&storage, &pool(), &pattern(BLOCK)).await;
        assert_eq!(&file.read_at(0, BLOCK).await.unwrap()[..], &pattern(BLOCK));
        file.close().await.unwrap();
        empty.close().await.unwrap();
    });
}

#[test]
fn a_file_keeps_its_length_after_it_was_renamed() {
    on_both(|storage| async move {
        let file = file_with(&storage, &pool(), &pattern(BLOCK)).await;
        storage
            .rename(Path::new("file"), Path::new("other"))
            .await
            .unwrap();
        assert_eq!(file.len().await.unwrap(), BLOCK as u64);
        file.close().await.unwrap();
    });
}

#[test]
fn a_removed_file_has_no_name_and_one_that_was_renamed_has_one() {
    on_both(|storage| async move {
        let file = file_with(&storage, &pool(), &pattern(BLOCK)).await;
        let other = Path::new("other");
        storage.rename(Path::new("file"), other).await.unwrap();
        assert_eq!(file.links().await.unwrap(), 1);
        storage.remove_file(other).await.unwrap();
        assert_eq!(file.links().await.unwrap(), 0);
        file.close().await.unwrap();
    });
}

#[test]
fn a_file_that_loses_its_name_while_it_is_opened_opens_or_is_not_found() {
    on_both(|storage| async move {
        let path = Path::new("file");
        let mut opened = 0;
        for _ in 0..100 {
            storage.replace_file(path, b"short-lived").await.unwrap();
            let open = async {
                match storage.open(path, OpenMode::ReadWrite).await {
                    Ok(file) => {
                        opened += 1;
                        file.close().await.unwrap();
                    }
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::NotFound),
                }
            };
            let (removed, ()) = join(storage.remove_file(path), open).await;
            removed.unwrap();
        }
        println!("{opened} of 100 were opened");
    });
}

/// A timeout drops a write that is still in flight. Its memory must not be reused meanwhile.
#[test]
fn the_memory_of_an_abandoned_write_is_not_reused_under_it() {
    on_real(|storage| async move {
        let pool = pool();
        let file = storage
            .open(Path::new("file"), OpenMode::CreateNew)
            .await
            .unwrap();
        let buffer = aligned(&pool, &[1; 16 * BLOCK]);
        let under_way = buffer.as_ptr();
        let mut write = Box::pin(file.write_at(buffer, 0));
        assert!(
            futures_util::future::poll_immediate(&mut write)
                .await
                .is_none()
        );
        drop(write);
        assert_eq!(pool.in_use(), 0);
        assert_ne!(pool.aligned(16 * BLOCK).unwrap().as_ptr(), under_way);
        file.close().await.unwrap();
    });
}

#[test]
fn files_of_which_one_is_gone_are_not_synced_together() {
    on_both(|storage| async move {
        storage.create_dir_all(Path::new("one")).await.unwrap();
        let (there, gone) = (Path::new("one/there"), Path::new("one/gone"));
        storage.replace_file(there, b"bytes").await.unwrap();
        for files in [[there, gone], [gone, there]] {
            assert!(!storage.sync_together(&files).await.unwrap());
        }
    });
}

/// The disk is full to the last byte and the last inode, again and again.
#[test]
fn a_file_is_replaced_on_a_full_disk_by_what_was_held_back() {
    for seed in 0..20 {
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        let storage = Storage::simulated(disk.clone());
        simulator.run(async {
            let dir = Path::new("folder");
            storage.create_dir_all(dir).await.unwrap();
            let (old, new) = (dir.join("old"), dir.join("new"));
            storage.replace_file(&old, b"before").await.unwrap();
            storage
                .hold_reserve("0", [10 * BLOCK as u64; 2])
                .await
                .unwrap();
            assert!(storage.has_reserve());
            disk.leave_room(Some(0));
            disk.leave_files(Some(0));
            assert!(!storage.has_room(BLOCK as u64).await.unwrap());
            for round in 0..10_usize {
                let rejected = storage.replace_if_room(&old, b"x").await.unwrap_err();
                assert_eq!(rejected.kind(), io::ErrorKind::StorageFull);
                let bytes = pattern(BLOCK / 2 * (round + 1));
                storage.replace_file(&old, &bytes).await.unwrap();
                assert_eq!(storage.read_file(&old, 1 << 20).await.unwrap(), bytes);
                // Another writer takes any space that is released.
                disk.leave_room(Some(0));
            }
            disk.leave_files(None);
            disk.leave_room(None);
            assert!(storage.fill_reserve().await.unwrap());
            disk.leave_room(Some(0));
            storage.replace_file(&new, b"a file more").await.unwrap();
            assert_eq!(storage.read_file(&new, 100).await.unwrap(), b"a file more");
        });
    }
}

/// Each shard reserves the blocks in `held`, and the disk fills up. Startup then writes `files`,
/// sized in blocks, while another writer takes all freed space.
fn start_on_a_full_disk(held: &[[usize; 2]], files: [(&str, usize); 2]) {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        for (shard, blocks) in held.iter().enumerate() {
            let storage = Storage::simulated(disk.clone());
            let held = blocks.map(|blocks| (blocks * BLOCK) as u64);
            storage
                .hold_reserve(&shard.to_string(), held)
                .await
                .unwrap();
        }
        disk.leave_room(Some(0));
        let storage = Storage::simulated(disk.clone());
        for (name, blocks) in files {
            let bytes = pattern(blocks * BLOCK);
            storage.replace_file(Path::new(name), &bytes).await.unwrap();
            assert_eq!(disk.contents(Path::new(name)).unwrap(), bytes);
            disk.leave_room(Some(0));
        }
    });
}

/// Startup writes for all shards, on a disk that another writer keeps full. One shard's reserve is
/// too small, and the next file needs space too.
#[test]
fn a_start_may_use_what_all_shards_held_back() {
    start_on_a_full_disk(&[[30, 0]; 3], [("blocks", 70), ("checkpoint", 12)]);
}

/// Startup saves a few partitions' partial blocks, and another writer takes the rest of that large
/// reserve file. The checkpoint therefore needs its own.
#[test]
fn a_small_file_takes_nothing_of_what_a_large_one_needs() {
    start_on_a_full_disk(&[[100, 60]], [("blocks", 20), ("checkpoint", 60)]);
}

/// Power is lost while a checkpoint is replaced on a full disk. If one inode ended up as both the
/// checkpoint and a reserve file, the next replacement would overwrite it.
#[test]
fn a_power_cut_leaves_the_old_or_the_new_file_on_a_full_disk_too() {
    let longest = pattern(5000 + 900 * 6);
    for seed in 0..400 {
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        let paths = ["one/a", "one/b", "two/c"].map(Path::new);
        let contents = |number: u64| longest[..5000 + 900 * (number as usize % 7)].to_vec();
        let storage = Storage::simulated(disk.clone());
        simulator.run(async {
            for path in paths {
                let dir = path.parent().unwrap();
                storage.create_dir_all(dir).await.unwrap();
                storage.sync_dir(Path::new("")).await.unwrap();
                storage.replace_file(path, &contents(0)).await.unwrap();
            }
            storage
                .hold_reserve("0", [10 * BLOCK as u64; 2])
                .await
                .unwrap();
            disk.leave_room(Some(0));
        });
        let (replaced, under_way) = (Cell::new([0; 3]), Cell::new(0));
        for round in 0..4 {
            let storage = Storage::simulated(disk.clone());
            simulator.run_steps(seed % 97 + 20, async {
                loop {
                    let next = under_way.get() + 1;
                    under_way.set(next);
                    let index = next as usize % 3;
                    let written = storage.replace_file(paths[index], &contents(next)).await;
                    written.unwrap();
                    let mut all = replaced.get();
                    all[index] = next;
                    replaced.set(all);
                }
            });
            simulator.crash();
            let mut all = replaced.get();
            for (index, number) in all.iter_mut().enumerate() {
                let found = disk.contents(paths[index]).unwrap();
                let last = under_way.get();
                if last as usize % 3 == index && found == contents(last) {
                    *number = last;
                }
                let is_whole = found == contents(*number);
                assert!(is_whole, "seed {seed}, round {round}, file {index}");
            }
            replaced.set(all);
        }
    }
}

#[test]
fn held_space_is_there_on_a_full_disk_and_goes_with_a_truncation() {
    on_both(|storage| async move {
        let pool = pool();
        let file = file_with(&storage, &pool, &pattern(BLOCK)).await;
        file.hold_space(4 * BLOCK as u64).await.unwrap();
        assert_eq!(file.len().await.unwrap(), BLOCK as u64);
        if let Root::Simulated(disk) = &storage.root {
            disk.leave_room(Some(0));
            let (written, _) = file
                .write_at(aligned(&pool, &pattern(3 * BLOCK)), BLOCK as u64)
                .await;
            written.unwrap();
            let (rejected, _) = file
                .write_at(aligned(&pool, &pattern(BLOCK)), 4 * BLOCK as u64)
                .await;
            assert_eq!(rejected.unwrap_err().kind(), io::ErrorKind::StorageFull);
            file.truncate(BLOCK as u64).await.unwrap();
            assert_eq!(storage.free_space().unwrap().bytes, 3 * BLOCK as u64);
        }
        file.close().await.unwrap();
    });
}

#[test]
fn two_files_exchange_their_names() {
    on_both(|storage| async move {
        let (one, other) = (Path::new("one"), Path::new("other"));
        storage.replace_file(one, b"1").await.unwrap();
        let missing = storage.exchange(one, other).await.unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        storage.replace_file(other, b"22").await.unwrap();
        storage.exchange(one, other).await.unwrap();
        assert_eq!(storage.read_file(one, 9).await.unwrap(), b"22");
        assert_eq!(storage.read_file(other, 9).await.unwrap(), b"1");
    });
}

#[test]
fn a_file_ends_with_the_end_that_was_written_and_keeps_what_is_before() {
    on_both(|storage| async move {
        let path = Path::new("file");
        for (position, end, expected) in [
            (0, "abc", "abc"),
            (3, "defg", "abcdefg"),
            (2, "x", "abx"),
            (4, "y", "abx\0y"),
            (0, "", ""),
        ] {
            let ends = vec![(path.to_owned(), position, end.into())];
            storage.write_ends(ends).await.unwrap();
            let read = storage.read_file(path, 9).await.unwrap();
            assert_eq!(read, expected.as_bytes());
        }
    });
}
