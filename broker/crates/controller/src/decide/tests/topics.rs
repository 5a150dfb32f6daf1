//! The creation and deletion of topics.

use super::*;

#[test]
fn a_topic_takes_the_brokers_defaults() {
    let image = image_of_brokers(&[1]);
    let (image, outcomes) = create(&image, &[topic("orders")]);
    let created = outcomes[0].as_ref().unwrap();
    assert_eq!((created.partitions, created.replication_factor), (3, 1));
    assert_eq!(created.configs.len(), TopicConfig::KEYS.len());
    let topic = image.topic("orders").unwrap();
    assert_eq!(topic.id, created.id);
    assert_eq!(topic.partitions.len(), 3);
    for partition in &topic.partitions {
        assert_eq!(partition.leader, Some(BrokerId::new(1)));
        assert_eq!(partition.replicas[..], [BrokerId::new(1)]);
        assert_eq!(partition.in_sync_replicas[..], [BrokerId::new(1)]);
        assert_eq!(partition.leader_epoch, LeaderEpoch::ZERO);
    }
}

#[test]
fn a_topics_settings_are_checked_and_stored_in_kafkas_spelling() {
    let image = image_of_brokers(&[1]);
    let with = |pairs: &[(&str, &str)]| configured("orders", pairs);
    let (next, outcomes) = create(&image, &[with(&[("segment.bytes", "2 MiB")])]);
    let orders = next.topic("orders").unwrap();
    assert_eq!(orders.configs["segment.bytes"], "2097152");
    assert_eq!(orders.config.segment_bytes, ByteSize::mib(2));
    let described = &outcomes[0].as_ref().unwrap().configs;
    let described = described
        .iter()
        .find(|c| c.name == "segment.bytes")
        .unwrap();
    assert_eq!(described.source, ValueSource::Topic);

    let (_, outcomes) = create(&image, &[with(&[("segment.bytes", "1")])]);
    let (code, message) = rejection(&outcomes[0]);
    assert_eq!(code, ErrorCode::InvalidConfig);
    assert_eq!(
        message,
        "`segment.bytes` cannot be `1`: it must be a number of bytes from 16384 to 2147483647"
    );
    let (_, outcomes) = create(&image, &[with(&[("segment.size", "1")])]);
    assert_eq!(
        rejection(&outcomes[0]),
        (
            ErrorCode::InvalidConfig,
            "`segment.size` is not a topic setting; did you mean `segment.ms`?"
        )
    );
    let twice = with(&[("segment.ms", "1"), ("segment.ms", "1")]);
    let (_, outcomes) = create(&image, &[twice]);
    assert_eq!(rejection(&outcomes[0]).0, ErrorCode::InvalidRequest);
}

#[test]
fn one_rejected_topic_does_not_stop_the_others() {
    let image = image_of_brokers(&[1]);
    let (image, _) = create(&image, &[topic("taken"), topic("a.b")]);
    let (next, outcomes) = create(
        &image,
        &[
            topic("taken"),
            topic("a/b"),
            topic("a_b"),
            topic("fine"),
            topic("twice"),
            topic("twice"),
        ],
    );
    assert_eq!(
        rejection(&outcomes[0]),
        (ErrorCode::TopicAlreadyExists, "topic `taken` exists")
    );
    assert_eq!(rejection(&outcomes[1]).0, ErrorCode::InvalidTopicException);
    assert_eq!(
        rejection(&outcomes[2]),
        (
            ErrorCode::InvalidTopicException,
            "topic `a_b` collides with topic `a.b`: metrics do not tell `.` from `_`"
        )
    );
    assert!(outcomes[3].is_ok());
    assert_eq!(rejection(&outcomes[4]).0, ErrorCode::InvalidRequest);
    assert_eq!(rejection(&outcomes[5]).0, ErrorCode::InvalidRequest);
    assert_eq!(next.topics().len(), 3);

    for partitions in [0, -1, 101, i32::MAX] {
        let (_, outcomes) = create(&image, &[topic_of("many", partitions)]);
        assert_rejected(&outcomes[0], ErrorCode::InvalidPartitions, "1 to 100");
    }
    let (_, outcomes) = create(&image, &[topic("x.y"), topic("x_y")]);
    assert!(outcomes[0].is_ok());
    assert_eq!(rejection(&outcomes[1]).0, ErrorCode::InvalidTopicException);
}

#[test]
fn the_cluster_holds_a_bounded_number_of_partitions() {
    let image = image_of_brokers(&[1]);
    let (next, outcomes) = create(
        &image,
        &[topic_of("a", 100), topic_of("b", 51), topic_of("c", 50)],
    );
    assert!(outcomes[0].is_ok() && outcomes[2].is_ok());
    assert_rejected(
        &outcomes[1],
        ErrorCode::PolicyViolation,
        "`partitions.max` (150)",
    );
    let (_, outcomes) = create(&next, &[topic_of("d", 1)]);
    assert_eq!(rejection(&outcomes[0]).0, ErrorCode::PolicyViolation);
}

