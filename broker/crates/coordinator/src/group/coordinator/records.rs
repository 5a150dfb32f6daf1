//! Conversion between the state machines' records and Kafka's `__consumer_offsets` records.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::kafka::{
    ClassicMember, ClassicProtocol, ConsumerGroupMember, ConsumerGroupMetadata,
    CurrentMemberAssignment, GroupMetadata, GroupRecord, MemberState, OffsetCommit,
    RegularExpression, TargetAssignmentMetadata, TopicPartitions,
};
use corelog_protocol::{PartitionIndex, Timestamp, TopicId};
use corelog_types::{GroupId, MemberId};

use crate::group::classic;
use crate::group::consumer::{self, Change, Partitions, TopicPartition};

/// A replayed record, by the part of the group that it updates.
pub(super) enum Loaded<'a> {
    Offset {
        topic: &'a str,
        partition: PartitionIndex,
        value: Option<&'a OffsetCommit>,
    },
    Classic(classic::GroupRecord),
    Consumer(consumer::Record),
}

/// The record's group; `None` if its id is too long.
pub fn group_of(record: &GroupRecord) -> Option<GroupId> {
    let (GroupRecord::OffsetCommit { group_id, .. }
    | GroupRecord::GroupMetadata { group_id, .. }
    | GroupRecord::ConsumerGroupMetadata { group_id, .. }
    | GroupRecord::ConsumerGroupMember { group_id, .. }
    | GroupRecord::TargetAssignmentMetadata { group_id, .. }
    | GroupRecord::TargetAssignmentMember { group_id, .. }
    | GroupRecord::CurrentMemberAssignment { group_id, .. }
    | GroupRecord::RegularExpression { group_id, .. }) = record;
    GroupId::try_from(group_id.as_str()).ok()
}

/// Converts a replayed record. `None` if its member id is too long: Kafka allows longer ones.
pub(super) fn loaded<'a>(group_id: &GroupId, record: &'a GroupRecord) -> Option<Loaded<'a>> {
    let change = match record {
        GroupRecord::OffsetCommit {
            topic,
            partition,
            value,
            ..
        } => {
            return Some(Loaded::Offset {
                topic,
                partition: *partition,
                value: value.as_ref(),
            });
        }
        GroupRecord::GroupMetadata { value, .. } => {
            return Some(Loaded::Classic(classic::GroupRecord {
                group_id: group_id.clone(),
                metadata: value.as_ref().map(classic_metadata),
            }));
        }
        GroupRecord::ConsumerGroupMetadata { value, .. } => {
            Change::Group(value.map(|group| consumer::GroupMetadata {
                epoch: group.epoch,
                metadata_hash: group.metadata_hash,
            }))
        }
        GroupRecord::ConsumerGroupMember {
            member_id, value, ..
        } => Change::Member {
            member_id: member(member_id)?,
            value: value.as_ref().map(member_metadata),
        },
        GroupRecord::TargetAssignmentMetadata { value, .. } => {
            Change::Target(value.map(|target| consumer::TargetAssignmentMetadata {
                assignment_epoch: target.assignment_epoch,
            }))
        }
        GroupRecord::TargetAssignmentMember {
            member_id, value, ..
        } => Change::TargetOfMember {
            member_id: member(member_id)?,
            value: value.as_deref().map(partitions),
        },
        GroupRecord::CurrentMemberAssignment {
            member_id, value, ..
        } => Change::CurrentOfMember {
            member_id: member(member_id)?,
            value: value.as_ref().map(current_assignment),
        },
        GroupRecord::RegularExpression {
            regular_expression,
            value,
            ..
        } => Change::Pattern {
            pattern: regular_expression.clone(),
            value: value.as_ref().map(|resolved| consumer::ResolvedPattern {
                topics: resolved.topics.iter().cloned().insert_all(),
                version: resolved.version,
                timestamp_ms: resolved.timestamp.get(),
            }),
        },
    };
    Some(Loaded::Consumer(consumer::Record {
        group_id: group_id.clone(),
        change,
    }))
}

fn member(id: &str) -> Option<MemberId> {
    MemberId::try_from(id).ok()
}

fn member_metadata(member: &ConsumerGroupMember) -> consumer::MemberMetadata {
    consumer::MemberMetadata {
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.subscribed_topic_names.iter().cloned().insert_all(),
        subscribed_topic_regex: member.subscribed_topic_regex.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.server_assignor.clone(),
        classic: member.classic_protocols.as_ref().map(|protocols| {
            let protocols = protocols.iter().map(|protocol| classic::Protocol {
                name: protocol.name.clone(),
                metadata: protocol.metadata.clone(),
            });
            consumer::ClassicMember {
                session_timeout_ms: member.classic_session_timeout_ms,
                protocols: protocols.collect(),
            }
        }),
    }
}

fn current_assignment(current: &CurrentMemberAssignment) -> consumer::CurrentAssignment {
    consumer::CurrentAssignment {
        member_epoch: current.member_epoch,
        previous_member_epoch: current.previous_member_epoch,
        state: match current.state {
            MemberState::Stable => consumer::MemberState::Stable,
            MemberState::UnrevokedPartitions => consumer::MemberState::UnrevokedPartitions,
            // Treat an unknown state from a newer version the same way: reconciliation recomputes
            // it.
            MemberState::UnreleasedPartitions | MemberState::Unknown => {
                consumer::MemberState::UnreleasedPartitions
            }
        },
        assigned: partitions(&current.assigned_partitions),
        pending_revocation: partitions(&current.partitions_pending_revocation),
    }
}

