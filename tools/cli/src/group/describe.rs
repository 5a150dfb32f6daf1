//! `corelog group describe`: shows a group's members, offsets and lag.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::ExitCode;

use anyhow::anyhow;
use corelog_client::{
    Admin, AdminError, CommittedOffset, ConsumeError, GroupDescription, GroupMember, GroupState,
    Offset, OffsetQuery, ShareGroupDescription, TopicPartition,
};
use corelog_collections::InsertAll;
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::state_name;
use crate::args::Format;
use crate::cluster::AWAY;
use crate::existing;
use crate::groups::{self, Description, Kind};
use crate::output::{self, TextWriter};
use crate::replicas::records_between;
use crate::table::{Table, dash};

/// Maximum number of groups queried concurrently.
const GROUPS_AT_ONCE: usize = 32;

#[derive(Serialize)]
pub(crate) struct Described {
    group: String,
    kind: &'static str,
    state: &'static str,
    epoch: i32,
    assignment_epoch: i32,
    assignor: String,
    coordinator_broker: i32,
    coordinator_shard: u16,
    members: Vec<Member>,
    pub(crate) offsets: Vec<Progress>,
    /// Total lag. `None` if any partition has an unknown end offset or no committed offset.
    lag: Option<u64>,
}

#[derive(Serialize)]
struct Member {
    member_id: String,
    instance_id: Option<String>,
    rack_id: Option<String>,
    client_id: String,
    client_host: String,
    epoch: i32,
    topics: Vec<String>,
    topic_pattern: Option<String>,
    assigned: Vec<String>,
    target: Vec<String>,
}

/// A group's committed offset and lag in one partition.
#[derive(Serialize)]
pub(crate) struct Progress {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// For a share group, the start offset.
    pub(crate) committed: Option<i64>,
    leader_epoch: Option<i32>,
    metadata: Option<String>,
    /// The end of what is readable; none while the partition has no leader.
    pub(crate) end: Option<i64>,
    pub(crate) lag: Option<u64>,
    pub(crate) member_id: Option<String>,
}

pub(super) async fn run(
    admin: &Admin,
    names: &[String],
    format: Format,
) -> anyhow::Result<ExitCode> {
    let all: Vec<String>;
    let names = if names.is_empty() {
        let groups = groups::list(admin).await?;
        all = groups.into_iter().map(|group| group.group).collect();
        &all
    } else {
        names
    };
    let results = stream::iter(names)
        .map(async |name| match groups::describe(admin, name).await? {
            Description::Consumer(group) => progress_of(admin, group).await,
            Description::Share(group) => share_progress_of(admin, group).await,
        })
        .buffered(GROUPS_AT_ONCE)
        .collect::<Vec<_>>()
        .await;
    let (described, failures) = output::split(results);
    let (described, unknown): (Vec<Described>, Vec<_>) = described.into_iter().unzip();
    let mut code = existing::report(admin, &failures, format).await;
    for unknown in unknown.into_iter().flatten() {
        output::print_error(format, &unknown);
        code = ExitCode::FAILURE;
    }
    let printed = output::print(format, &described, |out| {
        described.iter().try_for_each(|group| group.write(out))
    });
    output::finish(printed, code)
}

/// Fetches a group's offsets and lag. The optional error explains missing values.
pub(crate) async fn progress_of(
    admin: &Admin,
    group: GroupDescription,
) -> Result<(Described, Option<anyhow::Error>), AdminError> {
    let committed = admin.group_offsets(&group.group).await?;
    let owners: BTreeMap<&TopicPartition, &str> = group
        .members
        .iter()
        .flat_map(|member| {
            let assigned = member.assigned.iter();
            assigned.map(|partition| (partition, member.member_id.as_str()))
        })
        .insert_all();
    let partitions: BTreeSet<&TopicPartition> =
        committed.keys().chain(owners.keys().copied()).insert_all();
    let ends = Ends::fetch(admin, partitions).await?;
    let offsets = Vec::from_iter(ends.offsets.iter().map(|(partition, end)| {
        let owner = owners.get(partition).copied();
        Progress::new(partition, committed.get(partition), *end, owner)
    }));
    let unknown = ends.error(&group.group);
    let described = Described {
        kind: Kind::Consumer(group.kind).name(),
        state: state_name(group.state),
        epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor: group.assignor,
        coordinator_broker: group.coordinator.0.get(),
        coordinator_shard: group.coordinator.1.get(),
        lag: offsets.iter().map(|it| it.lag).sum(),
        offsets,
        members: group.members.into_iter().map(Member::from).collect(),
        group: group.group,
    };
    Ok((described, unknown))
}

