//! `flush.messages` delays responses, the high watermark and a follower's reports until the fsync.

use super::*;

const ALONE: LeaderEpoch = LeaderEpoch::new(3);

fn limited(durability: &str, limit: u64) -> TopicConfig {
    TopicConfig {
        flush_messages: Some(limit),
        ..config(durability)
    }
}

fn flushed(rig: &Rig) -> i64 {
    rig.partition
        .inner
        .log
        .end_offset_at(Durability::Sync)
        .get()
}

/// Other work may fsync too, so the limit counts from the records that are on the disk by then.
#[test]
fn only_the_produce_that_reaches_the_limit_waits_for_an_fsync() {
    for (durability, acks, limit) in [
        ("written", Acks::All, 1),
        ("written", Acks::Leader, 3),
        ("memory", Acks::All, 3),
    ] {
        simulate(durability, |rig| async move {
            rig.partition.update(ALONE, &limited(durability, limit));
            // A log's first append waits for its segment.
            rig.partition.produce(produce(1)).await.result.unwrap();
            sleep(10 * MOMENT).await;
            rig.disk.set_has_outliers(false);
            rig.disk.set_delays(MOMENT, Duration::ZERO);
            for end in 2..=8 {
                let (unflushed, began) = (end - flushed(&rig), now());
                let sent = rig.partition.produce(ProduceCommand { acks, ..produce(1) });
                sent.await.result.unwrap();
                let (flushed, limit) = (flushed(&rig), limit.cast_signed());
                assert!(end - flushed < limit, "{flushed} of {end} at {durability}");
                let has_waited = began.elapsed() >= MOMENT;
                assert_eq!(has_waited, unflushed >= limit, "{end} at {durability}");
            }
        });
    }
}

#[test]
fn a_retry_waits_for_the_fsync_of_its_original() {
    simulate("memory", |rig| async move {
        rig.partition.update(ALONE, &limited("memory", 1));
        drop(rig.partition.produce(numbered(0)));
        rig.partition.produce(numbered(0)).await.result.unwrap();
        assert_eq!(flushed(&rig), 1);
    });
}

#[test]
fn a_record_whose_fsync_fails_is_neither_acknowledged_nor_read() {
    simulate("memory", |rig| async move {
        rig.partition.update(ALONE, &limited("memory", 2));
        rig.partition.produce(produce(1)).await.result.unwrap();
        sleep(MOMENT).await;
        rig.disk.set_fault_hook(|operation, _| {
            (operation == Operation::SyncData).then_some(Fault::Device)
        });
        assert!(rig.partition.produce(produce(1)).await.result.is_err());
        assert_eq!(rig.high_watermark(), 1);
    });
}

#[test]
fn a_follower_reports_the_records_at_the_limit_after_their_fsync() {
    simulate("memory", |rig| async move {
        follow_at(&rig, "memory").await;
        rig.partition
            .inner
            .log
            .reconfigure(LogConfig::from(&limited("memory", 5)));
        let reported = || rig.partition.reached().unwrap().durable_end_offset.get();
        for base in [0, 3] {
            let append = FollowerCommand::Append(batch_of_three(base, base));
            rig.partition.follow(append).await.unwrap();
            assert_eq!((reported(), flushed(&rig)), (3, 0));
        }
        let notified = async {
            while reported() < 6 {
                rig.partition.changed().await;
            }
        };
        timeout(5 * MOMENT, notified).await.unwrap();
        assert_eq!(flushed(&rig), 6);
    });
}
