//! Finds the records that this cluster has deleted, although the source must still keep them.

use std::collections::HashMap;

use anyhow::anyhow;
use corelog_cli_core::mirror::ends::{Ends, TopicEnds};
use corelog_cli_core::mirror::now;
use corelog_cli_core::mirror::offsets::{SourceTopics, own_offsets};
use corelog_cli_core::mirror::problem::Problem;
use corelog_cli_core::mirror::settings::TopicSettings;
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::source::topics::OffsetSpec;
use corelog_client::{Offset, OffsetQuery, TopicPartition};

use super::{Comparison, source_settings};

impl Comparison<'_> {
    /// Makes the `ends` of such a read-only mirror unrelated. Under `retention.bytes` the clusters'
    /// starts differ anyway, because their segments do.
    pub(super) async fn starts(&self, ends: &mut Ends) -> anyhow::Result<()> {
        let read_only = self
            .mirrors
            .iter()
            .zip(&ends.topics)
            .filter(|it| it.0.promoted_epoch.is_none());
        let partitions = Vec::from_iter(
            read_only
                .flat_map(|it| it.1.partitions())
                .filter(|it| it.copied > it.start),
        );
        let names = Vec::from_iter(partitions.iter().map(|it| it.partition.clone()));
        let own = own_offsets(self.admin, &names, OffsetQuery::Earliest).await;
        let mut later = Vec::new();
        for it in partitions {
            let start = own[&it.partition]
                .clone()
                .map_err(|error| anyhow!("{}: {error}", it.partition))?;
            later.extend((start > it.start).then(|| (it.partition.clone(), start)));
        }
        let mut topics = Vec::from_iter(later.iter().map(|it| &*it.0.topic));
        topics.dedup();
        let settings = source_settings(self.source, &topics).await?;
        later.retain(|it| settings[&*it.0.topic].config.retention_bytes.is_none());
        for (partition, start) in
            deleted_early(self.source, &ends.source_topics, &settings, &later).await?
        {
            let place = self
                .mirrors
                .iter()
                .position(|it| it.name == *partition.topic);
            ends.topics[place.expect("it is a mirror's")] =
                TopicEnds::Unrelated(Problem::deleted_early(partition.partition, start));
        }
        Ok(())
    }
}

/// Those of this cluster's log start offsets below which the source has a record that has not expired.
pub(in super::super) async fn deleted_early(
    source: &Source,
    topics: &SourceTopics,
    settings: &HashMap<String, TopicSettings>,
    starts: &[(TopicPartition, Offset)],
) -> anyhow::Result<Vec<(TopicPartition, Offset)>> {
    let (mut by_retention, mut found) = (HashMap::<_, Vec<_>>::new(), Vec::new());
    for it in starts.iter().filter(|it| it.1 > Offset::ZERO) {
        let config = &settings[&*it.0.topic].config;
        by_retention
            .entry(config.retention_ms.filter(|_| config.cleanup_policy.delete))
            .or_default()
            .push(it);
    }
    for (retention, starts) in by_retention {
        let oldest = retention
            .and_then(|it| i64::try_from(it.as_millis()).ok())
            .map(|it| now().saturating_sub(it));
        let partitions = Vec::from_iter(starts.iter().map(|it| it.0.clone()));
        let needed = topics
            .offsets(
                source,
                &partitions,
                oldest.map_or(OffsetSpec::Earliest, OffsetSpec::Since),
            )
            .await;
        for it @ (partition, start) in starts {
            if needed[partition]
                .clone()
                .map_err(|error| anyhow!("{partition}: {error}"))?
                < *start
            {
                found.push(it.clone());
            }
        }
    }
    Ok(found)
}
