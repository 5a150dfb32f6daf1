//! Clients that send as fast as they can get their quota: no more, and no less.

use std::time::Duration;

use corelog_runtime::{now, sleep};
use corelog_security::{QuotaEntity, QuotaKey, QuotaName, QuotaValue, SecurityRecord};
use futures_util::future::join_all;

use super::fixture::{AnyClient, Via, simulate};
use crate::native::tests::client::{Client, batch};

const BYTES_PER_SECOND: f64 = 10_000.0;
const BATCH_BYTES: usize = 8000;
const RUN: Duration = Duration::from_secs(200);

fn per_user() -> QuotaEntity {
    QuotaEntity::default().with_user(QuotaName::Default)
}

/// The clients' total rate, in quotas. `obeys`: they wait for `throttle_time_ms` themselves.
fn rate(entity: QuotaEntity, key: QuotaKey, clients: &[Via], obeys: bool) -> f64 {
    simulate(async |broker| {
        let batch = batch(&["x".repeat(BATCH_BYTES)]);
        let mut writer = AnyClient::connect(Via::Native).await;
        // Only a subscription advances through the log.
        let batches = if clients.contains(&Via::Subscription) {
            300
        } else {
            10
        };
        for _ in 0..batches {
            writer.produce(&batch).await;
        }
        let value = Some(QuotaValue::new(BYTES_PER_SECOND));
        broker
            .apply(SecurityRecord::QuotaChanged { entity, key, value })
            .await;
        let start = now();
        let run = async |via: &Via| {
            let (mut client, mut total) = (AnyClient::connect(*via).await, 0);
            while start.elapsed() < RUN {
                let (bytes, throttle_time) = match key {
                    QuotaKey::ProducerByteRate => (batch.len(), client.produce(&batch).await),
                    _ => {
                        let fetched = client.fetch().await;
                        (fetched.bytes, fetched.throttle_time)
                    }
                };
                assert!(bytes as f64 <= BYTES_PER_SECOND, "a second's worth at most");
                total += bytes;
                if obeys {
                    sleep(throttle_time).await;
                }
            }
            total
        };
        let totals = join_all(clients.iter().map(run)).await;
        let sum: usize = totals.iter().sum();
        assert!(
            totals.iter().all(|it| *it > sum / 10),
            "a client starves: {totals:?}"
        );
        sum as f64 / start.elapsed().as_secs_f64() / BYTES_PER_SECOND
    })
}

#[test]
fn the_average_rate_is_within_two_percent_of_the_quota() {
    use QuotaKey::{ConsumerByteRate, ProducerByteRate};
    use Via::{Kafka, Native, Subscription};

    for (key, clients, obeys) in [
        (ProducerByteRate, &[Kafka][..], true),
        (ProducerByteRate, &[Kafka, Kafka, Native], false),
        (ConsumerByteRate, &[Kafka, Kafka], true),
        (ConsumerByteRate, &[Kafka, Native, Subscription], false),
    ] {
        let rate = rate(per_user(), key, clients, obeys);
        assert!((0.98..1.02).contains(&rate), "{key:?} {clients:?}: {rate}");
    }
}

#[test]
fn a_default_for_client_ids_gives_each_its_own_quota() {
    let entity = QuotaEntity::default().with_client_id(QuotaName::Default);
    let rate = rate(
        entity,
        QuotaKey::ProducerByteRate,
        &[Via::Kafka, Via::Native],
        false,
    );
    assert!((1.96..2.04).contains(&rate), "{rate}");
}

#[test]
#[cfg(debug_assertions)]
fn unshared_buckets_are_caught() {
    use corelog_security::canary::Canary;

    let rate = Canary::QuotaForEachShard.planted(|| {
        rate(
            per_user(),
            QuotaKey::ProducerByteRate,
            &[Via::Kafka, Via::Native],
            false,
        )
    });
    assert!(rate > 1.9, "{rate}");
}

#[test]
fn a_delayed_native_producer_gets_a_few_notices_a_second_however_much_is_in_flight() {
    simulate(async |broker| {
        let quota = SecurityRecord::QuotaChanged {
            entity: per_user(),
            key: QuotaKey::ProducerByteRate,
            value: Some(QuotaValue::new(1000.0)),
        };
        broker.apply(quota).await;
        let mut client = Client::connect().await.unwrap();
        let batch = batch(&["x".repeat(BATCH_BYTES)]);
        for _ in 0..5 {
            client.send_produce(0, &batch).await.unwrap();
        }
        for _ in 0..5 {
            client.receive().await.unwrap();
        }
        let notices = client.throttle_notices;
        assert!((78..=160).contains(&notices), "{notices} in 40 s");
    });
}
