//! Encodes and decodes metadata records. `broker/docs/metadata_log.md` shows the format.

mod demotion;
mod mirror;
mod partitions;
mod reader;
mod registration;
mod remote;
mod security;

use corelog_security::SecurityRecord;
use corelog_types::{Field, put_count};

use self::partitions::{
    read_changes, read_partitions, version_of_changes, version_of_partitions, write_changes,
    write_partitions,
};
use self::reader::Reader;
use self::registration::{read_registration, write_registration};
use super::{FeatureLevels, MetadataRecord, SettingsOwner};

/// Bytes before a record's body: length, CRC, kind, version.
const HEADER_BYTES: usize = 10;

/// Why a metadata record cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    #[error("the record ends {missing} bytes too early, in its {what}")]
    Truncated { what: &'static str, missing: usize },
    #[error("the record's checksum is {found:#010x}, but its bytes give {computed:#010x}")]
    Crc { found: u32, computed: u32 },
    #[error("the metadata record has the unknown type {found}")]
    UnknownKind { found: u8 },
    #[error(
        "the record has version {found}, which this broker does not read: it was written by a newer one"
    )]
    Version { found: u8 },
    #[error("the record's {what} is not UTF-8")]
    NotText { what: &'static str },
    #[error("the record's {what} cannot be {found}")]
    OutOfRange { what: &'static str, found: i64 },
    #[error("{count} bytes are left over after the record's last field")]
    LeftOver { count: usize },
}

#[derive(Clone, Copy)]
#[repr(u8)]
enum Kind {
    ClusterFormed = 1,
    ControllerStarted = 2,
    BrokerRegistered = 3,
    TopicCreated = 4,
    TopicDeleted = 5,
    TopicConfigChanged = 6,
    DeletedTopicsForgotten = 7,
    TopicTombstone = 8,
    ProducerIdsAllocated = 9,
    PartitionsAdded = 10,
    LeaderEpochsRaised = 11,
    SettingsChanged = 12,
    KafkaGroupPartitioning = 13,
    BrokerChanged = 14,
    BrokerRemoved = 15,
    PartitionsChanged = 16,
    ClusterDefaultsChanged = 17,
    FeatureLevelRaised = 18,
    BrokerDrained = 19,
    UserChanged = 20,
    UserRemoved = 21,
    AclAdded = 22,
    AclRemoved = 23,
    QuotaChanged = 24,
    SecurityChanged = 25,
    BrokerDemoted = 26,
    BalancedByDefault = 27,
    RemoteLogCreated = 28,
    RemoteLogChanged = 29,
    RemoteLogDropped = 30,
    RemoteLogForgotten = 31,
    RemoteIncarnation = 32,
    RemoteLease = 33,
    MirrorChanged = 34,
}

impl Kind {
    const ALL: [Self; 34] = [
        Self::ClusterFormed,
        Self::ControllerStarted,
        Self::BrokerRegistered,
        Self::TopicCreated,
        Self::TopicDeleted,
        Self::TopicConfigChanged,
        Self::DeletedTopicsForgotten,
        Self::TopicTombstone,
        Self::ProducerIdsAllocated,
        Self::PartitionsAdded,
        Self::LeaderEpochsRaised,
        Self::SettingsChanged,
        Self::KafkaGroupPartitioning,
        Self::BrokerChanged,
        Self::BrokerRemoved,
        Self::PartitionsChanged,
        Self::ClusterDefaultsChanged,
        Self::FeatureLevelRaised,
        Self::BrokerDrained,
        Self::UserChanged,
        Self::UserRemoved,
        Self::AclAdded,
        Self::AclRemoved,
        Self::QuotaChanged,
        Self::SecurityChanged,
        Self::BrokerDemoted,
        Self::BalancedByDefault,
        Self::RemoteLogCreated,
        Self::RemoteLogChanged,
        Self::RemoteLogDropped,
        Self::RemoteLogForgotten,
        Self::RemoteIncarnation,
        Self::RemoteLease,
        Self::MirrorChanged,
    ];

    /// The newest version of it that this code reads.
    fn newest_version(self) -> u8 {
        match self {
            Self::BrokerRegistered => 4,
            Self::TopicCreated | Self::PartitionsAdded | Self::PartitionsChanged => 7,
            Self::MirrorChanged => mirror::REVERSAL_VERSION,
            _ => 1,
        }
    }

    fn from_number(number: u8) -> Result<Self, RecordError> {
        Self::ALL
            .into_iter()
            .find(|kind| *kind as u8 == number)
            .ok_or(RecordError::UnknownKind { found: number })
    }
}

/// Appends the record's bytes to `out`.
pub fn encode_record(record: &MetadataRecord, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let kind = write_body(record, out);
    let version = match record {
        MetadataRecord::BrokerRegistered(broker) => registration::version(broker),
        MetadataRecord::TopicCreated { partitions, .. }
        | MetadataRecord::PartitionsAdded { partitions, .. } => version_of_partitions(partitions),
        MetadataRecord::PartitionsChanged { changes, .. } => version_of_changes(changes),
        MetadataRecord::MirrorChanged { mirror, .. } => mirror::version(mirror),
        _ => kind.newest_version(),
    };
    let length = u32::try_from(out.len() - start - HEADER_BYTES).expect("a record is below 4 GiB");
    let record = &mut out[start..];
    record[8] = kind as u8;
    record[9] = version;
    record[0..4].copy_from_slice(&length.to_le_bytes());
    let crc = record_crc(length, &record[8..]);
    record[4..8].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the record at the start of `bytes`, and also returns the remaining bytes.
pub fn decode_record(bytes: &[u8]) -> Result<(MetadataRecord, &[u8]), RecordError> {
    let mut header = Reader::new(bytes);
    let length = header.get::<u32>("length")?;
    let found = header.get::<u32>("checksum")?;
    // Borrows the body, so a corrupt length causes no allocation.
    let checked = header.bytes("body", 2 + length as usize)?;
    let computed = record_crc(length, checked);
    if found != computed {
        return Err(RecordError::Crc { found, computed });
    }
    let mut body = Reader::new(checked);
    let kind = Kind::from_number(body.get::<u8>("kind")?)?;
    let version = body.get::<u8>("version")?;
    if !(1..=kind.newest_version()).contains(&version) {
        return Err(RecordError::Version { found: version });
    }
    let record = read_body(kind, version, &mut body)?;
    match body.rest().len() {
        0 => Ok((record, header.rest())),
        count => Err(RecordError::LeftOver { count }),
    }
}

/// CRC-32C over the length and everything after the checksum.
fn record_crc(length: u32, checked: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length.to_le_bytes()), checked)
}

