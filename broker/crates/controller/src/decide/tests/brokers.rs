use corelog_metadata::{
    DirectoryId, FeatureLevels, Incarnation, KafkaPorts, encode_record, topic_defaults_of,
};

use super::*;
use crate::decide::brokers::{self, RegistrationError, fence, register_standalone, unfence};

/// The registration of a broker's incarnation number `start`.
pub(super) fn started(id: i32, start: u64) -> BrokerRegistration {
    BrokerRegistration {
        incarnation: Incarnation::new(start),
        directory: DirectoryId::from_bytes([id as u8; 16]),
        ..BrokerRegistration::new(BrokerId::new(id), "h", 9190, 2)
    }
}

fn on_a_new_disk(id: i32) -> BrokerRegistration {
    BrokerRegistration {
        directory: DirectoryId::from_bytes([99; 16]),
        ..started(id, 9)
    }
}

fn register(
    image: &MetadataImage,
    broker: BrokerRegistration,
) -> Result<Vec<MetadataRecord>, RegistrationError> {
    brokers::register(image, broker, None)
}

fn registered(image: &MetadataImage, broker: BrokerRegistration) -> MetadataImage {
    image.apply(&register(image, broker).unwrap()).unwrap()
}

fn unfenced(image: &MetadataImage, id: i32) -> MetadataImage {
    image.apply(&unfence(image, BrokerId::new(id))).unwrap()
}

pub(super) fn fenced(image: &MetadataImage, id: i32) -> MetadataImage {
    image.apply(&fence(image, &[BrokerId::new(id)])).unwrap()
}

pub(super) fn cluster_of(brokers: impl IntoIterator<Item = BrokerRegistration>) -> MetadataImage {
    let empty = MetadataImage::empty(BrokerDefaults::default());
    brokers.into_iter().fold(empty, |image, broker| {
        let id = broker.id.get();
        unfenced(&registered(&image, broker), id)
    })
}

/// Brokers 1 to 3, each with one partition of `orders`.
fn three() -> MetadataImage {
    let image = cluster_of([1, 2, 3].map(|id| started(id, 1)));
    create(&image, &[topic("orders")]).0
}

/// The leader of each partition of `orders`, -1 for none, and its epoch.
fn leaders(image: &MetadataImage) -> Vec<(i32, i32)> {
    let partitions = image.topic("orders").unwrap().partitions.iter();
    let leaders = partitions.map(|it| (BrokerId::to_sentinel(it.leader), it.leader_epoch.get()));
    leaders.collect()
}

fn unregister(
    image: &MetadataImage,
    id: i32,
    abandon_partitions: bool,
) -> (MetadataImage, Result<usize, TopicError>) {
    let command = Command::UnregisterBroker {
        id: BrokerId::new(id),
        abandon_partitions,
    };
    match run(image, &command) {
        (image, Outcome::UnregisterBroker(outcome)) => (image, outcome),
        (_, other) => panic!("{other:?}"),
    }
}

#[test]
fn a_fenced_broker_takes_only_its_own_partitions_away_and_brings_them_back() {
    let gone = fenced(&three(), 2);
    assert_eq!(leaders(&gone), [(1, 0), (-1, 1), (3, 0)]);
    assert_eq!(gone.live_brokers().count(), 2);
    assert_eq!(fence(&gone, &[BrokerId::new(2)]), []);
    let waiting = &gone.topic("orders").unwrap().partitions[1];
    assert_eq!(waiting.in_sync_replicas[..], [BrokerId::new(2)]);

    let back = unfenced(&gone, 2);
    assert_eq!(leaders(&back), [(1, 0), (2, 2), (3, 0)]);
    assert_eq!(unfence(&back, BrokerId::new(2)), []);
    assert_eq!(unfence(&back, BrokerId::new(4)), []);
}

#[test]
fn a_new_incarnation_leads_nothing_until_it_is_unfenced() {
    // The broker restarts before it is fenced.
    let image = registered(&three(), started(2, 2));
    assert_eq!(leaders(&image), [(1, 0), (-1, 1), (3, 0)]);
    let broker = &image.brokers[&BrokerId::new(2)];
    assert_eq!((broker.fenced, broker.broker_epoch), (true, image.offset));

    let image = unfenced(&image, 2);
    assert_eq!(leaders(&image), [(1, 0), (2, 2), (3, 0)]);
    assert_eq!(
        register(&image, started(2, 2)),
        Ok(Vec::new()),
        "a late repetition"
    );
}

