//! The state with which a copier continues after a reversal. No I/O.
//!
//! The *standby* is the cluster that has promoted its mirrors, and becomes their source.

use std::collections::{HashMap, HashSet};

use corelog_client::security::Acl;
use corelog_client::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::{AclOrigin, Change, Key, Promotion, SourceEpoch, StartOffsets, State};
use crate::mirror::source::group_settings::GroupSettings;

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

    /// The groups whose settings this cluster has copied from that source.
    pub fn copied_groups(&self, source_cluster_id: &str) -> Vec<String> {
        let keys = self.group_settings.keys();
        Vec::from_iter(
            keys.filter(|it| it.0 == source_cluster_id)
                .map(|it| it.1.clone()),
        )
    }

    /// Counts the ACLs and group settings that the standby has copied from here as copied from there,
    /// so that its later changes are followed. The `kept` ACLs stay this cluster's own.
    ///
    /// If this cluster mirrors other topics of the standby, what it has copied from there still counts,
    /// and `followed` has the present settings of the [`Self::copied_groups`]. Otherwise those copies
    /// date from before it took over, and are forgotten.
    pub fn reverse_origins(
        &self,
        cluster_id: &str,
        standby: &Self,
        standby_id: &str,
        kept: &[Acl],
        followed: Option<&HashMap<String, GroupSettings>>,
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
                .filter(|it| !shared.contains(it) && (followed.is_none() || kept.contains(it)))
                .map(|it| acl_key(it).delete()),
        );
        changes.extend(shared.iter().map(|it| acl_key(it).set(&AclOrigin::Copied)));
        if followed.is_none() {
            let earlier = self.copied_groups(standby_id);
            changes.extend(earlier.iter().map(|it| group_key(it).delete()));
        }
        for ((source, group), theirs) in &standby.group_settings {
            if source != cluster_id {
                continue;
            }
            let mut origin = theirs.clone();
            let ours = self
                .group_settings
                .get(&(standby_id.to_owned(), group.clone()));
            // Where the standby has not copied the present value, ours is the later copy.
            if let Some((ours, present)) = ours.zip(followed.and_then(|it| it.get(group))) {
                let later = ours
                    .iter()
                    .filter(|it| theirs.get(it.0) != present.get(it.0));
                origin.extend(later.map(|(name, value)| (name.clone(), value.clone())));
            }
            changes.push(group_key(group).set(&origin));
        }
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
