//! Encodes broker registrations. Each version appends fields to the previous one.

use super::RecordError;
use crate::fields::{Reader, Writer};
use crate::{BrokerRegistration, DirectoryId, FeatureLevels, Incarnation, KafkaPorts};

/// The oldest version that can encode `broker`, so a version 1 record is rewritten as version 1.
pub(super) fn version(broker: &BrokerRegistration) -> u8 {
    if broker.draining || broker.stopping {
        return 3;
    }
    let as_version_1 = BrokerRegistration {
        broker_epoch: broker.broker_epoch,
        ..BrokerRegistration::new(broker.id, &broker.host, broker.port, broker.shards)
    };
    if *broker == as_version_1 { 1 } else { 2 }
}

pub(super) fn write_registration(broker: &BrokerRegistration, out: &mut Writer<'_>) {
    out.i32(broker.id.get());
    out.i64(broker.broker_epoch);
    out.u16(broker.shards);
    out.u16(broker.port);
    out.text(&broker.host);
    if version(broker) == 1 {
        return;
    }
    out.bytes(&broker.incarnation.get().to_le_bytes());
    out.bytes(broker.directory.as_bytes());
    out.u8(broker.fenced.into());
    out.u16(broker.features.lowest);
    out.u16(broker.features.highest);
    out.u16(broker.peer_port);
    out.text(&broker.peer_host);
    out.u8(broker.rack.is_some().into());
    if let Some(rack) = &broker.rack {
        out.text(rack);
    }
    out.count(broker.kafka.as_ref().map_or(0, |kafka| kafka.ports.len()));
    if let Some(kafka) = broker.kafka.as_ref().filter(|it| !it.ports.is_empty()) {
        for port in &kafka.ports {
            out.u16(*port);
        }
        out.u8(kafka.per_shard.into());
        out.text(&kafka.host);
    }
    out.configs(&broker.topic_defaults);
    if version(broker) == 3 {
        out.u8(broker.draining.into());
        out.u8(broker.stopping.into());
    }
}

pub(super) fn read_registration(
    version: u8,
    body: &mut Reader<'_>,
) -> Result<BrokerRegistration, RecordError> {
    let id = body.broker("broker id")?;
    let broker_epoch = body.i64("broker epoch")?;
    let shards = body.u16("number of shards")?;
    if shards == 0 {
        return Err(RecordError::OutOfRange {
            what: "number of shards",
            found: 0,
        });
    }
    let port = body.u16("port")?;
    let mut broker = BrokerRegistration::new(id, &body.text("host")?, port, shards);
    broker.broker_epoch = broker_epoch;
    if version == 1 {
        return Ok(broker);
    }
    broker.incarnation = Incarnation::new(u64::from_le_bytes(body.array("incarnation")?));
    broker.directory = DirectoryId::from_bytes(body.array("directory id")?);
    broker.fenced = body.flag("fenced flag")?;
    broker.features = FeatureLevels {
        lowest: body.u16("lowest feature level")?,
        highest: body.u16("highest feature level")?,
    };
    broker.peer_port = body.u16("port for brokers")?;
    broker.peer_host = body.text("host for brokers")?;
    if body.flag("rack flag")? {
        broker.rack = Some(body.text("rack")?);
    }
    let nodes = body.count("number of Kafka's ports", 2)?;
    if nodes > 0 {
        let ports = (0..nodes).map(|_| body.u16("Kafka's port"));
        broker.kafka = Some(KafkaPorts {
            ports: ports.collect::<Result<_, _>>()?,
            per_shard: body.flag("flag for a node a shard")?,
            host: body.text("Kafka's host")?,
        });
    }
    broker.topic_defaults = body.configs()?;
    if version == 3 {
        broker.draining = body.flag("draining flag")?;
        broker.stopping = body.flag("stopping flag")?;
    }
    Ok(broker)
}