#[test]
fn a_replication_factor_needs_the_brokers_and_the_feature_level() {
    let replicated = |factor| NewTopic {
        replication_factor: Some(factor),
        ..topic("orders")
    };
    let (_, outcomes) = create(&image_of_brokers(&[1, 2, 3]), &[replicated(3)]);
    assert_eq!(
        rejection(&outcomes[0]),
        (
            ErrorCode::InvalidReplicationFactor,
            "replication factor 3 needs feature level 2, and the cluster is at 1: when all nodes run this version, \
             `corelog cluster upgrade --finalize` raises it"
        )
    );
    let (_, outcomes) = create(&image_of_brokers(&[1, 2]), &[replicated(3)]);
    assert!(
        rejection(&outcomes[0])
            .1
            .ends_with("add brokers, or ask for 2")
    );
    let (_, outcomes) = create(&image_of_brokers(&[7]), &[replicated(0)]);
    assert_eq!(
        rejection(&outcomes[0]).0,
        ErrorCode::InvalidReplicationFactor
    );
}

#[test]
fn validating_changes_nothing() {
    let image = image_of_brokers(&[1]);
    let command = Command::CreateTopics {
        topics: vec![topic("orders")],
        validate_only: true,
    };
    let (next, outcome) = run(&image, &command);
    assert_eq!(next, image);
    let Outcome::CreateTopics(outcomes) = outcome else {
        panic!("{outcome:?}");
    };
    let created = outcomes[0].as_ref().unwrap();
    assert_eq!((created.id, created.partitions), (TopicId::ZERO, 3));
}

#[test]
fn no_topic_is_deleted_while_that_is_disabled() {
    let (image, _) = create(&image_of_brokers(&[1]), &[topic("a")]);
    let rules = ControllerConfig::from(&BrokerConfig {
        delete_topic_enable: false,
        ..BrokerConfig::default()
    });
    let command = Command::DeleteTopics {
        topics: vec![TopicSelector::Name("a".to_owned())],
    };
    let decision = decide_under(&rules, &image, &command);
    assert!(decision.records.is_empty());
    let Outcome::DeleteTopics(outcomes) = &decision.outcome else {
        panic!("{decision:?}");
    };
    assert_eq!(rejection(&outcomes[0]).0, ErrorCode::TopicDeletionDisabled);
}

#[test]
fn topics_are_deleted_by_name_or_id() {
    let (image, _) = create(&image_of_brokers(&[1]), &[topic("a"), topic("b")]);
    let (a, b) = (image.topic("a").unwrap().id, image.topic("b").unwrap().id);
    let unknown = TopicId::from_bytes([200; 16]);
    let command = Command::DeleteTopics {
        topics: vec![
            TopicSelector::Name("a".to_owned()),
            TopicSelector::Id(b),
            TopicSelector::Id(a),
            TopicSelector::Name("c".to_owned()),
            TopicSelector::Id(unknown),
        ],
    };
    let (next, outcome) = run(&image, &command);
    let Outcome::DeleteTopics(outcomes) = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!(outcomes[0].as_ref().unwrap().id, a);
    assert_eq!(outcomes[1].as_ref().unwrap().name, "b");
    assert_eq!(rejection(&outcomes[2]).0, ErrorCode::InvalidRequest);
    assert_eq!(
        rejection(&outcomes[3]),
        (ErrorCode::UnknownTopicOrPartition, "there is no topic `c`")
    );
    assert_eq!(rejection(&outcomes[4]).0, ErrorCode::UnknownTopicId);
    assert_eq!(next.topics().len(), 0);
    assert!(next.is_deleted(a) && next.is_deleted(b));

    let forget = Command::ForgetDeletedTopics {
        through_offset: next.offset,
    };
    let (forgotten, _) = run(&next, &forget);
    assert!(!forgotten.is_deleted(a));
    let (same, _) = run(&forgotten, &forget);
    assert_eq!(
        same.offset, forgotten.offset,
        "nothing to forget, nothing written"
    );
}

#[test]
fn the_topic_of_transactions_stays_and_stays_durable() {
    let (image, _) = create(&image_of_brokers(&[1]), &[topic(TRANSACTIONS_TOPIC)]);
    let own = image.topic(TRANSACTIONS_TOPIC).unwrap();
    let alter = |name, value| AlterTopic {
        name: TRANSACTIONS_TOPIC.to_owned(),
        changes: config_changes(&[(name, Some(value))]),
    };
    assert!(check_internal(own, &alter("segment.ms", "60000")).is_ok());
    for (name, value) in [("durability", "written"), ("cleanup.policy", "delete")] {
        let checked = check_internal(own, &alter(name, value));
        assert_eq!(rejection(&checked).0, ErrorCode::InvalidTopicException);
    }
    let by_name = TopicSelector::Name(TRANSACTIONS_TOPIC.to_owned());
    assert_eq!(delete_topics(&image, &[by_name]).records, []);
}
