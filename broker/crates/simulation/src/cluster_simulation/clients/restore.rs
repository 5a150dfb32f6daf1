//! The steps of `corelog remote restore --all`, and a reader of what it brings back. The new cluster's
//! model knows nothing of those records, so the caller compares.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_backup::{BackupError, ClusterStore, LogCopy, Transfer};
use corelog_protocol::native::{
    DescribeRemoteLogsRequest, DescribeRemoteLogsResponse, FetchResponse, RestoreTopicResponse,
    ShareStartOffset,
};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, PartitionIndex, Timestamp, TopicId};
use corelog_remote::{RestoreOptions, RestoredOffsets, TopicPlan, group_commits};
use corelog_runtime::unix_millis;

use super::super::model::{FetchedRecord, PartitionId};
use super::super::random::pause;
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::log::Log;
use super::{committer, reader, share};

/// The new id and the offsets of each of the old cluster's partitions.
pub(crate) type Restored = BTreeMap<PartitionId, (PartitionId, Range<Offset>)>;

pub(crate) async fn restore_all(
    client: &mut Client,
    source: &ClusterStore,
) -> Result<Restored, String> {
    let failed = |error: BackupError| format!("the restore fails: {error}");
    let (catalog, unreadable) = source.catalog(&[]).await.map_err(failed)?;
    let (files, unreadable_groups) = source.groups().await.map_err(failed)?;
    if let Some(file) = unreadable.iter().chain(&unreadable_groups).next() {
        return Err(format!("the restore cannot read {file}"));
    }
    let mut options = RestoreOptions::default();
    options.replication_factor = Some(client.cluster.brokers().count() as i16);
    let mut plans = Vec::new();
    for chosen in catalog.choose_all() {
        let chosen = chosen.map_err(|error| error.to_string())?;
        plans.push(TopicPlan::new(
            chosen,
            &options,
            Timestamp::new(unix_millis()),
        ));
    }
    let (mut restored, mut offsets, mut ids) = (Restored::default(), Vec::new(), BTreeMap::new());
    for plan in &plans {
        let (id, of_topic) = restore_topic(client, source, plan).await.map_err(failed)?;
        for index in (0..plan.partition_count).map(PartitionIndex::new) {
            let range = of_topic.ranges.get(&index).cloned().unwrap_or_default();
            restored.insert((plan.source_id.unwrap(), index), ((id, index), range));
        }
        ids.insert(plan.name.as_str(), id);
        offsets.push(of_topic);
    }
    for (group, commits) in group_commits(&files, &offsets) {
        if commits[0].is_share_group {
            let offsets = commits.iter();
            let offsets =
                offsets.map(|it| ShareStartOffset::new(it.topic.into(), it.partition, it.offset));
            let offsets = Vec::from_iter(offsets);
            while share::reset(client, &offsets).await != Some(ErrorCode::None) {}
            continue;
        }
        let (topic, offset) = (ids[commits[0].topic], commits[0].offset);
        let mut known = committer::GROUPS
            .into_iter()
            .chain([super::transactions::GROUP]);
        let group = known.find(|it| *it == group).unwrap();
        while !committer::commit(client, Target::Group(group), group, topic, offset.get()).await {
            pause(10..50).await;
        }
    }
    Ok(restored)
}

async fn restore_topic<'a>(
    client: &mut Client,
    source: &'a ClusterStore,
    plan: &'a TopicPlan,
) -> Result<(TopicId, RestoredOffsets<'a>), BackupError> {
    let call = (Target::Any, &DescribeRemoteLogsRequest::default(), &[][..]);
    let described = client.call(UNLIMITED_TRIES, call, |_: &DescribeRemoteLogsResponse| {
        ErrorCode::None
    });
    let described = described.await.unwrap().message;
    let copy = LogCopy::new(plan, source, &Transfer::WithinStore, &described)?;
    let copy = copy.expect("all topics are tiered");
    let request = copy.run(drop).await?;
    let call = (Target::Any, &request, &[][..]);
    let created = client.call(UNLIMITED_TRIES, call, |_: &RestoreTopicResponse| {
        ErrorCode::None
    });
    let id = created.await.unwrap().message.id;
    Ok((id, copy.finish(id).await?))
}

/// The records at `offsets`, which must be there.
pub(crate) async fn read(
    client: &mut Client,
    partition_id: PartitionId,
    offsets: Range<Offset>,
) -> Result<Vec<FetchedRecord>, String> {
    let mut log = Log::from(offsets.start);
    while log.end < offsets.end {
        let request =
            reader::request_for(partition_id, log.end, IsolationLevel::ReadCommitted, 200);
        let error_of = |it: &FetchResponse| it.partitions[0].error;
        let call = (Target::Leader(partition_id), &request, &[][..]);
        let response = client.call(UNLIMITED_TRIES, call, error_of).await.unwrap();
        match error_of(&response.message) {
            ErrorCode::None => log.take(partition_id, &response.payload, &|_| false)?,
            error => {
                return Err(format!(
                    "a restored partition gives {error:?} at {}",
                    log.end
                ));
            }
        }
    }
    Ok(log.records)
}

/// The only offset of each group that has one.
pub(crate) async fn committed_offsets(client: &mut Client) -> BTreeMap<&'static str, Offset> {
    let mut offsets = BTreeMap::new();
    for group in committer::GROUPS
        .into_iter()
        .chain([super::transactions::GROUP])
    {
        let found = committer::fetch(client, UNLIMITED_TRIES, Target::Group(group), group).await;
        offsets.extend(found.flatten().map(|offset| (group, Offset::new(offset))));
    }
    offsets
}
