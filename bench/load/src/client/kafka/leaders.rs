//! Waits for the leaders of a new topic. Kafka responds to CreateTopics before the metadata reaches
//! every broker, so requests briefly fail with retriable errors.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::Offset;
use rdkafka::ClientContext;
use rdkafka::client::Client;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

/// Retry backoff.
const STEP: Duration = Duration::from_millis(10);

/// Waits until each partition has a leader that serves it.
pub(super) fn wait_for_leaders(
    client: &Client<impl ClientContext>,
    topic: &str,
    partitions: i32,
    timeout: Duration,
) -> Result<()> {
    let deadline = Instant::now() + timeout;
    for partition in 0..partitions {
        let left = deadline.saturating_duration_since(Instant::now());
        end_of(client, topic, partition, left)?;
    }
    Ok(())
}

/// Requests a partition's end offset from its leader.
pub(super) fn end_of(
    client: &Client<impl ClientContext>,
    topic: &str,
    partition: i32,
    timeout: Duration,
) -> Result<Offset> {
    let deadline = Instant::now() + timeout;
    let left = || deadline.saturating_duration_since(Instant::now());
    loop {
        match client.fetch_watermarks(topic, partition, left()) {
            Ok((_, end)) => return Ok(Offset::new(end)),
            Err(error) if passes(&error) && !left().is_zero() => {
                thread::sleep(STEP);
                // librdkafka caches the missing leader until a metadata refresh. The next attempt
                // shows the result.
                let _asked = client.fetch_metadata(Some(topic), left());
            }
            Err(error) => {
                return Err(error).with_context(|| {
                    format!("the leader of {topic}-{partition} does not tell its end")
                });
            }
        }
    }
}

/// Whether the same request may succeed later: those of Kafka's retriable errors that have to do
/// with leaders.
fn passes(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{
        BrokerNotAvailable, BrokerTransportFailure, FencedLeaderEpoch, LeaderNotAvailable,
        NetworkException, NotLeaderForPartition, OffsetNotAvailable, ReplicaNotAvailable,
        RequestTimedOut, UnknownLeaderEpoch, UnknownPartition, UnknownTopic,
        UnknownTopicOrPartition,
    };
    matches!(
        error.rdkafka_error_code(),
        Some(
            BrokerNotAvailable
                | BrokerTransportFailure
                | FencedLeaderEpoch
                | LeaderNotAvailable
                | NetworkException
                | NotLeaderForPartition
                | OffsetNotAvailable
                | ReplicaNotAvailable
                | RequestTimedOut
                | UnknownLeaderEpoch
                | UnknownPartition
                | UnknownTopic
                | UnknownTopicOrPartition
        )
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rdkafka::admin::AdminClient;
    use rdkafka::client::DefaultClientContext;
    use rdkafka::mocking::MockCluster;
    use rdkafka::producer::DefaultProducerContext;
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::super::config;
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// librdkafka's own broker for tests, with a topic of two partitions.
    fn cluster() -> MockCluster<'static, DefaultProducerContext> {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("new", 2, 1).unwrap();
        cluster
    }

    fn client(
        cluster: &MockCluster<'_, DefaultProducerContext>,
    ) -> AdminClient<DefaultClientContext> {
        config(&cluster.bootstrap_servers()).create().unwrap()
    }

    /// Kafka 4.4 reports a leader at once, which then rejects the first requests.
    #[test]
    fn a_leader_that_does_not_know_yet_that_it_leads_is_asked_again() {
        let cluster = cluster();
        let rejection = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
        cluster.request_errors(RDKafkaApiKey::ListOffsets, &[rejection; 20]);
        wait_for_leaders(client(&cluster).inner(), "new", 2, TIMEOUT).unwrap();
    }

    #[test]
    fn a_partition_without_a_leader_is_waited_for() {
        let cluster = cluster();
        cluster.partition_leader("new", 1, None).unwrap();
        let client = client(&cluster);
        end_of(client.inner(), "new", 0, TIMEOUT).unwrap();
        let soon = Duration::from_millis(300);
        let error = end_of(client.inner(), "new", 1, soon).unwrap_err();
        assert!(error.to_string().contains("new-1"), "{error:#}");
        thread::scope(|scope| {
            let waits = scope.spawn(|| wait_for_leaders(client.inner(), "new", 2, TIMEOUT));
            cluster.partition_leader("new", 1, Some(1)).unwrap();
            waits.join().unwrap().unwrap();
        });
    }

    #[test]
    fn an_error_that_does_not_pass_is_reported_at_once() {
        let cluster = cluster();
        let rejection = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
        cluster.request_errors(RDKafkaApiKey::ListOffsets, &[rejection; 2]);
        let began = Instant::now();
        end_of(client(&cluster).inner(), "new", 0, TIMEOUT).unwrap_err();
        assert!(began.elapsed() < TIMEOUT / 2);
    }
}