/// Like [`progress_of`]. The broker reports the lag, which omits the finished records above a
/// start offset.
async fn share_progress_of(
    admin: &Admin,
    group: ShareGroupDescription,
) -> Result<(Described, Option<anyhow::Error>), AdminError> {
    let assigned = group.members.iter().flat_map(|it| &it.assigned);
    let ends = Ends::fetch(admin, group.offsets.keys().chain(assigned).insert_all()).await?;
    let offsets = Vec::from_iter(ends.offsets.iter().map(|(partition, end)| {
        let known = group.offsets.get(partition);
        Progress {
            committed: known.map(|it| it.start_offset.get()),
            lag: known.and_then(|it| it.lag),
            ..Progress::new(partition, None, *end, None)
        }
    }));
    let unknown = ends.error(&group.group).or_else(|| {
        let without_lag = offsets
            .iter()
            .find(|it| it.committed.is_some() && it.lag.is_none())?;
        Some(anyhow!(
            "group {}: the lag of {}-{} is not known: its leader does not respond, or it was offline \
             when the group subscribed and awaits a member's heartbeat. If that lasts while the leader \
             serves and a member runs, the group's state is unreadable, and needs \
             `corelog group reset-offsets`",
            group.group,
            without_lag.topic,
            without_lag.partition
        ))
    });
    let described = Described {
        kind: Kind::Share.name(),
        state: state_name(group.state),
        epoch: group.epoch,
        assignment_epoch: group.epoch,
        assignor: groups::SHARE_ASSIGNOR.to_owned(),
        coordinator_broker: group.coordinator.0.get(),
        coordinator_shard: group.coordinator.1.get(),
        lag: offsets.iter().map(|it| it.lag).sum(),
        offsets,
        members: group.members.into_iter().map(Member::from).collect(),
        group: group.group,
    };
    Ok((described, unknown))
}

/// The end offsets of a group's partitions.
struct Ends<'a> {
    offsets: Vec<(&'a TopicPartition, Option<Offset>)>,
    /// The reason for each offset that is `None`.
    unknown: Vec<String>,
}

impl<'a> Ends<'a> {
    async fn fetch(
        admin: &Admin,
        partitions: BTreeSet<&'a TopicPartition>,
    ) -> Result<Self, AdminError> {
        let away = leaderless(admin, &partitions).await?;
        let queries: Vec<(TopicPartition, OffsetQuery)> = partitions
            .iter()
            .filter(|partition| !away.contains(partition))
            .map(|partition| ((*partition).clone(), OffsetQuery::Latest))
            .collect();
        let mut ends = admin.list_offsets_each(&queries).await;
        let mut offsets = Vec::with_capacity(partitions.len());
        let mut unknown: Vec<String> = away.iter().map(|it| format!("{it}: {AWAY}")).collect();
        for partition in partitions {
            let end = match ends.remove(partition) {
                Some(Ok(end)) => end.map(|end| end.offset),
                // Deleted a moment ago.
                Some(Err(ConsumeError::NoSuchPartition { .. })) => continue,
                // The other partitions can still be reported.
                Some(Err(error)) => {
                    unknown.push(error.to_string());
                    None
                }
                None => None,
            };
            offsets.push((partition, end));
        }
        Ok(Self { offsets, unknown })
    }

    fn error(&self, group: &str) -> Option<anyhow::Error> {
        let (first, count) = (self.unknown.first()?, self.unknown.len());
        Some(anyhow!(
            "group {group}: the end offset of {count} partitions is not known: {first}"
        ))
    }
}

/// The partitions without a leader, whose end offsets are not waited for.
async fn leaderless(
    admin: &Admin,
    partitions: &BTreeSet<&TopicPartition>,
) -> Result<BTreeSet<TopicPartition>, AdminError> {
    let topics: BTreeSet<&str> = partitions.iter().map(|it| &*it.topic).insert_all();
    let topics = Vec::from_iter(topics);
    let mut away = BTreeSet::new();
    for (topic, known) in topics.iter().zip(admin.list_partitions(&topics).await?) {
        let known = known.into_iter().flatten().filter(|it| it.leader.is_none());
        away.extend(known.map(|it| TopicPartition::new(*topic, it.partition)));
    }
    away.retain(|partition| partitions.contains(partition));
    Ok(away)
}

