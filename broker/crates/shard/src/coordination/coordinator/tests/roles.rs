//! Group coordinators across fencing, unfencing and leader changes.

use corelog_metadata::{
    BrokerRegistration, Incarnation, MetadataRecord, PartitionChange, shard_of,
};
use corelog_protocol::{BrokerId, RouteHint};
use corelog_replica::partition::ReadFrom;
use corelog_runtime::{SimulatedDisk, spawn, timeout};
use corelog_types::{LEASE_DURATION, TopicPartition};

use super::*;

const OTHER: BrokerId = BrokerId::new(2);
const FIRST: TopicPartition = TopicPartition {
    topic_id: OFFSETS,
    partition: PartitionIndex::ZERO,
};

impl Broker {
    /// Applies all the records as a single image.
    async fn apply(&self, records: &[MetadataRecord]) {
        let image = self.router().image().apply(records).unwrap();
        self.shard.0.apply(Arc::new(image), None).await;
        self.shard.0.replicas.removals().wait_for_all().await;
    }

    /// Renews the shard's leader leases.
    fn voters_confirm(&self) {
        let offset = self.router().image().offset;
        self.shard.0.replicas.add_confirmation(now(), offset);
    }

    fn loads(&self) -> u64 {
        self.router().metrics().group_loads.get()
    }
}

fn changed(leader: Option<BrokerId>, replicas: &[BrokerId]) -> MetadataRecord {
    let change = |index| PartitionChange {
        leader: Some(leader),
        replicas: Some(replicas.into()),
        in_sync_replicas: Some(replicas.into()),
        ..PartitionChange::of(PartitionIndex::new(index))
    };
    MetadataRecord::PartitionsChanged {
        id: OFFSETS,
        changes: (0..PARTITIONS).map(change).collect(),
    }
}

fn other_registers() -> MetadataRecord {
    MetadataRecord::BrokerRegistered(BrokerRegistration::new(OTHER, "other", 1, 7))
}

/// With offset 42 committed for group 0.
fn simulate(test: impl AsyncFnOnce(Broker, SimulatedDisk)) {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let broker = Broker::start(Storage::simulated(disk.clone()))
            .await
            .unwrap();
        commit(&broker.router(), 0, 42).await.unwrap();
        test(broker, disk).await;
    });
}

#[test]
fn a_fenced_broker_keeps_its_records_and_reloads_them() {
    simulate(async |broker, _| {
        let router = broker.router();
        broker.apply(&[changed(None, &[BROKER])]).await;
        assert_eq!(broker.shard.0.coordinators.groups().stats(), (0, 0));
        assert_eq!(
            committed(&router, 0).await.unwrap_err().code,
            ErrorCode::CoordinatorNotAvailable
        );
        let rejected = router.describe(vec![FIRST]).await.remove(0);
        assert_eq!(
            (rejected.error_code(), rejected.hint),
            (ErrorCode::NotLeaderOrFollower, None)
        );
        assert!(rejected.result.unwrap_err().message.contains("no leader"));
        broker.apply(&[changed(Some(BROKER), &[BROKER])]).await;
        assert_eq!(committed(&router, 0).await, Ok(42));

        // The image in which it was fenced is skipped.
        sleep(Duration::from_secs(1)).await;
        let loads = broker.loads();
        broker
            .apply(&[changed(None, &[BROKER]), changed(Some(BROKER), &[BROKER])])
            .await;
        assert_eq!(committed(&router, 0).await, Ok(42));
        assert!(broker.loads() > loads);
        commit(&router, 0, 43).await.unwrap();
    });
}

#[test]
fn a_shard_leads_only_while_its_incarnation_is_registered() {
    let registered = |incarnation| {
        let registration = BrokerRegistration::new(BROKER, "simulated", 1, 1);
        MetadataRecord::BrokerRegistered(BrokerRegistration {
            incarnation,
            ..registration
        })
    };
    simulate(async |broker, _| {
        broker.apply(&[registered(Incarnation::new(8))]).await;
        let rejected = broker.router().describe(vec![FIRST]).await.remove(0);
        assert_eq!(rejected.error_code(), ErrorCode::NotLeaderOrFollower);
        assert!(committed(&broker.router(), 0).await.is_err());
        broker.apply(&[registered(INCARNATION)]).await;
        assert_eq!(committed(&broker.router(), 0).await, Ok(42));
    });
}

#[test]
fn a_demoted_coordinator_confirms_nothing() {
    simulate(async |broker, disk| {
        disk.stall();
        let router = broker.router();
        let waiting = spawn(async move { commit(&router, 0, 43).await });
        sleep(Duration::from_millis(10)).await;
        broker
            .apply(&[other_registers(), changed(Some(OTHER), &[BROKER, OTHER])])
            .await;
        disk.resume();
        assert_eq!(
            waiting.await.unwrap_err().code,
            ErrorCode::CoordinatorNotAvailable
        );
    });
}

/// The last commit is above the new leader's high watermark, but the previous leader may have
/// acknowledged it.
#[test]
fn groups_are_not_loaded_before_the_log_end_is_committed() {
    simulate(async |broker, _| {
        let both = [BROKER, OTHER];
        broker
            .apply(&[other_registers(), changed(Some(BROKER), &both)])
            .await;
        broker.voters_confirm();
        let router = broker.router();
        let waiting = spawn(async move { commit(&router, 0, 43).await });
        sleep(Duration::from_secs(1)).await;
        broker
            .apply(&[changed(Some(OTHER), &both), changed(Some(BROKER), &both)])
            .await;
        assert!(waiting.await.is_err(), "the follower has never answered");
        let router = broker.router();
        let mut asked = std::pin::pin!(committed(&router, 0));
        let rejection = loop {
            broker.voters_confirm();
            if let Ok(response) = timeout(LEASE_DURATION / 2, &mut asked).await {
                break response.unwrap_err();
            }
        };
        assert!(
            rejection.message.contains("not committed yet"),
            "{rejection:?}"
        );
        broker.apply(&[changed(Some(BROKER), &[BROKER])]).await;
        assert_eq!(committed(&broker.router(), 0).await, Ok(43));
    });
}

#[test]
fn files_go_with_the_replica_and_clients_to_the_leaders_shard() {
    simulate(async |broker, disk| {
        let storage = Storage::simulated(disk);
        let directory = format!("data/{OFFSETS_TOPIC}-0");
        let shard = shard_of(OFFSETS, FIRST.partition, None, 7);
        broker.apply(&[other_registers()]).await;
        for (replicas, has_files) in [(&[BROKER, OTHER][..], true), (&[OTHER], false)] {
            broker.apply(&[changed(Some(OTHER), replicas)]).await;
            let rejected = broker
                .router()
                .describe_producers(ReadFrom::Leader, vec![Ok(FIRST)])
                .await
                .remove(0);
            assert_eq!(rejected.error_code(), ErrorCode::NotLeaderOrFollower);
            assert_eq!(
                rejected.hint,
                Some(RouteHint {
                    broker: OTHER,
                    shard
                })
            );
            assert_eq!(
                storage.exists(Path::new(&directory)).await.unwrap(),
                has_files
            );
        }
    });
}