fn partitions(topics: &[TopicPartitions]) -> Partitions {
    let topics = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| TopicPartition {
            topic_id: topic.topic_id,
            partition: *partition,
        })
    });
    topics.collect()
}

fn by_topic(partitions: &Partitions) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<TopicId, Vec<PartitionIndex>> = BTreeMap::new();
    for partition in partitions {
        let of_topic = topics.entry(partition.topic_id).or_default();
        of_topic.push(partition.partition);
    }
    let topics = topics.into_iter();
    topics
        .map(|(topic_id, partitions)| TopicPartitions {
            topic_id,
            partitions,
        })
        .collect()
}

fn classic_metadata(group: &GroupMetadata) -> classic::GroupMetadata {
    let members: Vec<classic::MemberMetadata> = group
        .members
        .iter()
        .filter_map(|recorded| Some((member(&recorded.member_id)?, recorded)))
        .map(|(member_id, recorded)| classic::MemberMetadata {
            member_id,
            instance_id: recorded.group_instance_id.clone(),
            client_id: recorded.client_id.clone(),
            client_host: recorded.client_host.clone(),
            rebalance_timeout: millis(recorded.rebalance_timeout_ms),
            session_timeout: millis(recorded.session_timeout_ms),
            subscription: recorded.subscription.clone(),
            assignment: recorded.assignment.clone(),
        })
        .collect();
    // If members were dropped, clear the leader to force a rebalance of their partitions.
    let are_all_here = members.len() == group.members.len();
    let leader = group.leader.as_deref().filter(|_| are_all_here);
    classic::GroupMetadata {
        protocol_type: Some(group.protocol_type.clone()).filter(|it| !it.is_empty()),
        generation: group.generation,
        protocol: group.protocol.clone(),
        leader: leader.and_then(member),
        state_timestamp: group.current_state_timestamp.map(Timestamp::get),
        members,
    }
}

fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::from(millis.max(0).unsigned_abs()))
}

fn in_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

pub(super) fn of_classic(record: &classic::GroupRecord) -> GroupRecord {
    let value = record.metadata.as_ref().map(|group| GroupMetadata {
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        generation: group.generation,
        protocol: group.protocol.clone(),
        leader: group.leader.as_ref().map(MemberId::to_string),
        current_state_timestamp: group.state_timestamp.map(Timestamp::new),
        members: group.members.iter().map(of_classic_member).collect(),
    });
    GroupRecord::GroupMetadata {
        group_id: record.group_id.to_string(),
        value,
    }
}

fn of_classic_member(member: &classic::MemberMetadata) -> ClassicMember {
    ClassicMember {
        member_id: member.member_id.to_string(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: in_millis(member.rebalance_timeout),
        session_timeout_ms: in_millis(member.session_timeout),
        subscription: member.subscription.clone(),
        assignment: member.assignment.clone(),
    }
}

pub(super) fn of_consumer(record: &consumer::Record) -> GroupRecord {
    let group_id = record.group_id.to_string();
    match &record.change {
        Change::Group(value) => GroupRecord::ConsumerGroupMetadata {
            group_id,
            value: value.map(|group| ConsumerGroupMetadata {
                epoch: group.epoch,
                metadata_hash: group.metadata_hash,
            }),
        },
        Change::Member { member_id, value } => GroupRecord::ConsumerGroupMember {
            group_id,
            member_id: member_id.to_string(),
            value: value.as_ref().map(of_member),
        },
        Change::Target(value) => GroupRecord::TargetAssignmentMetadata {
            group_id,
            value: value.map(|target| TargetAssignmentMetadata {
                assignment_epoch: target.assignment_epoch,
            }),
        },
        Change::TargetOfMember { member_id, value } => GroupRecord::TargetAssignmentMember {
            group_id,
            member_id: member_id.to_string(),
            value: value.as_ref().map(by_topic),
        },
        Change::CurrentOfMember { member_id, value } => GroupRecord::CurrentMemberAssignment {
            group_id,
            member_id: member_id.to_string(),
            value: value.as_ref().map(of_current),
        },
        Change::Pattern { pattern, value } => GroupRecord::RegularExpression {
            group_id,
            regular_expression: pattern.clone(),
            value: value.as_ref().map(|resolved| RegularExpression {
                topics: resolved.topics.iter().cloned().collect(),
                version: resolved.version,
                timestamp: Timestamp::new(resolved.timestamp_ms),
            }),
        },
    }
}

fn of_member(member: &consumer::MemberMetadata) -> ConsumerGroupMember {
    ConsumerGroupMember {
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.subscribed_topic_names.iter().cloned().collect(),
        subscribed_topic_regex: member.subscribed_topic_regex.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.server_assignor.clone(),
        classic_protocols: member.classic.as_ref().map(|classic| {
            let protocols = classic.protocols.iter().map(|protocol| ClassicProtocol {
                name: protocol.name.clone(),
                metadata: protocol.metadata.clone(),
            });
            protocols.collect()
        }),
        classic_session_timeout_ms: member
            .classic
            .as_ref()
            .map_or(0, |classic| classic.session_timeout_ms),
    }
}

fn of_current(current: &consumer::CurrentAssignment) -> CurrentMemberAssignment {
    CurrentMemberAssignment {
        member_epoch: current.member_epoch,
        previous_member_epoch: current.previous_member_epoch,
        state: match current.state {
            consumer::MemberState::Stable => MemberState::Stable,
            consumer::MemberState::UnrevokedPartitions => MemberState::UnrevokedPartitions,
            consumer::MemberState::UnreleasedPartitions => MemberState::UnreleasedPartitions,
        },
        assigned_partitions: by_topic(&current.assigned),
        partitions_pending_revocation: by_topic(&current.pending_revocation),
    }
}
