#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod added_partitions;
mod balance;
mod brokers;
mod demotions;
mod elections;
mod features;
mod fixture;
mod log_comparison;
mod mirrors;
mod moves;
mod pause;
mod placement;
mod producer_ids;
mod random;
mod remote;
mod security;
mod settings;
mod shards;
mod space;
mod topics;
mod undrain;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::{ByteSize, TopicConfig, ValueSource};
use corelog_metadata::command::{
    AlterSettings, AlterTopic, ConfigChange, CreatedTopic, MorePartitions, NewTopic, PinChange,
};
use corelog_metadata::{BrokerDefaults, BrokerRegistration, PartitionImage, SettingsOwner};
use corelog_protocol::{BrokerId, LeaderEpoch};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::topic_configs::check_internal;
use super::*;

fn rules() -> ControllerConfig {
    ControllerConfig {
        num_partitions: 3,
        topic_partitions_max: 100,
        partitions_max: 150,
        names_store: true,
        unix_millis: || remote::NOW_MS,
        ..ControllerConfig::from(&BrokerConfig::default())
    }
}

fn image_of_brokers(ids: &[i32]) -> MetadataImage {
    let records: Vec<MetadataRecord> = ids
        .iter()
        .map(|&id| {
            MetadataRecord::BrokerRegistered(BrokerRegistration::new(BrokerId::new(id), "h", 1, 2))
        })
        .collect();
    MetadataImage::empty(BrokerDefaults::default())
        .apply(&records)
        .unwrap()
}

/// Runs a command, checks that its records apply, and returns the next image.
fn run(image: &MetadataImage, command: &Command) -> (MetadataImage, Outcome) {
    run_with(image, &PlacerInputs::default(), command)
}

fn run_with(
    image: &MetadataImage,
    loads: &PlacerInputs,
    command: &Command,
) -> (MetadataImage, Outcome) {
    // Ids ascend, so that topics are visited in the order of their creation.
    let mut drawn = (image.offset as u128) << 32;
    let mut random = StdRng::seed_from_u64(image.offset as u64);
    let mut new_id = || {
        drawn += 1;
        TopicId::from_bytes(((drawn << 32) | u128::from(random.random::<u32>())).to_be_bytes())
    };
    let decision = decide(&rules(), image, loads, &[], command, &mut new_id);
    let next = image.apply(&decision.records).unwrap();
    (next, decision.outcome)
}

/// Decides without loads or members of the quorum, and applies nothing.
fn decide_under(rules: &ControllerConfig, image: &MetadataImage, command: &Command) -> Decision {
    let loads = PlacerInputs::default();
    decide(rules, image, &loads, &[], command, &mut || TopicId::ZERO)
}

fn create(
    image: &MetadataImage,
    topics: &[NewTopic],
) -> (MetadataImage, Vec<Result<CreatedTopic, TopicError>>) {
    let command = Command::CreateTopics {
        topics: topics.to_vec(),
        validate_only: false,
    };
    match run(image, &command) {
        (image, Outcome::CreateTopics(outcomes)) => (image, outcomes),
        (_, other) => panic!("{other:?}"),
    }
}

fn topic(name: &str) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        ..NewTopic::default()
    }
}

fn topic_of(name: &str, partitions: i32) -> NewTopic {
    NewTopic {
        partitions: Some(partitions),
        ..topic(name)
    }
}

fn configured(name: &str, configs: &[(&str, &str)]) -> NewTopic {
    let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
    NewTopic {
        configs: configs.iter().map(owned).collect(),
        ..topic(name)
    }
}

fn rejection<T: Debug>(outcome: &Result<T, TopicError>) -> (ErrorCode, &str) {
    let error = outcome.as_ref().unwrap_err();
    (error.code, &error.message)
}

#[track_caller]
fn assert_rejected(outcome: &Result<impl Debug, TopicError>, code: ErrorCode, part: &str) {
    let (found, message) = rejection(outcome);
    assert_eq!(found, code);
    assert!(message.contains(part), "{message}");
}

fn config_changes(changes: &[(&str, Option<&str>)]) -> Vec<ConfigChange> {
    let changes = changes.iter();
    changes
        .map(|(name, value)| ConfigChange {
            name: (*name).to_owned(),
            value: value.map(str::to_owned),
        })
        .collect()
}
