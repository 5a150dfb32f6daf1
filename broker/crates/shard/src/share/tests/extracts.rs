//! Records that are sent without the rest of their batches.

use corelog_protocol::record::split_batches;
use corelog_runtime::random_u64;

use super::*;
use crate::coordination::coordinator_log::contiguous;

const JOB_BYTES: usize = 200;

/// Appends a batch of 64 jobs, which hardly compress.
async fn produce_jobs(broker: &Broker, codec: Compression) -> Vec<Vec<u8>> {
    let job = |_| Vec::from_iter((0..JOB_BYTES).map(|_| random_u64() as u8));
    let jobs = Vec::from_iter((0..64).map(job));
    let values = Vec::from_iter(jobs.iter().map(Vec::as_slice));
    broker.produce_with(codec, FIRST, &values).await;
    jobs
}

/// The offsets and values in the response to a fetch, whether they are acquired or not.
async fn sent(member: &mut Member, max_records: u32) -> Vec<(i64, Vec<u8>)> {
    let outcome = member
        .fetch_with(up_to(max_records, SECOND))
        .await
        .remove(0);
    let bytes = (outcome.extract).map_or(contiguous(&outcome.data), |it| it.to_vec());
    let (mut records, mut scratch) = (Vec::new(), Vec::new());
    for batch in split_batches(&bytes).map(Result::unwrap) {
        batch.verify_crc().unwrap();
        let all = batch
            .records(&mut scratch, 1 << 20)
            .unwrap()
            .map(Result::unwrap);
        records.extend(all.map(|it| (it.offset.get(), it.value.unwrap().to_vec())));
    }
    records
}

fn memory(broker: &Broker) -> &super::super::ShareMemory {
    &broker.shards[owner_of(FIRST)].0.share_groups.memory
}

#[test]
fn a_last_delivery_has_only_its_record_and_the_batch_is_kept_until_it_is_done() {
    for codec in [Compression::None, Compression::Gzip, Compression::Zstd] {
        simulate(async |broker| {
            broker
                .configure(&[("share.delivery.count.limit", "2")])
                .await;
            let jobs = produce_jobs(broker, codec).await;
            let mut member = broker.member(&[FIRST]);
            assert_eq!(sent(&mut member, 64).await.len(), 64);
            let is_kept = || memory(broker).used() > 64 * JOB_BYTES;
            member
                .acknowledge(0, 63, Acknowledgement::RELEASE)
                .await
                .unwrap();
            assert!(!is_kept());
            for (offset, job) in (0..).zip(jobs) {
                assert_eq!(sent(&mut member, 64).await, [(offset, job)]);
                assert!(is_kept());
                member.accept(offset, offset).await.unwrap();
            }
            assert!(!is_kept());
        });
    }
}

#[test]
fn scattered_retries_leave_out_the_batches_between_them() {
    simulate(async |broker| {
        produce_jobs(broker, Compression::Lz4).await;
        broker.produce(FIRST, 2).await;
        produce_jobs(broker, Compression::None).await;
        produce_jobs(broker, Compression::Snappy).await;
        let mut member = broker.member(&[FIRST]);
        assert_eq!(member.fetch(500, SECOND).await, [(0, 193, 1)]);
        for (first, last) in [(3, 3), (63, 64), (190, 191)] {
            member
                .acknowledge(first, last, Acknowledgement::RELEASE)
                .await
                .unwrap();
        }
        let offsets = sent(&mut member, 500).await.into_iter().map(|it| it.0);
        // 65 is in a small batch.
        assert_eq!(Vec::from_iter(offsets), [3, 63, 64, 65, 190, 191]);
    });
}

#[test]
fn a_first_delivery_is_copied_only_if_it_is_an_eighth_of_its_batch() {
    simulate(async |broker| {
        produce_jobs(broker, Compression::None).await;
        let mut member = broker.member(&[FIRST]);
        assert_eq!(sent(&mut member, 9).await.len(), 64);
        assert_eq!(sent(&mut member, 8).await.len(), 8);
    });
}

#[test]
fn a_compressed_batch_is_sent_whole_while_it_cannot_be_kept() {
    for (codec, without_room) in [(Compression::None, 1), (Compression::Lz4, 64)] {
        simulate(async |broker| {
            produce_jobs(broker, codec).await;
            let (mut member, memory) = (broker.member(&[FIRST]), memory(broker));
            let mut taken = memory.take(memory.room_for_indexed_batches()).unwrap();
            assert_eq!(sent(&mut member, 1).await.len(), without_room);
            taken.resize(0).unwrap();
            assert_eq!(sent(&mut member, 1).await.len(), 1);
            // It is not decompressed again.
            taken.resize(memory.room_for_indexed_batches()).unwrap();
            assert_eq!(sent(&mut member, 1).await.len(), 1);
            taken.resize(memory.limit() / 8 * 3).unwrap();
            assert_eq!(sent(&mut member, 1).await.len(), 64);
        });
    }
}

#[test]
fn a_batch_that_decompresses_beyond_the_memory_is_sent_whole() {
    simulate(async |broker| {
        let job = vec![0; memory(broker).limit() / 64];
        let noise = Vec::from_iter((0..5000).map(|_| random_u64() as u8));
        let values = [vec![&*job; 31], vec![&noise]].concat();
        broker.produce_with(Compression::Zstd, FIRST, &values).await;
        let mut member = broker.member(&[FIRST]);
        for _ in 0..2 {
            let outcome = member.fetch_with(up_to(1, SECOND)).await.remove(0);
            assert!(outcome.extract.is_none() && !outcome.data.is_empty());
        }
    });
}
