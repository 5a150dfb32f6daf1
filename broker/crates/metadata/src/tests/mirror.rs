//! The record of a mirror, from feature level 7.

use super::*;

fn mirrored(promoted: Option<i32>) -> MetadataRecord {
    reversed(promoted, &[])
}

fn reversed(promoted: Option<i32>, ends: &[i64]) -> MetadataRecord {
    let mirror = Mirror {
        source: MirrorSource {
            cluster_id: "kafka".to_owned(),
            topic_id: TopicId::from_bytes([7; 16]),
        },
        epochs: MirrorEpochs {
            first: LeaderEpoch::new(1_000_004),
            promoted: promoted.map(LeaderEpoch::new),
        },
        reversed_ends: ends
            .iter()
            .copied()
            .map(corelog_protocol::Offset::new)
            .collect(),
    };
    MetadataRecord::MirrorChanged { id: TOPIC, mirror }
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_mirror.hex"),
        vec![
            ("created", mirrored(None)),
            ("promoted", mirrored(Some(1_000_009))),
            ("reversed", reversed(None, &[100, 0])),
        ],
    );
}

#[test]
fn the_record_raises_leader_epochs_once_and_outlasts_a_snapshot() {
    let empty = MetadataImage::empty(BrokerDefaults::default());
    let mut image = empty.apply(&[created(TOPIC, "orders", 2)]).unwrap();
    for (promoted, epoch) in [(None, 1_000_004), (Some(1_000_009), 1_000_009)] {
        image = image.apply(&[mirrored(promoted)]).unwrap();
        let topic = image.topic("orders").unwrap();
        assert!(
            topic
                .partitions
                .iter()
                .all(|it| it.leader_epoch.get() == epoch)
        );
        let again = empty.apply(&image.to_records()).unwrap();
        assert_eq!(again.topic("orders"), Some(topic));
    }
}
