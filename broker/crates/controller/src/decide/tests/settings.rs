//! The settings of topics, brokers, groups and client metrics.

use super::*;

fn alter_topic(
    image: &MetadataImage,
    name: &str,
    changes: &[(&str, Option<&str>)],
    validate_only: bool,
) -> (MetadataImage, Result<String, TopicError>) {
    let (name, changes) = (name.to_owned(), config_changes(changes));
    let command = Command::AlterTopicConfigs {
        topics: vec![AlterTopic { name, changes }],
        validate_only,
    };
    match run(image, &command) {
        (next, Outcome::AlterTopicConfigs(mut outcomes)) => (next, outcomes.remove(0)),
        (_, other) => panic!("{other:?}"),
    }
}

#[test]
fn settings_are_altered_one_by_one() {
    let orders = configured("orders", &[("segment.ms", "1000")]);
    let (image, _) = create(&image_of_brokers(&[1]), &[orders]);
    let (next, outcome) = alter_topic(
        &image,
        "orders",
        &[("retention.ms", Some("1h")), ("segment.ms", None)],
        false,
    );
    assert!(outcome.is_ok());
    let configs = &next.topic("orders").unwrap().configs;
    assert_eq!(configs.len(), 1);
    assert_eq!(configs["retention.ms"], "3600000");

    let (same, outcome) = alter_topic(&next, "orders", &[("retention.ms", Some("3600000"))], false);
    assert!(outcome.is_ok());
    assert_eq!(same.offset, next.offset, "no change, no record");

    let (same, outcome) = alter_topic(&next, "orders", &[("retention.ms", Some("5"))], true);
    assert!(outcome.is_ok());
    assert_eq!(same, next, "only validated");

    for (changes, code) in [
        (
            &[("retention.ms", Some("-2"))][..],
            ErrorCode::InvalidConfig,
        ),
        (&[("segment.size", None)], ErrorCode::InvalidConfig),
        (
            &[("segment.ms", None), ("segment.ms", None)],
            ErrorCode::InvalidRequest,
        ),
    ] {
        let (same, outcome) = alter_topic(&next, "orders", changes, false);
        assert_eq!(rejection(&outcome).0, code);
        assert_eq!(same, next);
    }
    let (_, outcome) = alter_topic(&next, "none", &[], false);
    assert_eq!(rejection(&outcome).0, ErrorCode::UnknownTopicOrPartition);
}

/// A conflict that an older version accepted stays, and does not block changes to other configs.
#[test]
fn settings_that_exclude_each_other_are_rejected_when_one_of_them_is_set() {
    let image = image_of_brokers(&[1]);
    let orders = |configs: &[(&str, &str)]| configured("orders", configs);
    let lags = [
        ("min.compaction.lag.ms", "2000"),
        ("max.compaction.lag.ms", "1000"),
    ];
    let (_, outcomes) = create(&image, &[orders(&lags)]);
    assert_rejected(
        &outcomes[0],
        ErrorCode::InvalidConfig,
        "`min.compaction.lag.ms`",
    );

    let alter = |image: &MetadataImage, changes: &[(&str, Option<&str>)]| {
        alter_topic(image, "orders", changes, false)
    };
    let (image, _) = create(&image, &[orders(&[("min.compaction.lag.ms", "2000")])]);
    let (same, outcome) = alter(&image, &[("max.compaction.lag.ms", Some("1000"))]);
    assert_eq!(rejection(&outcome).0, ErrorCode::InvalidConfig);
    assert_eq!(same, image);
    let both = [
        ("max.compaction.lag.ms", Some("1000")),
        ("min.compaction.lag.ms", None),
    ];
    let (_, outcome) = alter(&image, &both);
    assert!(outcome.is_ok(), "{outcome:?}");

    let old = MetadataRecord::TopicConfigChanged {
        id: image.topic("orders").unwrap().id,
        configs: lags
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    };
    let old = image.apply(&[old]).unwrap();
    let (_, outcome) = alter(&old, &[("flush.ms", Some("5"))]);
    assert!(outcome.is_ok(), "{outcome:?}");
    let (_, outcome) = alter(&old, &[("max.compaction.lag.ms", Some("1001"))]);
    assert!(outcome.is_err());
    let (_, outcome) = alter(&old, &[("max.compaction.lag.ms", None)]);
    assert!(outcome.is_ok(), "{outcome:?}");
}

