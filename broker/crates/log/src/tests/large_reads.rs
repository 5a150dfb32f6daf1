//! A read is as large as asked while fetch memory is free, and reads each byte from the disk once.

use corelog_protocol::Offset;
use corelog_runtime::{BufferPool, SimulatedDisk, Simulator};

use crate::testing::rig::{EPOCH, Rig, batch, small_options, start_with_pool, storage, synced};
use crate::{LogConfig, LogOptions};

const MIB: usize = 1 << 20;
const VALUE_BYTES: usize = 7000;

/// Runs `scenario` on logs of `bytes` each, which are on the disk and, as far as they fit, cached.
fn with_backlog(
    memory: usize,
    logs: usize,
    bytes: usize,
    scenario: impl AsyncFnOnce(Rig, SimulatedDisk) + 'static,
) {
    let mut simulator = Simulator::new(1);
    let (storage, disk) = (storage(&simulator), simulator.disk());
    simulator.run(async move {
        let options = LogOptions {
            lent_bytes: memory / 3,
            cache_bytes_per_partition: memory as u64,
            ..small_options()
        };
        let configs = vec![
            LogConfig {
                segment_bytes: 5 << 20,
                ..LogConfig::default()
            };
            logs
        ];
        let rig = start_with_pool(storage, options, &configs, BufferPool::new(memory)).await;
        let batch = batch(&[vec![7; VALUE_BYTES]], 1);
        for log in rig.logs.values() {
            let batches = batch.repeat(bytes / batch.len());
            log.append(&batches, Offset::ZERO, EPOCH, None)
                .await
                .unwrap();
            synced(log).await;
        }
        rig.shard.checkpoint_now().await.unwrap();
        scenario(rig, disk).await;
    });
}

#[test]
fn a_read_fills_its_size_and_is_shorter_when_fetch_memory_is_scarce() {
    with_backlog(64 * MIB, 1, 10 * MIB, async |rig, _| {
        let (log, memory) = (&rig.logs[&0], rig.shard.fetch_memory());
        let read = async || {
            let read = log
                .read(Offset::new(3), log.log_end_offset(), 8 * MIB)
                .await
                .unwrap();
            assert!(memory.lent() >= read.held_bytes());
            read.bytes
        };
        for is_cached in [true, false] {
            let bytes = read().await;
            assert!(
                (8 * MIB - 2 * VALUE_BYTES..=8 * MIB).contains(&bytes),
                "{bytes}"
            );
            let _others = memory.acquire_bytes(memory.limit() / 8 * 7 - 2 * MIB).await;
            let bytes = read().await;
            assert!((MIB / 2..=2 * MIB).contains(&bytes), "{bytes}");
            assert_eq!(rig.shard.stats().read_bytes == 0, is_cached);
            log.leave_cache();
        }
    });
}

#[test]
fn a_backlog_of_many_partitions_is_read_from_the_disk_once() {
    with_backlog(2 * MIB, 50, MIB / 2, async |rig, disk| {
        rig.logs.values().for_each(|log| log.leave_cache());
        let before = disk.bytes_read();
        let mut readers: Vec<_> = rig.logs.values().map(|log| (log, Offset::ZERO)).collect();
        while !readers.is_empty() {
            for (log, from) in &mut readers {
                let read = log.read(*from, log.log_end_offset(), MIB / 8).await;
                *from = read.unwrap().next_offset;
            }
            readers.retain(|(log, from)| *from < log.log_end_offset());
        }
        let (read, served) = (disk.bytes_read() - before, rig.shard.stats().read_bytes);
        assert!(read < served + served / 10, "{read} bytes for {served}");
    });
}
