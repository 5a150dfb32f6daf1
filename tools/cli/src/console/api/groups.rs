//! Groups, their members and their lag.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use axum::extract::{Query, State};
use corelog_client::{Admin, GroupMember, Offset, TopicPartition};
use corelog_collections::{DynSort, InsertAll};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::paging::{MAX_LIMIT, Paging, name_filter};
use super::{ApiError, DETAIL_TIMEOUT, Reply, Shared, exact, sampled};
use crate::console::history::{Figure, History, Subject};
use crate::console::sample::groups::{Group, Position};
use crate::console::sample::topics::{self, Topics};
use crate::group::state_name;
use crate::groups::{self, Description, Kind};

const TOPICS_PER_ROW: usize = 8;
/// The time of a partition's next unread record takes a fetch.
const MAX_TIMESTAMPS: usize = 64;

/// Only a share group assigns a partition to several members.
type Owners<'a> = BTreeMap<&'a TopicPartition, Vec<&'a GroupMember>>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ListQuery {
    find: String,
    sort: Order,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    #[default]
    Lag,
    Name,
}

pub(super) async fn list(
    State(console): Shared,
    Query(query): Query<ListQuery>,
    Query(paging): Query<Paging>,
) -> Reply {
    let latest = console.sampler.latest();
    let (all, matches) = (&latest.sample.groups, name_filter(&query.find));
    let mut groups = Vec::from_iter(all.by_name.iter().filter(|(name, _)| matches(name)));
    match query.sort {
        Order::Name => {}
        Order::Lag => groups.dyn_sort_by_key(|(_, it)| Reverse(it.lag)),
    }
    let mut page = paging.filtered_page(all.by_name.len(), &groups, |(name, group)| {
        row(name, group, &latest.history)
    });
    page["incomplete"] = json!(all.error.as_ref().map(|it| &it.message));
    sampled(&latest, page)
}

fn row(name: &str, group: &Group, history: &History) -> Value {
    let topics = group.lag_by_topic().map(|(topic, _)| topic);
    json!({
        "group": name,
        "kind": group.kind.map(Kind::name),
        "state": group.state.map(state_name),
        "lag": exact(group.lag),
        "spark": history.spark(&Subject::Group(name.into()), Figure::Lag),
        "topics": Vec::from_iter(topics.take(TOPICS_PER_ROW)),
        "trend": group.lag.and(group.trend.direction()),
        "stalled_since": group.stalls.stalled().map(|(_, it)| it.since).min(),
        "growing_since": group.lag.and(group.trend.growing_since()),
        "caught_up_in_ms": group.lag.and(group.trend.caught_up_in_ms()),
        "max_delay_ms": group.lag.and(group.max_delay_ms()),
        "uncommitted_partitions": group.uncommitted_partitions,
        "error": group.error,
    })
}

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
}

pub(super) async fn describe(
    State(console): Shared,
    Query(Named { name }): Query<Named>,
    Query(paging): Query<Paging>,
) -> Reply {
    let sample = console.sampler.sample();
    let Some(group) = sample.groups.by_name.get(name.as_str()) else {
        let error = sample.groups.error.clone();
        return Err(error.unwrap_or_else(|| ApiError::not_listed("group", &name)));
    };
    let membership = membership(&console.admin, &name).await;
    let described = membership.as_ref().ok();
    let owners = described.map(owners).unwrap_or_default();
    let positions = positions(group, &owners, &sample.topics);
    let unread = next_unread(paging.visible(&positions), &sample.topics);
    let look_up = |missing| console.records.timestamps(missing);
    let timestamps = console.timestamps.get(unread, look_up).await;

    let partitions = paging.page(&positions, |it| {
        let owners = owners.get(&it.partition).map_or(&[][..], Vec::as_slice);
        let owner = owners.last();
        json!({
            "topic": it.partition.topic,
            "partition": it.partition.partition.get(),
            "committed": exact(it.committed),
            "start": exact(log_start(&sample.topics, &it.partition)),
            "end": exact(it.end),
            "lag": exact(it.lag()),
            "next_unread_at": timestamps.get(&it.partition),
            "members": described.map(|_| owners.len()),
            "member_id": owner.map(|it| &it.member_id),
            "client_id": owner.map(|it| &it.client_id),
        })
    });
    let members = described.map(|it| it.members().iter().take(MAX_LIMIT).map(member_row));
    let latest = console.sampler.latest();
    let body = json!({
        "group": row(&name, group, &latest.history),
        "topics": positions.iter().map(|it| &it.partition.topic).insert_all::<BTreeSet<_>>(),
        "assignor": described.map(Description::assignor),
        "coordinator": described.map(|it| it.coordinator().0.get()),
        "members": members.map(Value::from_iter),
        "members_error": membership.as_ref().err(),
        "partitions": partitions,
    });
    sampled(&latest, body)
}

async fn membership(admin: &Admin, group: &str) -> Result<Description, String> {
    let described = timeout(DETAIL_TIMEOUT, groups::describe(admin, group)).await;
    let described = described.map_err(|_| "the group's coordinator does not respond")?;
    described.map_err(|it| it.to_string())
}

fn owners(group: &Description) -> Owners<'_> {
    let mut owners = Owners::new();
    for member in group.members() {
        for partition in &member.assigned {
            owners.entry(partition).or_default().push(member);
        }
    }
    owners
}

/// The partitions that are committed or assigned, furthest behind first.
fn positions(group: &Group, owners: &Owners<'_>, topics: &Topics) -> Vec<Position> {
    let uncommitted = owners.keys().filter(|it| group.position(it).is_none());
    let mut positions = group.positions.to_vec();
    positions.extend(uncommitted.filter_map(|&it| Position::new(it.clone(), None, topics)));
    positions.dyn_sort_by_key(|it| Reverse(it.lag()));
    positions
}

fn next_unread(positions: &[Position], topics: &Topics) -> Vec<(TopicPartition, Offset)> {
    let unread = positions.iter().filter_map(|it| {
        let next = it.committed?.max(log_start(topics, &it.partition)?);
        (next < it.end?).then(|| (it.partition.clone(), next))
    });
    unread.take(MAX_TIMESTAMPS).collect()
}

fn log_start(topics: &Topics, partition: &TopicPartition) -> Option<Offset> {
    Some(topics::find(topics, partition)?.log?.log_start_offset)
}

fn member_row(member: &GroupMember) -> Value {
    json!({
        "member_id": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "partitions": member.assigned.len(),
    })
}