#[test]
fn settings_of_brokers_groups_and_client_metrics_are_altered() {
    let image = image_of_brokers(&[1]);
    let alter = |owner: &SettingsOwner, changes: &[(&str, Option<&str>)]| Command::AlterSettings {
        owners: vec![AlterSettings {
            owner: owner.clone(),
            changes: config_changes(changes),
        }],
        validate_only: false,
    };
    let result = |outcome| match outcome {
        Outcome::AlterSettings(mut outcomes) => outcomes.remove(0),
        other => panic!("{other:?}"),
    };
    let group = SettingsOwner::Group("g".to_owned());
    let metrics = SettingsOwner::ClientMetrics("m".to_owned());
    for (owner, name, value, kept) in [
        (
            &SettingsOwner::AllBrokers,
            "log.retention.ms",
            "1h",
            "3600000",
        ),
        (&SettingsOwner::AllBrokers, "num.io.threads", "4", "4"),
        (&group, "consumer.session.timeout.ms", "50000", "50000"),
        (&metrics, "interval.ms", "1s", "1000"),
    ] {
        let (next, outcome) = run(&image, &alter(owner, &[(name, Some(value))]));
        assert_eq!(result(outcome), Ok(()));
        assert_eq!(next.settings(owner)[name], kept);
        let (next, outcome) = run(&next, &alter(owner, &[(name, None)]));
        assert_eq!(result(outcome), Ok(()));
        assert!(next.settings(owner).is_empty());
    }
    for (owner, name, value, code) in [
        (
            &SettingsOwner::AllBrokers,
            "data.dir",
            "/",
            ErrorCode::InvalidRequest,
        ),
        (
            &SettingsOwner::AllBrokers,
            "no.such",
            "1",
            ErrorCode::InvalidRequest,
        ),
        (
            &SettingsOwner::Broker(BrokerId::new(1)),
            "log.retention.ms",
            "long",
            ErrorCode::InvalidRequest,
        ),
        // Below the broker's minimum.
        (
            &group,
            "consumer.session.timeout.ms",
            "1000",
            ErrorCode::InvalidConfig,
        ),
        (
            &group,
            "consumer.heartbeat.interval.ms",
            "x",
            ErrorCode::InvalidConfig,
        ),
        (&metrics, "interval.ms", "1", ErrorCode::InvalidRequest),
    ] {
        let (same, outcome) = run(&image, &alter(owner, &[(name, Some(value))]));
        assert_eq!(result(outcome).unwrap_err().code, code, "{name}");
        assert_eq!(same, image);
    }
}

#[test]
fn defaults_of_brokers_must_agree_and_take_little_space() {
    const LEAST: &str = "log.cleaner.min.compaction.lag.ms";
    const MOST: &str = "log.cleaner.max.compaction.lag.ms";
    let image = image_of_brokers(&[1]);
    let (all, one) = (
        SettingsOwner::AllBrokers,
        SettingsOwner::Broker(BrokerId::new(1)),
    );
    let set = |owner: &SettingsOwner, name: &str, value: &str| AlterSettings {
        owner: owner.clone(),
        changes: config_changes(&[(name, Some(value))]),
    };
    let alter = |image: &MetadataImage, owners: Vec<AlterSettings>| {
        let command = Command::AlterSettings {
            owners,
            validate_only: false,
        };
        let (next, Outcome::AlterSettings(outcomes)) = run(image, &command) else {
            panic!("another outcome");
        };
        let code = |it: Result<(), TopicError>| it.err().map(|error| error.code);
        (next, outcomes.into_iter().map(code).collect::<Vec<_>>())
    };
    // The second change is validated against the first of the same request.
    let owners = vec![set(&all, LEAST, "2000"), set(&one, MOST, "1000")];
    let (next, codes) = alter(&image, owners);
    assert_eq!(codes, [None, Some(ErrorCode::InvalidRequest)]);
    // The broker was restarted with conflicting static configs. That must not block other changes.
    let contradicting = MetadataImage::empty(BrokerDefaults {
        topics: Arc::new(TopicConfig {
            max_compaction_lag_ms: Some(Duration::from_secs(1)),
            ..TopicConfig::default()
        }),
        ..BrokerDefaults::default()
    });
    let contradicting = contradicting.apply(&next.to_records()).unwrap();
    let (_, codes) = alter(&contradicting, vec![set(&all, "log.retention.ms", "5000")]);
    assert_eq!(codes, [None]);
    // A change rejected as too large does not count against later ones.
    let groups = |n: usize| SettingsOwner::Group(format!("g{n}"));
    let owners = (0..5_000).map(|n| set(&groups(n), "consumer.session.timeout.ms", "50000"));
    let (full, codes) = alter(&image, owners.collect());
    let kept = codes.iter().filter(|code| code.is_none()).count();
    assert!((1_000..5_000).contains(&kept), "{kept}");
    assert_eq!(codes[kept], Some(ErrorCode::PolicyViolation));
    let unset = AlterSettings {
        owner: groups(0),
        changes: config_changes(&[("consumer.session.timeout.ms", None)]),
    };
    let owners = vec![
        unset,
        set(&groups(4_999), "consumer.session.timeout.ms", "50000"),
    ];
    assert_eq!(
        alter(&full, owners).1,
        [None, None],
        "what is given up is free"
    );
}
