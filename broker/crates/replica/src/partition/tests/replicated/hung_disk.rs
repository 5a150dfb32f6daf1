//! Requests end although the leader's disk hangs or its memory is exhausted.

use futures_util::FutureExt;

use super::*;
use crate::partition::{ReadFrom, SLOW_IO_INTERVAL};

/// Longer than a lease, its grace period and two checks of a slow read.
const LONG: Duration = Duration::from_secs(5);

#[test]
fn a_read_from_a_hung_disk_ends_with_the_role_or_the_lease() {
    for loses_role in [true, false] {
        lead(LeadershipOrigin::Uncontested, |led| async move {
            // Twice the partition's cache, so that the first batch is only on disk.
            for _ in 0..16 {
                led.commit(produce_bytes(batch(1, 512 << 10))).await;
            }
            sleep(LONG).await;
            led.rig.disk.stall();
            let mut read = Box::pin(led.read(0));
            let with_lease = with_renewed_lease(&led, &mut read).await;
            assert_eq!(with_lease, None, "a leader waits for its disk");

            let error = if loses_role {
                led.assign(Leader::Nobody, &ALL, 2, LeadershipOrigin::Continued);
                with_renewed_lease(&led, &mut read).await
            } else {
                timeout(LONG, &mut read).await.ok()
            };
            assert_eq!(error, Some(NOT_LEADER), "loses its role: {loses_role}");
            led.rig.disk.resume();
        });
    }
}

/// A fetch reads its partitions one after the other, so their delays would add up.
#[test]
fn a_read_ends_at_once_if_the_lease_has_expired_and_a_write_hangs() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        for _ in 0..16 {
            led.commit(produce_bytes(batch(1, 512 << 10))).await;
        }
        sleep(LONG).await;
        led.voters_confirm();
        led.commit(produce(1)).await;
        let cached = led.log_end() - 1;
        led.rig.disk.stall();
        let _hung = led.send(Acks::All);
        let with_lease = with_renewed_lease(&led, Box::pin(led.read(0))).await;
        assert_eq!(with_lease, None, "a leader waits for its disk");

        sleep(LONG).await;
        assert_eq!(timeout(MOMENT, led.read(0)).await.ok(), Some(NOT_LEADER));
        assert_eq!(led.read(cached).await, ErrorCode::None);
        led.rig.disk.resume();
    });
}

#[test]
fn produces_behind_a_hung_append_are_redirected_once_the_broker_is_fenced() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        // A log's first append waits for the disk to allocate its segment.
        led.rig.disk.stall();
        let mut hung = led.send(Acks::All);
        sleep(MOMENT).await;
        assert!(led.partition().is_writing());
        let mut queued = led.send(Acks::All);
        sleep(SLOW_IO_INTERVAL).await;
        assert_eq!(error_of(&mut queued), None, "not fenced yet");

        led.quorum_confirmations.borrow_mut().outdated_until = Some(now() + LONG);
        assert_eq!(error_of(&mut led.send(Acks::All)), Some(NOT_LEADER));
        sleep(SLOW_IO_INTERVAL).await;
        assert_eq!(error_of(&mut hung), Some(NOT_LEADER));
        assert_eq!(error_of(&mut queued), Some(NOT_LEADER));
        led.rig.disk.resume();
    });
}

#[test]
fn a_produce_that_times_out_on_a_hung_disk_frees_its_bytes() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.rig.disk.stall();
        let mut command = produce_bytes(batch(1, 1000));
        command.deadline = now() + MOMENT;
        let bytes = command.batches.clone();
        let outcome = led.partition().produce(command).await;
        assert_eq!(outcome.error_code(), ErrorCode::RequestTimedOut);
        assert!(bytes.is_unique());

        led.rig.disk.resume();
        led.commit(produce_bytes(batch(2, 1000))).await;
        assert_eq!(led.log_end(), 2);
    });
}

#[test]
fn without_memory_a_consumers_fetch_ends_empty_and_a_coordinators_waits() {
    lead(LeadershipOrigin::Uncontested, |led| async move {
        led.commit(produce_bytes(batch(1, 1000))).await;
        let (partition, command) = (led.partition(), fetch(0, Duration::ZERO));
        let memory = partition.inner.shard_log.fetch_memory();
        let mut all = vec![memory.acquire_bytes(usize::MAX).await];
        all.extend(std::iter::from_fn(|| memory.try_acquire_bytes(1024)));
        let consumers = Box::pin(async {
            let outcome = partition.fetch_from(ReadFrom::Leader, command).await;
            assert!(outcome.result.as_ref().unwrap().data.is_empty());
            outcome.error_code()
        });
        assert_eq!(
            with_renewed_lease(&led, consumers).await,
            Some(ErrorCode::None)
        );

        let mut coordinators = Box::pin(led.read(0));
        assert_eq!(with_renewed_lease(&led, &mut coordinators).await, None);
        drop(all);
        assert_eq!(coordinators.await, ErrorCode::None);
    });
}

/// Awaits `read` for up to [`LONG`], while the voters keep the lease valid.
async fn with_renewed_lease(
    led: &LeaderFixture,
    mut read: impl Future<Output = ErrorCode> + Unpin,
) -> Option<ErrorCode> {
    let began = now();
    while began.elapsed() < LONG {
        led.voters_confirm();
        if let Ok(error) = timeout(MOMENT, &mut read).await {
            return Some(error);
        }
    }
    None
}

/// `None` if the produce has no response yet.
fn error_of(submitted: &mut SubmittedProduce) -> Option<ErrorCode> {
    submitted.now_or_never().map(|it| it.error_code())
}
