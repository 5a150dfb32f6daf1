//! A transaction whose broker is fenced for a while.

use corelog_metadata::PartitionChange;

use super::*;

impl Broker {
    /// All partitions get this leader.
    async fn elect(&self, leader: Option<BrokerId>) {
        let image = self.router.image();
        let changed = image.topics().map(|topic| {
            let change = |(partition, _)| PartitionChange {
                leader: Some(leader),
                ..PartitionChange::of(partition)
            };
            let changes = topic.indexed_partitions().map(change).collect();
            MetadataRecord::PartitionsChanged {
                id: topic.id,
                changes,
            }
        });
        let image = image.apply(&changed.collect::<Vec<_>>()).unwrap();
        self.shard.0.apply(Arc::new(image), None).await;
    }
}

#[test]
fn an_open_transaction_is_reloaded_when_its_broker_leads_again() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let broker = Broker::start(&disk, 1).await;
        let producer = broker.init("id").await.unwrap();
        broker.write("id", producer, "a").await;
        broker.elect(None).await;
        assert_eq!(broker.shard.0.coordinators.transactions().stats().open, 0);
        let rejection = broker.add_to_transaction("id", producer).await.unwrap_err();
        assert_eq!(rejection.code, ErrorCode::CoordinatorNotAvailable);
        broker.elect(Some(BROKER)).await;
        let listed = broker.router.list_transactions(|_| true).await.unwrap();
        assert_eq!(
            (listed[0].producer, listed[0].partitions.len()),
            (producer, BOTH.len())
        );
        broker.write("id", producer, "b").await;
    });
}
