//! Warnings that the controller logs for committed records that put data or availability at risk.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_config::{ListenAddress, host};
use corelog_metadata::{
    BrokerRegistration, MetadataImage, MetadataRecord, PartitionChange, SettingsOwner, TopicImage,
};
use corelog_security::SecurityRecord;

use super::decide::has_reports_of_majority;

/// `image` must already include `records`.
pub(super) fn of(records: &[MetadataRecord], image: &MetadataImage) -> Vec<String> {
    let minimum = |record: &MetadataRecord| match record {
        MetadataRecord::TopicCreated { id, .. } | MetadataRecord::TopicConfigChanged { id, .. } => {
            of_minimum(image.topic_by_id(*id).into_iter())
        }
        MetadataRecord::PartitionsChanged { id, changes }
            if changes.iter().any(|it| it.replicas.is_some()) =>
        {
            of_minimum(image.topic_by_id(*id).into_iter())
        }
        MetadataRecord::ClusterDefaultsChanged { .. }
        | MetadataRecord::SettingsChanged {
            owner: SettingsOwner::AllBrokers,
            ..
        } => of_minimum(image.topics()),
        _ => None,
    };
    let election = |record: &MetadataRecord| match record {
        MetadataRecord::PartitionsChanged { id, changes } => {
            of_unclean_elections(image.topic_by_id(*id)?, changes)
        }
        _ => None,
    };
    let minimums = records.iter().filter_map(minimum);
    let elections = records.iter().filter_map(election);
    let waits = records.iter().filter_map(|record| match record {
        MetadataRecord::PartitionsChanged { id, changes } => {
            of_absent_replicas(image, image.topic_by_id(*id)?, changes)
        }
        _ => None,
    });
    let addresses = records.iter().filter_map(|record| match record {
        MetadataRecord::BrokerRegistered(broker) => of_shared_address(image, broker),
        _ => None,
    });
    minimums
        .chain(elections)
        .chain(waits)
        .chain(addresses)
        .chain(records.iter().find_map(of_unenforced_quota))
        .collect()
}

fn of_unenforced_quota(record: &MetadataRecord) -> Option<String> {
    let MetadataRecord::Security(SecurityRecord::QuotaChanged { entity, key, value }) = record
    else {
        return None;
    };
    (value.is_some() && !key.is_enforced())
        .then(|| format!("{key} of {entity} is stored, but only byte rates are enforced"))
}

/// Fenced brokers count, because brokers that start together all register as fenced.
fn of_shared_address(image: &MetadataImage, broker: &BrokerRegistration) -> Option<String> {
    let own: BTreeSet<_> = advertised(broker).insert_all();
    let mut others = image.brokers.values().filter(|it| it.id != broker.id);
    others.find_map(|other| {
        let (host, port) = advertised(other).find(|it| own.contains(it))?;
        Some(format!(
            "brokers {} and {} both advertise {}, so clients reach only one of them: give each its own \
             address, in `advertised.listeners` or the other `advertised` settings",
            other.id, broker.id, ListenAddress::new(host, port)
        ))
    })
}

/// The addresses that clients are told, except wildcards, which stand for the address they reached.
fn advertised(broker: &BrokerRegistration) -> impl Iterator<Item = (String, u16)> {
    let kafka = broker.kafka.iter().chain(broker.kafka_listeners.values());
    let native = broker.native_listeners.values();
    kafka
        .flat_map(|it| it.ports.iter().map(move |port| (it.host.as_str(), *port)))
        .chain(native.map(|it| (it.host(), it.port())))
        .chain([(broker.host.as_str(), broker.port)])
        .filter(|(name, _)| !host::is_wildcard(name))
        .map(|(name, port)| (name.to_ascii_lowercase(), port))
}

/// Warns of partitions that are still leaderless although all live replicas have reported their
/// logs.
fn of_absent_replicas(
    image: &MetadataImage,
    topic: &TopicImage,
    changes: &[PartitionChange],
) -> Option<String> {
    let reported = changes.iter().filter(|it| it.log_reports.is_some());
    let mut offline = reported.filter_map(|change| {
        let state = topic.partition(change.partition)?;
        let mut live = state.replicas.iter().filter(|it| image.is_live(**it));
        let has_reports =
            !state.log_reports.is_empty() && live.all(|it| state.report_of(*it).is_some());
        (has_reports && !has_reports_of_majority(image, state)).then_some((change.partition, state))
    });
    let (index, state) = offline.next()?;
    let cause = match state
        .required_log_reporters()
        .find(|it| !image.is_live(*it))
    {
        Some(absent) => {
            format!("broker {absent} may hold records that the live replicas lack. Start it")
        }
        None => {
            "no replica that held all committed records can open its log. Repair or restore one"
                .to_owned()
        }
    };
    let others = match offline.count() {
        0 => String::new(),
        more => format!(", nor have {more} more of its topic"),
    };
    Some(format!(
        "{}-{index} has no leader{others}: {cause}, or accept the loss with `corelog topic elect --unclean`",
        topic.name
    ))
}

