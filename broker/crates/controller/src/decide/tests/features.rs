use corelog_metadata::command::Reassignment;
use corelog_metadata::encode_record;

use super::brokers::{cluster_of, fenced, started};
use super::fixture::{Fixture, id, ids, t0};
use super::*;
use crate::decide::brokers::{RegistrationError, fence, register, unfence};

const FINALIZE: Command = Command::Finalize {
    level: None,
    validate_only: false,
};

type Step<'a> = &'a dyn Fn(&MetadataImage) -> Vec<MetadataRecord>;

fn upgraded(id: i32, start: u64) -> BrokerRegistration {
    BrokerRegistration {
        features: FeatureLevels::OWN,
        ..started(id, start)
    }
}

fn rejection_of(outcome: Outcome) -> String {
    match outcome {
        Outcome::Finalize(Err(error)) | Outcome::Drain(Err(error)) => error.message,
        Outcome::Reassign(mut outcomes) => outcomes.remove(0).unwrap_err().message,
        other => panic!("{other:?}"),
    }
}

/// A level 1 build reads record kinds up to 17 in version 1, and registrations also in version 2.
#[test]
fn at_level_1_nothing_is_written_that_the_previous_version_cannot_read() {
    let image = cluster_of([upgraded(1, 1), upgraded(2, 1), started(3, 1)]);
    let (mut image, _) = create(&image, &[topic("t"), topic(OFFSETS_TOPIC)]);
    let abandon = Command::UnregisterBroker {
        id: id(1),
        abandon_partitions: true,
    };
    let steps: [Step<'_>; 7] = [
        &|image| fence(image, &[id(2)]),
        &|image| register(image, upgraded(2, 2), None).unwrap(),
        &|image| unfence(image, id(2)),
        &|image| grow_internal_topics(&rules(), image, &PlacerInputs::default()),
        &|image| fence(image, &[id(1)]),
        &|image| decide_under(&rules(), image, &abandon).records,
        &|image| rebalance(image, &[]),
    ];
    for step in steps {
        let records = step(&image);
        image = image.apply(&records).unwrap();
        for record in records.iter().chain(&image.to_records()) {
            let mut bytes = Vec::new();
            encode_record(record, &mut bytes);
            assert!(matches!(bytes[8..10], [..=17, 1] | [3, 2]), "{record:?}");
        }
    }
    assert_eq!(image.brokers.len(), 2);
}

#[test]
fn at_level_1_moves_are_rejected_with_the_remedy_where_they_are_asked_for() {
    let (image, _) = create(&cluster_of([upgraded(1, 1), upgraded(2, 1)]), &[topic("t")]);
    let respond = |command| outcome_below_feature_level(&BrokerConfig::default(), &image, command);
    let reassign = Command::Reassign {
        partitions: vec![Reassignment {
            partition: t0(),
            replicas: Some(ids(&[2])),
        }],
        may_change_factor: true,
        pins: PinChange::Pin,
        validate_only: false,
    };
    let drain = Command::Drain {
        broker: id(1),
        drain: Drain::Leaders,
        validate_only: false,
    };
    for command in [&reassign, &drain] {
        let summary = rejection_of(respond(command).unwrap());
        assert!(
            summary.contains("`corelog cluster upgrade --finalize`"),
            "{summary}"
        );
    }
    assert_eq!(
        respond(&FINALIZE),
        None,
        "only the controller raises the level"
    );
}

#[test]
fn the_level_rises_only_when_every_node_knows_it_and_never_falls() {
    let image = fenced(&cluster_of([upgraded(1, 1), started(2, 1)]), 2);
    assert!(rejection_of(run(&image, &FINALIZE).1).starts_with("node 2 runs a version"));

    let (image, _) = create(
        &cluster_of([upgraded(1, 1), upgraded(2, 1)]),
        &[topic(OFFSETS_TOPIC)],
    );
    for dedicated in [None, Some(FeatureLevels::default())] {
        let members = [(id(1), None), (id(9), dedicated)];
        let decision = decide(
            &rules(),
            &image,
            &PlacerInputs::default(),
            &members,
            &FINALIZE,
            &mut || TopicId::ZERO,
        );
        assert!(rejection_of(decision.outcome).starts_with("node 9"));
    }
    let (image, outcome) = run(&image, &FINALIZE);
    assert_eq!(
        (outcome, image.feature_level),
        (Outcome::Finalize(Ok(8)), 8)
    );
    assert_eq!(
        image.topic(OFFSETS_TOPIC).unwrap().partitions[0]
            .adding
            .len(),
        1
    );
    assert_eq!(run(&image, &FINALIZE).0, image);
    for (level, summary) in [(1, "cannot go back"), (9, "there is no feature level 9")] {
        let (level, validate_only) = (Some(level), false);
        assert!(
            rejection_of(
                run(
                    &image,
                    &Command::Finalize {
                        level,
                        validate_only
                    }
                )
                .1
            )
            .contains(summary)
        );
    }
}

#[test]
fn a_broker_of_the_previous_version_does_not_register_at_level_2() {
    let rejection_of = register(&Fixture::of(1).image, started(2, 1), None);
    assert_eq!(
        rejection_of,
        Err(RegistrationError::LevelUnknown { level: 2 })
    );
}
