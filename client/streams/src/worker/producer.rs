//! A worker's producer. It applies the topics' partitioners, because it alone knows when a sink has
//! got more partitions.

use corelog_client::{ConnectError, Producer};

use crate::instance::Instance;

pub(super) async fn connect(
    instance: &Instance,
    member_id: &str,
) -> Result<Producer, ConnectError> {
    let config = instance.settings.producer(member_id);
    let topics = instance
        .topology
        .topics()
        .iter()
        .zip(&instance.topics.by_id);
    let partitioners = Vec::from_iter(topics.filter_map(|(spec, topic)| {
        Some((topic.name.clone(), spec.special_partitioner()?.clone()))
    }));
    if partitioners.is_empty() {
        return Producer::new(&config).await;
    }
    Producer::with_optional_partitioner(&config, move |record, partitions| {
        let mut partitioners = partitioners.iter();
        let (_, partitioner) = partitioners.find(|(name, _)| **name == *record.topic)?;
        Some(partitioner.partition(record.key?, partitions))
    })
    .await
}