impl Progress {
    fn new(
        partition: &TopicPartition,
        committed: Option<&CommittedOffset>,
        end: Option<Offset>,
        owner: Option<&str>,
    ) -> Self {
        let offset = committed.map(|committed| committed.offset);
        Self {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            committed: offset.map(Offset::get),
            leader_epoch: committed.and_then(|it| it.leader_epoch).map(|it| it.get()),
            metadata: committed.map(|it| it.metadata.clone()),
            end: end.map(Offset::get),
            lag: offset
                .zip(end)
                .map(|(offset, end)| records_between(offset, end)),
            member_id: owner.map(str::to_owned),
        }
    }
}

impl From<GroupMember> for Member {
    fn from(member: GroupMember) -> Self {
        Self {
            assigned: shown(&member.assigned),
            target: shown(&member.target),
            member_id: member.member_id,
            instance_id: member.instance_id,
            rack_id: member.rack_id,
            client_id: member.client_id,
            client_host: member.client_host,
            epoch: member.epoch,
            topics: member.topic_names,
            topic_pattern: member.topic_pattern,
        }
    }
}

impl Member {
    fn write_unrevoked(&self, out: &mut TextWriter) -> io::Result<()> {
        let target: BTreeSet<&String> = self.target.iter().insert_all();
        let unrevoked = self.assigned.iter().filter(|it| !target.contains(it));
        match Vec::from_iter(unrevoked.map(String::as_str)).join(", ") {
            none if none.is_empty() => Ok(()),
            names => writeln!(out, "  {} has yet to revoke {names}", self.member_id),
        }
    }
}

fn shown(partitions: &[TopicPartition]) -> Vec<String> {
    partitions.iter().map(ToString::to_string).collect()
}

impl Described {
    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let assignor = match self.assignor.as_str() {
            "" => String::new(),
            assignor => format!(", assignor {assignor}"),
        };
        writeln!(
            out,
            "{}  {}, {}, epoch {}{assignor}, coordinator: broker {} shard {}, lag {}",
            self.group,
            self.kind,
            self.state,
            self.epoch,
            self.coordinator_broker,
            self.coordinator_shard,
            self.lag
                .map_or_else(|| "unknown".to_owned(), |lag| lag.to_string())
        )?;
        if !self.members.is_empty() {
            let mut table = Table::new(&[
                "MEMBER",
                "INSTANCE",
                "CLIENT",
                "HOST",
                "EPOCH",
                "PARTITIONS",
            ]);
            for member in &self.members {
                table.row([
                    member.member_id.clone(),
                    dash(member.instance_id.as_ref()),
                    member.client_id.clone(),
                    member.client_host.clone(),
                    member.epoch.to_string(),
                    member.assigned.len().to_string(),
                ]);
            }
            table.write(out, "  ")?;
        }
        // Only these groups have target assignments that differ from the current ones.
        if self.state == state_name(GroupState::Reconciling) {
            for member in &self.members {
                member.write_unrevoked(out)?;
            }
        }
        if !self.offsets.is_empty() {
            self.offsets_table().write(out, "  ")?;
        }
        Ok(())
    }

    fn offsets_table(&self) -> Table {
        let is_share = self.kind == Kind::Share.name();
        let mut table = Table::new(match is_share {
            true => &["TOPIC", "PARTITION", "START", "END", "LAG", "MEMBERS"],
            false => &["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"],
        });
        let mut member_counts = BTreeMap::<&str, usize>::new();
        for partition in self.members.iter().flat_map(|it| &it.assigned) {
            *member_counts.entry(partition).or_default() += 1;
        }
        for offset in &self.offsets {
            let partition = format!("{}-{}", offset.topic, offset.partition);
            table.row([
                offset.topic.clone(),
                offset.partition.to_string(),
                dash(offset.committed),
                dash(offset.end),
                dash(offset.lag),
                match is_share {
                    true => member_counts.get(&*partition).unwrap_or(&0).to_string(),
                    false => dash(offset.member_id.as_ref()),
                },
            ]);
        }
        table
    }
}
