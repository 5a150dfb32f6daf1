//! Encodes broker registrations. Each version appends fields to the previous one.

use corelog_config::ListenAddress;
use corelog_types::{Field, put_count};

use super::RecordError;
use super::reader::Reader;
use crate::{BrokerRegistration, FeatureLevels, KafkaPorts};

/// The oldest version that can encode `broker`, so a version 1 record is rewritten as version 1.
pub(super) fn version(broker: &BrokerRegistration) -> u8 {
    if !broker.kafka_listeners.is_empty() || !broker.native_listeners.is_empty() {
        return 4;
    }
    if broker.draining || broker.stopping {
        return 3;
    }
    let as_version_1 = BrokerRegistration {
        broker_epoch: broker.broker_epoch,
        ..BrokerRegistration::new(broker.id, &broker.host, broker.port, broker.shards)
    };
    if *broker == as_version_1 { 1 } else { 2 }
}

pub(super) fn write_registration(broker: &BrokerRegistration, out: &mut Vec<u8>) {
    broker.id.put(out);
    broker.broker_epoch.put(out);
    broker.shards.put(out);
    broker.port.put(out);
    broker.host.put(out);
    if version(broker) == 1 {
        return;
    }
    broker.incarnation.put(out);
    broker.directory.put(out);
    broker.fenced.put(out);
    broker.features.lowest.put(out);
    broker.features.highest.put(out);
    broker.peer_port.put(out);
    broker.peer_host.put(out);
    broker.rack.put(out);
    write_ports(broker.kafka.as_ref(), out);
    broker.topic_defaults.put(out);
    if version(broker) >= 3 {
        broker.draining.put(out);
        broker.stopping.put(out);
    }
    if version(broker) >= 4 {
        put_count(broker.kafka_listeners.len(), out);
        for (name, ports) in &broker.kafka_listeners {
            name.put(out);
            write_ports(Some(ports), out);
        }
        put_count(broker.native_listeners.len(), out);
        for (name, address) in &broker.native_listeners {
            name.put(out);
            address.port().put(out);
            address.host().to_owned().put(out);
        }
    }
}

fn write_ports(kafka: Option<&KafkaPorts>, out: &mut Vec<u8>) {
    put_count(kafka.map_or(0, |kafka| kafka.ports.len()), out);
    if let Some(kafka) = kafka.filter(|it| !it.ports.is_empty()) {
        for port in &kafka.ports {
            port.put(out);
        }
        kafka.per_shard.put(out);
        kafka.host.put(out);
    }
}

pub(super) fn read_registration(
    version: u8,
    body: &mut Reader<'_>,
) -> Result<BrokerRegistration, RecordError> {
    let id = body.get("broker id")?;
    let broker_epoch = body.get::<i64>("broker epoch")?;
    let shards = body.get::<u16>("number of shards")?;
    if shards == 0 {
        return Err(RecordError::OutOfRange {
            what: "number of shards",
            found: 0,
        });
    }
    let port = body.get::<u16>("port")?;
    let host: String = body.get("host")?;
    let mut broker = BrokerRegistration::new(id, &host, port, shards);
    broker.broker_epoch = broker_epoch;
    if version == 1 {
        return Ok(broker);
    }
    broker.incarnation = body.get("incarnation")?;
    broker.directory = body.get("directory id")?;
    broker.fenced = body.get("fenced flag")?;
    broker.features = FeatureLevels {
        lowest: body.get::<u16>("lowest feature level")?,
        highest: body.get::<u16>("highest feature level")?,
    };
    broker.peer_port = body.get::<u16>("port for brokers")?;
    broker.peer_host = body.get("host for brokers")?;
    if body.get::<bool>("rack flag")? {
        broker.rack = Some(body.get("rack")?);
    }
    broker.kafka = read_ports(body)?;
    broker.topic_defaults = body.configs()?;
    if version >= 3 {
        broker.draining = body.get("draining flag")?;
        broker.stopping = body.get("stopping flag")?;
    }
    if version >= 4 {
        for _ in 0..body.count("number of Kafka listeners", 8)? {
            let name: String = body.get("listener's name")?;
            broker
                .kafka_listeners
                .extend(read_ports(body)?.map(|ports| (name, ports)));
        }
        for _ in 0..body.count("number of native listeners", 10)? {
            let name = body.get("listener's name")?;
            let port = body.get("listener's port")?;
            let host: String = body.get("listener's host")?;
            broker
                .native_listeners
                .insert(name, ListenAddress::new(host, port));
        }
    }
    Ok(broker)
}

fn read_ports(body: &mut Reader<'_>) -> Result<Option<KafkaPorts>, RecordError> {
    let nodes = body.count("number of Kafka's ports", 2)?;
    if nodes == 0 {
        return Ok(None);
    }
    let ports = (0..nodes).map(|_| body.get::<u16>("Kafka's port"));
    Ok(Some(KafkaPorts {
        ports: ports.collect::<Result<_, _>>()?,
        per_shard: body.get("flag for a node a shard")?,
        host: body.get("Kafka's host")?,
    }))
}