#[test]
fn a_standalone_broker_starts_with_one_small_record() {
    let many = topic_of("orders", 100);
    let (image, _) = create(&image_of_brokers(&[1]), &[many]);
    let [record] = &register_standalone(&image, started(1, 2))[..] else {
        panic!("one record does it");
    };
    let mut bytes = Vec::new();
    encode_record(record, &mut bytes);
    assert!(bytes.len() < 100, "{} bytes", bytes.len());
    let image = image.apply([record]).unwrap();
    assert_eq!(leaders(&image), [(1, 1); 100]);
    assert_eq!(image.cluster_defaults(), None);
}

#[test]
fn a_broker_that_is_left_alone_fences_the_others() {
    let image = fenced(&three(), 1);
    let image = image
        .apply(&register_standalone(&image, started(1, 2)))
        .unwrap();
    assert_eq!(leaders(&image), [(1, 2), (-1, 1), (-1, 1)]);
    assert_eq!(image.live_brokers().count(), 1);
}

#[test]
fn an_id_that_a_live_broker_uses_is_rejected() {
    let rejected = register(&three(), on_a_new_disk(2)).unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "broker id 2 is in use by h:9190, which is alive: give this broker another `broker.id`"
    );
}

/// A broker's disk is lost. The empty replacement must not be mistaken for it, and the operator
/// must be able to recover.
#[test]
fn an_empty_disk_gets_an_old_id_only_when_its_partitions_were_given_up() {
    let (image, _) = create(&three(), &[topic(OFFSETS_TOPIC)]);
    let image = fenced(&image, 2);
    let rejected = register(&image, on_a_new_disk(2)).unwrap_err().to_string();
    assert!(
        rejected.contains("2 partitions of `__consumer_offsets`, `orders`"),
        "{rejected}"
    );
    assert!(
        rejected.contains("corelog broker remove 2 --abandon-partitions"),
        "{rejected}"
    );
    let (same, outcome) = unregister(&image, 2, false);
    assert!(rejection(&outcome).1.contains("--abandon-partitions"));
    assert_eq!(same, image);

    let (image, outcome) = unregister(&image, 2, true);
    assert_eq!(outcome, Ok(2));
    assert_eq!(leaders(&image), [(1, 0), (1, 2), (3, 0)]);
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        assert_eq!(partition.replicas[..], [partition.leader.unwrap()]);
        assert_eq!(partition.in_sync_replicas, partition.replicas);
    }
    let image = unfenced(&registered(&image, on_a_new_disk(2)), 2);
    assert_eq!(leaders(&image), [(1, 0), (1, 2), (3, 0)]);
}

#[test]
fn a_broker_that_holds_nothing_may_change_its_disk_or_go() {
    let image = unfenced(&registered(&three(), started(4, 1)), 4);
    for abandon in [false, true] {
        let outcome = unregister(&image, 4, abandon).1;
        assert_eq!(
            rejection(&outcome),
            (
                ErrorCode::InvalidRequest,
                "broker 4 is running: stop it first"
            )
        );
    }
    let image = fenced(&image, 4);
    assert!(register(&image, on_a_new_disk(4)).is_ok());
    let (image, outcome) = unregister(&image, 4, false);
    assert_eq!((outcome, image.brokers.len()), (Ok(0), 3));
    let outcome = unregister(&image, 4, false).1;
    assert_eq!(rejection(&outcome).0, ErrorCode::BrokerIdNotRegistered);
}

#[test]
fn partitions_are_not_abandoned_while_nobody_could_take_them() {
    let image = [1, 2, 3]
        .into_iter()
        .fold(three(), |image, id| fenced(&image, id));
    let (same, outcome) = unregister(&image, 1, true);
    assert!(rejection(&outcome).1.starts_with("no broker is live"));
    assert_eq!(same, image);
}

#[test]
fn a_broker_that_does_not_fit_the_others_is_rejected() {
    let (image, other) = (three(), BrokerId::new(1));
    let as_two_nodes = BrokerRegistration {
        kafka: Some(KafkaPorts {
            host: "h".to_owned(),
            ports: vec![9092, 9093],
            per_shard: true,
        }),
        ..started(0, 1)
    };
    let taken = RegistrationError::NodeIdTaken { other, node: 1 };
    assert_eq!(register(&image, as_two_nodes), Err(taken));
    let much_newer = BrokerRegistration {
        features: FeatureLevels {
            lowest: 2,
            highest: 3,
        },
        ..started(4, 1)
    };
    assert_eq!(
        register(&image, much_newer),
        Err(RegistrationError::IncompatibleVersions { other })
    );
}