fn of_minimum<'a>(topics: impl Iterator<Item = &'a Arc<TopicImage>>) -> Option<String> {
    let mut strict = topics.filter_map(|topic| {
        let mut factors = topic.partitions.iter().map(|it| it.target().count());
        Some((
            &topic.name,
            factors.find(|it| topic.min_isr_requires_all(*it))?,
        ))
    });
    let (name, factor) = strict.next()?;
    let others = match strict.count() {
        0 => String::new(),
        more => format!(" and of {more} more"),
    };
    Some(format!(
        "`min.insync.replicas` asks for all {factor} replicas: one stopped broker stops all acks=all produces of \
         topic `{name}`{others}"
    ))
}

fn of_unclean_elections(topic: &TopicImage, changes: &[PartitionChange]) -> Option<String> {
    let mut unclean = changes.iter().filter(|it| it.is_recovering == Some(true));
    let first = format!("{}-{}", topic.name, unclean.next()?.partition);
    let partitions = match unclean.count() {
        0 => first,
        more => format!("{first} and {more} more of its topic"),
    };
    Some(format!(
        "an unclean election for {partitions}: acknowledged records that the new leader lacks are lost"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_metadata::{BrokerDefaults, KafkaPorts, PartitionImage};
    use corelog_protocol::{BrokerId, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_minimum_of_all_replicas_and_an_unclean_election_are_warned_of() {
        let id = TopicId::from_bytes([1; 16]);
        let minimum = |it: &str| [("min.insync.replicas".to_owned(), it.to_owned())].into();
        let created = |configs| MetadataRecord::TopicCreated {
            id,
            name: "t".to_owned(),
            internal: false,
            configs,
            partitions: vec![PartitionImage::with_replicas(&[1, 2, 3].map(BrokerId::new))],
        };
        let elected = MetadataRecord::PartitionsChanged {
            id,
            changes: vec![PartitionChange {
                is_recovering: Some(true),
                ..PartitionChange::of(PartitionIndex::ZERO)
            }],
        };
        let warnings = |records: &[MetadataRecord]| {
            let empty = MetadataImage::empty(BrokerDefaults::default());
            of(records, &empty.apply(records).unwrap())
        };
        assert!(warnings(&[created(minimum("2"))]).is_empty());
        let both = warnings(&[created(minimum("3")), elected]);
        assert!(both[0].contains("one stopped broker stops all"), "{both:?}");
        assert!(both[1].contains("unclean election for t-0"), "{both:?}");

        let shrunk = MetadataRecord::PartitionsChanged {
            id,
            changes: vec![PartitionChange {
                removing: Some([BrokerId::new(3)].into_iter().collect()),
                replicas: Some([1, 2, 3].map(BrokerId::new).into_iter().collect()),
                ..PartitionChange::of(PartitionIndex::ZERO)
            }],
        };
        let for_all = MetadataRecord::SettingsChanged {
            owner: SettingsOwner::AllBrokers,
            settings: minimum("3"),
        };
        for (configs, later) in [(minimum("2"), shrunk), ([].into(), for_all)] {
            let empty = MetadataImage::empty(BrokerDefaults::default());
            let records = [created(configs), later];
            let messages = of(&records[1..], &empty.apply(&records).unwrap());
            assert!(
                messages[0].contains("produces of topic `t`"),
                "{messages:?}"
            );
        }
    }

    #[test]
    fn an_address_that_two_brokers_advertise_is_warned_of() {
        let registered = |id, host: &str, port| {
            let mut broker = BrokerRegistration::new(BrokerId::new(id), &format!("b{id}"), 9190, 2);
            let outside = KafkaPorts {
                host: host.to_owned(),
                ports: vec![port, port + 1],
                per_shard: true,
            };
            broker.kafka_listeners.insert("OUTSIDE".to_owned(), outside);
            MetadataRecord::BrokerRegistered(broker)
        };
        let warnings = |one, other, port| {
            let records = [registered(1, one, 9092), registered(2, other, port)];
            let empty = MetadataImage::empty(BrokerDefaults::default());
            of(&records[1..], &empty.apply(&records).unwrap()).concat()
        };
        let shared = warnings("edge", "EDGE", 9093);
        assert!(
            shared.contains("1 and 2 both advertise edge:9093"),
            "{shared}"
        );
        assert_eq!(warnings("edge", "edge", 9094), "");
        assert_eq!(warnings("edge", "other", 9092), "");
        assert_eq!(warnings("0.0.0.0", "0.0.0.0", 9092), "");
    }
}
