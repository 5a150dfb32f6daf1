//! What consumers get from a log with empty batches.

use corelog_protocol::IsolationLevel::{self, ReadCommitted, ReadUncommitted};
use corelog_protocol::record::split_batches;
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::{MemoryWait, ReadCursor, ReadLimits};

/// Reads as a fetch does. Every read must advance the consumer.
async fn consume(
    log: &PartitionLog,
    until: Offset,
    max_bytes: usize,
    isolation: IsolationLevel,
) -> Vec<u8> {
    let limits = ReadLimits {
        room: MemoryWait::Awaited,
        min_bytes: 0,
        max_bytes,
        may_exceed: true,
    };
    let (mut from, mut consumed) = (Offset::ZERO, Vec::new());
    while from < until {
        let read = match log.try_read(limits, from, until, isolation, &mut ReadCursor::default()) {
            Some(read) => read,
            None => {
                let read = log.read_for_consumer(limits, from, until, isolation, None);
                read.await.unwrap().0
            }
        };
        let bytes = read.to_bytes();
        from = split_batches(&bytes).last().unwrap().unwrap().next_offset();
        assert_eq!((read.bytes, read.next_offset), (bytes.len(), from));
        consumed.extend_from_slice(&bytes);
    }
    consumed
}

#[test]
fn a_consumer_gets_an_empty_batch_only_to_reach_the_end() {
    for seed in seeds(3) {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut stored, mut expected) = (Vec::new(), Vec::new());
        // Enough for batches to span buffers and segments.
        let (count, mut is_empty) = (800, true);
        for number in 0..count {
            let whole = three(3 * number, 1);
            let batch = if is_empty { emptied(&whole) } else { whole };
            if !is_empty {
                expected.extend_from_slice(&batch);
            }
            stored.push(batch);
            is_empty ^= random.random_bool(0.3);
        }
        stored.extend((count..count + 3).map(|number| emptied(&three(3 * number, 1))));
        // The last batch is not committed.
        expected.extend_from_slice(&stored[stored.len() - 2]);
        let until = at(3 * (count + 2));
        let check = async |_: &Rig, log: &PartitionLog| {
            assert!(
                contents(log).await == stored.concat(),
                "seed {seed}: followers get all"
            );
            for (max_bytes, isolation) in [
                (1, ReadUncommitted),
                (1000, ReadCommitted),
                (1 << 20, ReadUncommitted),
            ] {
                let consumed = consume(log, until, max_bytes, isolation).await;
                assert!(consumed == expected, "seed {seed}, {max_bytes} bytes");
            }
        };
        let mut restarts = Restarts::new(seed, config());
        // From the tail, then from the disk.
        restarts.next(async |rig, log| {
            for batches in stored.chunks(10) {
                log.append_as_is(&batches.concat()).await.unwrap();
            }
            check(rig, log).await;
            synced(log).await;
        });
        restarts.next(check);
    }
}