/// A registration whose static config has this default segment size.
fn with_segments(id: i32, start: u64, mib: u64) -> (BrokerRegistration, BrokerDefaults) {
    let mut config = BrokerConfig {
        broker_id: BrokerId::new(id),
        ..BrokerConfig::default()
    };
    config.topic_defaults.segment_bytes = ByteSize::mib(mib);
    let broker = BrokerRegistration {
        topic_defaults: topic_defaults_of(&config),
        ..started(id, start)
    };
    (broker, BrokerDefaults::from(&config))
}

#[test]
fn the_clusters_defaults_are_the_first_brokers_until_all_have_others() {
    let in_force = |image: &MetadataImage| image.topic_defaults().segment_bytes;
    let (newcomer, its_defaults) = with_segments(1, 1, 7);
    let image = cluster_of([with_segments(2, 1, 5).0, newcomer]);
    assert_eq!(in_force(&image), ByteSize::mib(5));
    let records = image.to_records();
    let there =
        MetadataImage::from_records(image.offset, image.epoch, &records, its_defaults).unwrap();
    assert_eq!(
        (in_force(&there), there.digest()),
        (ByteSize::mib(5), image.digest())
    );
    assert_eq!(there.overridden_defaults(), ["log.segment.bytes=5242880"]);

    let image = registered(&image, with_segments(1, 2, 9).0);
    assert_eq!(in_force(&image), ByteSize::mib(5));
    let image = registered(&image, with_segments(2, 2, 9).0);
    assert_eq!(in_force(&image), ByteSize::mib(9));
    let image = registered(&registered(&image, started(1, 3)), started(2, 3));
    assert_eq!(in_force(&image), TopicConfig::default().segment_bytes);
}

/// A version 1 registration does not include the topic defaults.
#[test]
fn a_broker_from_before_clusters_keeps_its_defaults_when_another_registers_first() {
    let image = registered(&image_of_brokers(&[1]), with_segments(2, 1, 7).0);
    let image = registered(&image, with_segments(3, 1, 7).0);
    assert_eq!(image.cluster_defaults(), None);
    let image = registered(&image, with_segments(1, 1, 5).0);
    assert_eq!(image.topic_defaults().segment_bytes, ByteSize::mib(5));
}

#[test]
fn what_is_set_for_another_broker_is_checked_and_goes_with_it() {
    let owner = SettingsOwner::Broker(BrokerId::new(3));
    let set = |image: &MetadataImage, owner: &SettingsOwner, name, value| {
        let owners = vec![AlterSettings {
            owner: owner.clone(),
            changes: config_changes(&[(name, Some(value))]),
        }];
        let command = Command::AlterSettings {
            owners,
            validate_only: false,
        };
        run(image, &command).0
    };
    let (least, most) = (
        "log.cleaner.min.compaction.lag.ms",
        "log.cleaner.max.compaction.lag.ms",
    );
    let image = set(&three(), &owner, least, "2000");
    assert_eq!(image.settings(&owner).len(), 1);
    for contradicting in [&owner, &SettingsOwner::AllBrokers] {
        assert_eq!(set(&image, contradicting, most, "1000"), image);
    }
    let (image, _) = unregister(&fenced(&image, 3), 3, true);
    assert!(image.settings(&owner).is_empty());
}

#[test]
fn commands_and_their_outcomes_cross_between_brokers_unchanged() {
    fn crossed<T: serde::Serialize + serde::de::DeserializeOwned>(sent: &T) -> T {
        corelog_peer::decode(&rmp_serde::to_vec_named(sent).unwrap()).unwrap()
    }
    let configured = NewTopic {
        configs: vec![("retention.ms".to_owned(), "1000".to_owned())],
        assignment: Some(vec![vec![BrokerId::new(2)]]),
        ..topic("orders")
    };
    let command = Command::CreateTopics {
        topics: vec![configured, topic("a/b")],
        validate_only: false,
    };
    let image = cluster_of([with_segments(1, 1, 5).0, started(2, 1)]);
    let (_, outcome) = run(&image, &command);
    assert_eq!((crossed(&command), crossed(&outcome)), (command, outcome));
    assert_eq!(crossed(&started(1, 1)), started(1, 1));
}
