//! The state with which a copier continues after a reversal. No I/O.
//!
//! The *standby* is the cluster that has promoted its mirrors, and becomes their source.

use std::collections::HashSet;

use corelog_client::security::Acl;
use corelog_client::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::{AclOrigin, Change, Key, Promotion, SourceEpoch, StartOffsets, State};

impl State {
    /// The source's leader epoch of the last batch that was copied below `end`.
    pub fn last_copied_epoch(
        &self,
        id: TopicId,
        index: PartitionIndex,
        end: Offset,
    ) -> Option<LeaderEpoch> {
        self.epoch_below(id, index, end)
            .filter(|it| !it.is_assumed)
            .map(|it| it.epoch)
    }

    /// The ACLs that this cluster's copiers have seen in both clusters.
    pub fn shared_acls(&self, source_cluster_id: &str) -> HashSet<&Acl> {
        let origins = self.acls.get(source_cluster_id).into_iter().flatten();
        origins
            .filter(|it| *it.1 != AclOrigin::Copying)
            .map(|it| it.0)
            .collect()
    }

    /// Counts the ACLs and group settings that the standby has copied from here as copied from there,
    /// so that its later changes are followed. The `kept` ACLs stay this cluster's own.
    ///
    /// If this cluster `is_following` the standby for other topics, what it has copied from there still
    /// counts. Otherwise that dates from before it took over, and is forgotten.
    pub fn reverse_origins(
        &self,
        cluster_id: &str,
        standby: &Self,
        standby_id: &str,
        kept: &[Acl],
        is_following: bool,
    ) -> Vec<Change> {
        let acl_key = |acl: &Acl| Key::Acl(standby_id.to_owned(), acl.clone());
        let group_key = |group: &String| Key::GroupSettings(standby_id.to_owned(), group.clone());
        let (mut shared, mut changes) = (standby.shared_acls(cluster_id), Vec::new());
        shared.retain(|it| !kept.contains(it));
        let earlier = self
            .acls
            .get(standby_id)
            .into_iter()
            .flat_map(|it| it.keys());
        changes.extend(
            earlier
                .filter(|it| !shared.contains(it) && (!is_following || kept.contains(it)))
                .map(|it| acl_key(it).delete()),
        );
        changes.extend(shared.iter().map(|it| acl_key(it).set(&AclOrigin::Copied)));
        let earlier = self.group_settings.keys().filter(|it| it.0 == standby_id);
        let mut followed = Vec::from_iter(earlier.map(|it| &it.1));
        if !is_following {
            changes.extend(followed.drain(..).map(|it| group_key(it).delete()));
        }
        let shared = standby
            .group_settings
            .iter()
            .filter(|((source, group), _)| source == cluster_id && !followed.contains(&group));
        changes.extend(shared.map(|(key, settings)| group_key(&key.1).set(settings)));
        changes
    }

    /// Lets a copier create the topic again once it is deleted, like any mirror.
    pub fn forget_promotion(standby_id: &str, topic: &str) -> Change {
        Key::Promoted(standby_id.to_owned(), topic.to_owned()).delete()
    }

    /// Replaces all that is known of topic `id`, as if it had been copied up to the standby's `promotion`.
    pub fn reverse_topic(
        &self,
        id: TopicId,
        partitions: i32,
        promotion: &Promotion,
        share_starts: &[(String, StartOffsets)],
    ) -> Vec<Change> {
        let keys = self.mirrors.get(&id).into_iter().flat_map(|it| it.keys(id));
        let mut changes = Vec::from_iter(keys.map(|it| it.delete()));
        // At the standby, this epoch ends with the copied batches.
        let epoch = SourceEpoch {
            epoch: LeaderEpoch::new(promotion.first_epoch.get().max(1) - 1),
            caught_up_at: promotion.at,
            is_assumed: true,
        };
        let keys = (0..partitions).map(|it| Key::Epoch(id, PartitionIndex::new(it), Offset::ZERO));
        changes.extend(keys.map(|it| it.set(&epoch)));
        for (group, starts) in share_starts {
            changes.push(Key::ShareStarts(id, group.clone()).set(starts));
        }
        changes
    }
}
