//! Named listeners: the registration of feature level 4.

use corelog_config::{BrokerConfig, ListenAddress};

use super::*;

fn ports(host: &str) -> KafkaPorts {
    KafkaPorts {
        host: host.to_owned(),
        ports: vec![9092, 9093],
        per_shard: true,
    }
}

fn unnamed() -> BrokerRegistration {
    BrokerRegistration {
        incarnation: Incarnation::new(7),
        directory: DirectoryId::from_bytes([0xd1; 16]),
        kafka: Some(ports("in")),
        ..BrokerRegistration::new(BrokerId::new(2), "b", 9190, 2)
    }
}

fn named() -> BrokerRegistration {
    BrokerRegistration {
        kafka_listeners: [
            ("IN".to_owned(), ports("in")),
            ("OUT".to_owned(), ports("out")),
        ]
        .into(),
        native_listeners: [("OUT".to_owned(), ListenAddress::new("out", 9290))].into(),
        ..unnamed()
    }
}

#[test]
fn records_have_the_bytes_of_the_fixture() {
    assert_as_in_fixture(
        include_str!("../../../../fixtures/metadata_records_level_4.hex"),
        vec![(
            "broker_registered",
            MetadataRecord::BrokerRegistered(named()),
        )],
    );
}

#[test]
fn brokers_with_and_without_names_serve_each_others_clients() {
    assert_eq!(unnamed().kafka_listener(Some("OUT")), Some(&ports("in")));
    assert_eq!(named().kafka_listener(None), Some(&ports("in")));
    assert_eq!(named().kafka_listener(Some("OUT")), Some(&ports("out")));
    assert_eq!(named().kafka_listener(Some("OTHER")), None);
    assert_eq!(named().native_listener(Some("OUT")), ("out", 9290));
    assert_eq!(named().native_listener(Some("OTHER")), ("b", 9190));
}

#[test]
fn below_level_4_a_broker_registers_one_listener_without_its_name() {
    let config = BrokerConfig::default();
    assert_eq!(named().at_level(LISTENERS_LEVEL, &config), Ok(named()));
    let rejected = named().at_level(COMPARISON_LEVEL, &config).unwrap_err();
    assert!(rejected.to_string().contains("--finalize"));
    let mut one = named();
    one.kafka_listeners.remove("OUT");
    assert_eq!(one.at_level(COMPARISON_LEVEL, &config), Ok(unnamed()));
}
