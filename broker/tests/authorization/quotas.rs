//! Quotas across real cores. The listener's simulated tests measure the rates.

use corelog_client::{ClientConfig, ProduceError, Producer, ProducerRecord};
use corelog_protocol::Acks;
use corelog_protocol::security::{QuotaEntity, QuotaKey, QuotaName};

use super::fixture::Enforcing;
use crate::harness::{Connect, NewTopicBuilder, batch_of, until};

#[test]
fn all_cores_share_a_quota_and_removing_it_ends_the_waits() {
    let fixture = Enforcing::start("");
    let set_rate = |rate| {
        let everybody = QuotaEntity::default().with_user(QuotaName::Default);
        let changes = [(QuotaKey::ProducerByteRate, rate)];
        fixture
            .runtime
            .block_on(fixture.admin.alter_quotas(&everybody, &changes))
            .unwrap();
    };
    set_rate(Some(1000.0));
    let mut clients = [0, 1].map(|shard| fixture.broker.connect_to_shard(shard));
    let topic = clients[0].create_topic(NewTopicBuilder::new("orders", 1));
    // The second batch is within the quota, unless the first counts too.
    for (sent, bytes) in [200_000, 1].into_iter().enumerate() {
        clients[sent].send_produce(Acks::All, topic, 0, &batch_of(["x".repeat(bytes).as_str()]));
        // Panics if the produce's response comes before a fetch's.
        until(|| clients[sent].read_all(topic, 0).len() > sent);
        clients[sent].topic("orders");
    }
    assert_eq!(
        fixture
            .broker
            .metrics()
            .total("corelog_throttled_seconds_total"),
        199.0
    );
    set_rate(None);
    for client in &mut clients {
        assert!(client.receive().is_some());
    }
}

#[test]
fn a_throttled_batch_expires_at_the_delivery_timeout() {
    let fixture = Enforcing::start("");
    let mut client = fixture.broker.connect();
    client.create_topic(NewTopicBuilder::new("orders", 1));
    let config = ClientConfig::new()
        .set("bootstrap.servers", fixture.broker.native().to_string())
        .set("linger.ms", 0)
        .set("compression.type", "none")
        .set("request.timeout.ms", 1000)
        .set("delivery.timeout.ms", 1200);
    fixture.runtime.block_on(async {
        let everybody = QuotaEntity::default().with_user(QuotaName::Default);
        let changes = [(QuotaKey::ProducerByteRate, Some(1000.0))];
        fixture
            .admin
            .alter_quotas(&everybody, &changes)
            .await
            .unwrap();
        let producer = Producer::new(&config).await.unwrap();
        // The quota delays its acknowledgement for half a minute.
        let value = "x".repeat(30_000);
        let delivery = producer.send(ProducerRecord::to("orders").value(&value));
        let error = delivery.await.unwrap().await.unwrap_err();
        assert!(
            matches!(error, ProduceError::DeliveryTimeout { .. }),
            "{error}"
        );
        assert_eq!(producer.metrics().buffered_bytes, 0);
    });
}