fn write_body(record: &MetadataRecord, out: &mut Vec<u8>) -> Kind {
    match record {
        MetadataRecord::ClusterFormed { cluster_id } => {
            cluster_id.put(out);
            Kind::ClusterFormed
        }
        MetadataRecord::ControllerStarted { epoch } => {
            epoch.put(out);
            Kind::ControllerStarted
        }
        MetadataRecord::BrokerRegistered(broker) => {
            write_registration(broker, out);
            Kind::BrokerRegistered
        }
        MetadataRecord::TopicCreated {
            id,
            name,
            internal,
            configs,
            partitions,
        } => {
            id.put(out);
            internal.put(out);
            name.put(out);
            configs.put(out);
            write_partitions(partitions, out);
            Kind::TopicCreated
        }
        MetadataRecord::TopicDeleted { id } => {
            id.put(out);
            Kind::TopicDeleted
        }
        MetadataRecord::TopicConfigChanged { id, configs } => {
            id.put(out);
            configs.put(out);
            Kind::TopicConfigChanged
        }
        MetadataRecord::DeletedTopicsForgotten { through_offset } => {
            through_offset.put(out);
            Kind::DeletedTopicsForgotten
        }
        MetadataRecord::TopicTombstone { id, deleted_at } => {
            id.put(out);
            deleted_at.put(out);
            Kind::TopicTombstone
        }
        MetadataRecord::KafkaGroupPartitioning => Kind::KafkaGroupPartitioning,
        MetadataRecord::ProducerIdsAllocated { next } => {
            next.put(out);
            Kind::ProducerIdsAllocated
        }
        MetadataRecord::PartitionsAdded {
            id,
            first,
            partitions,
        } => {
            id.put(out);
            first.put(out);
            write_partitions(partitions, out);
            Kind::PartitionsAdded
        }
        MetadataRecord::LeaderEpochsRaised { id, epochs } => {
            id.put(out);
            put_count(epochs.len(), out);
            for (partition, epoch) in epochs {
                partition.put(out);
                epoch.put(out);
            }
            Kind::LeaderEpochsRaised
        }
        MetadataRecord::SettingsChanged { owner, settings } => {
            write_owner(owner, out);
            settings.put(out);
            Kind::SettingsChanged
        }
        MetadataRecord::BrokerChanged { id, fenced } => {
            id.put(out);
            fenced.put(out);
            Kind::BrokerChanged
        }
        MetadataRecord::BrokerRemoved { id } => {
            id.put(out);
            Kind::BrokerRemoved
        }
        MetadataRecord::PartitionsChanged { id, changes } => {
            id.put(out);
            write_changes(changes, out);
            Kind::PartitionsChanged
        }
        MetadataRecord::ClusterDefaultsChanged { settings } => {
            settings.put(out);
            Kind::ClusterDefaultsChanged
        }
        MetadataRecord::FeatureLevelRaised { level } => {
            level.put(out);
            Kind::FeatureLevelRaised
        }
        MetadataRecord::BrokerDrained {
            id,
            draining,
            stopping,
        } => {
            id.put(out);
            draining.put(out);
            stopping.put(out);
            Kind::BrokerDrained
        }
        MetadataRecord::BrokerDemoted { id, demotion } => {
            id.put(out);
            demotion::write(demotion.as_ref(), out);
            Kind::BrokerDemoted
        }
        MetadataRecord::BalancedByDefault => Kind::BalancedByDefault,
        MetadataRecord::Security(record) => security::write(record, out),
        MetadataRecord::Remote(record) => remote::write(record, out),
        MetadataRecord::MirrorChanged { id, mirror } => {
            id.put(out);
            mirror::write(mirror, out);
            Kind::MirrorChanged
        }
    }
}

