//! Sets the groups of reversed topics back to the end of the kept records, and lets the copier replace their offsets.

use std::collections::{BTreeMap, HashMap};

use anyhow::bail;
use corelog_cli_core::mirror::state::StartOffsets;
use corelog_client::{Admin, GroupMember, GroupState, LeaderEpoch};

use super::plan::Plan;

/// Members would commit offsets of records that are removed.
pub(super) async fn check_empty(admin: &Admin, plans: &[Plan<'_>]) -> anyhow::Result<()> {
    let mut reading = Vec::new();
    for it in admin
        .list_groups()
        .await?
        .into_iter()
        .filter(|it| it.state != GroupState::Empty)
    {
        let members = admin.describe_groups(&[&it.group]).await.remove(0)?.members;
        reading.extend(topics_of(members).map(|topic| (it.group.clone(), topic)));
    }
    for it in admin
        .list_share_groups()
        .await?
        .into_iter()
        .filter(|it| it.state != GroupState::Empty)
    {
        let members = admin.describe_share_group(&it.group).await?.members;
        reading.extend(topics_of(members).map(|topic| (it.group.clone(), topic)));
    }
    match reading
        .iter()
        .find(|(_, topic)| plans.iter().any(|it| it.name == *topic))
    {
        Some((group, topic)) => bail!(
            "group {group} reads {topic} here; stop its members, and let their sessions time out"
        ),
        None => Ok(()),
    }
}

fn topics_of(members: Vec<GroupMember>) -> impl Iterator<Item = String> {
    members.into_iter().flat_map(|it| {
        let assigned = it.assigned.into_iter().map(|it| it.topic.to_string());
        assigned.chain(it.topic_names)
    })
}

/// Returns the share groups' new start offsets, for each of `plans`.
pub(super) async fn set_back(
    admin: &Admin,
    plans: &[Plan<'_>],
) -> anyhow::Result<Vec<Vec<(String, StartOffsets)>>> {
    let places =
        HashMap::<&str, usize>::from_iter(plans.iter().map(|it| it.name.as_str()).zip(0..));
    for group in admin.list_groups().await?.into_iter().map(|it| it.group) {
        let mut offsets = admin.group_offsets(&group).await?;
        offsets.retain(|partition, committed| {
            let Some(&place) = places.get(&*partition.topic) else {
                return false;
            };
            let kept = plans[place].kept(partition.partition);
            // An offset without a leader epoch would never count as a copy.
            let is_due = committed.offset > kept || committed.leader_epoch.is_none();
            (committed.offset, committed.leader_epoch) =
                (committed.offset.min(kept), Some(LeaderEpoch::ZERO));
            is_due
        });
        if !offsets.is_empty() {
            admin
                .alter_group_offsets(&group, &offsets)
                .await?
                .into_values()
                .collect::<Result<(), _>>()?;
        }
    }
    let mut starts = vec![Vec::new(); plans.len()];
    for group in admin
        .list_share_groups()
        .await?
        .into_iter()
        .map(|it| it.group)
    {
        // Even a lower start offset is set, so that the acknowledgements beyond it are forgotten.
        let (mut offsets, mut by_plan) = (BTreeMap::new(), BTreeMap::<usize, StartOffsets>::new());
        for (partition, it) in admin.describe_share_group(&group).await?.offsets {
            if let Some(&place) = places.get(&*partition.topic) {
                let start = it.start_offset.min(plans[place].kept(partition.partition));
                by_plan
                    .entry(place)
                    .or_default()
                    .push((partition.partition, start));
                offsets.insert(partition, start);
            }
        }
        if !offsets.is_empty() {
            admin.alter_share_group_offsets(&group, &offsets).await?;
        }
        for (place, offsets) in by_plan {
            starts[place].push((group.clone(), offsets));
        }
    }
    Ok(starts)
}