fn write_owner(owner: &SettingsOwner, out: &mut Vec<u8>) {
    match owner {
        SettingsOwner::AllBrokers => out.push(0),
        SettingsOwner::Broker(id) => {
            out.push(1);
            id.put(out);
        }
        SettingsOwner::Group(name) => {
            out.push(2);
            name.put(out);
        }
        SettingsOwner::ClientMetrics(name) => {
            out.push(3);
            name.put(out);
        }
    }
}

fn read_owner(body: &mut Reader<'_>) -> Result<SettingsOwner, RecordError> {
    Ok(match body.get::<u8>("kind of owner")? {
        0 => SettingsOwner::AllBrokers,
        1 => SettingsOwner::Broker(body.get("broker id")?),
        2 => SettingsOwner::Group(body.get("group")?),
        3 => SettingsOwner::ClientMetrics(body.get("name of client metrics")?),
        found => {
            return Err(RecordError::OutOfRange {
                what: "kind of owner",
                found: found.into(),
            });
        }
    })
}

fn read_body(
    kind: Kind,
    version: u8,
    body: &mut Reader<'_>,
) -> Result<MetadataRecord, RecordError> {
    Ok(match kind {
        Kind::ClusterFormed => MetadataRecord::ClusterFormed {
            cluster_id: body.get("cluster id")?,
        },
        Kind::ControllerStarted => MetadataRecord::ControllerStarted {
            epoch: body.get::<i32>("controller epoch")?,
        },
        Kind::BrokerRegistered => {
            MetadataRecord::BrokerRegistered(read_registration(version, body)?)
        }
        Kind::TopicCreated => {
            let id = body.get("topic id")?;
            let internal = body.get("internal flag")?;
            let name = body.get("topic name")?;
            MetadataRecord::TopicCreated {
                id,
                name,
                internal,
                configs: body.configs()?,
                partitions: read_partitions(version, body)?,
            }
        }
        Kind::TopicDeleted => MetadataRecord::TopicDeleted {
            id: body.get("topic id")?,
        },
        Kind::TopicConfigChanged => MetadataRecord::TopicConfigChanged {
            id: body.get("topic id")?,
            configs: body.configs()?,
        },
        Kind::DeletedTopicsForgotten => MetadataRecord::DeletedTopicsForgotten {
            through_offset: body.get::<i64>("offset")?,
        },
        Kind::TopicTombstone => MetadataRecord::TopicTombstone {
            id: body.get("topic id")?,
            deleted_at: body.get::<i64>("offset")?,
        },
        Kind::KafkaGroupPartitioning => MetadataRecord::KafkaGroupPartitioning,
        Kind::ProducerIdsAllocated => MetadataRecord::ProducerIdsAllocated {
            next: body.get("producer id")?,
        },
        Kind::PartitionsAdded => {
            let id = body.get("topic id")?;
            MetadataRecord::PartitionsAdded {
                id,
                first: body.get("first partition")?,
                partitions: read_partitions(version, body)?,
            }
        }
        Kind::LeaderEpochsRaised => {
            let id = body.get("topic id")?;
            let count = body.count("number of partitions", 8)?;
            let mut epochs = Vec::with_capacity(count);
            for _ in 0..count {
                let partition = body.get("partition")?;
                epochs.push((partition, body.get("leader epoch")?));
            }
            MetadataRecord::LeaderEpochsRaised { id, epochs }
        }
        Kind::SettingsChanged => MetadataRecord::SettingsChanged {
            owner: read_owner(body)?,
            settings: body.configs()?,
        },
        Kind::BrokerChanged => MetadataRecord::BrokerChanged {
            id: body.get("broker id")?,
            fenced: body.get("fenced flag")?,
        },
        Kind::BrokerRemoved => MetadataRecord::BrokerRemoved {
            id: body.get("broker id")?,
        },
        Kind::PartitionsChanged => MetadataRecord::PartitionsChanged {
            id: body.get("topic id")?,
            changes: read_changes(version, body)?,
        },
        Kind::ClusterDefaultsChanged => MetadataRecord::ClusterDefaultsChanged {
            settings: body.configs()?,
        },
        Kind::FeatureLevelRaised => match body.get::<u16>("feature level")? {
            level if FeatureLevels::OWN.contain(level) => {
                MetadataRecord::FeatureLevelRaised { level }
            }
            level => {
                return Err(RecordError::OutOfRange {
                    what: "feature level, for this version of the broker,",
                    found: level.into(),
                });
            }
        },
        Kind::BrokerDrained => MetadataRecord::BrokerDrained {
            id: body.get("broker id")?,
            draining: body.get("draining flag")?,
            stopping: body.get("stopping flag")?,
        },
        Kind::BrokerDemoted => MetadataRecord::BrokerDemoted {
            id: body.get("broker id")?,
            demotion: demotion::read(body)?,
        },
        Kind::BalancedByDefault => MetadataRecord::BalancedByDefault,
        Kind::UserChanged => security::read_user(body)?.into(),
        Kind::UserRemoved => MetadataRecord::Security(SecurityRecord::UserRemoved {
            name: body.get("user name")?,
        }),
        Kind::AclAdded => SecurityRecord::AclAdded(security::read_acl(body)?).into(),
        Kind::AclRemoved => SecurityRecord::AclRemoved(security::read_acl(body)?).into(),
        Kind::QuotaChanged => security::read_quota(body)?.into(),
        Kind::SecurityChanged => security::read_settings(body)?.into(),
        Kind::RemoteLogCreated => remote::read_created(body)?.into(),
        Kind::RemoteLogChanged => remote::read_changed(body)?.into(),
        Kind::RemoteLogDropped => remote::read_dropped(body)?.into(),
        Kind::RemoteLogForgotten => remote::read_forgotten(body)?.into(),
        Kind::RemoteIncarnation => remote::read_incarnation(body)?.into(),
        Kind::RemoteLease => remote::read_lease(body)?.into(),
        Kind::MirrorChanged => MetadataRecord::MirrorChanged {
            id: body.get("topic id")?,
            mirror: mirror::read(version, body)?,
        },
    })
}
