//! Copies the start offsets of the source's share groups.
//!
//! Records that were acknowledged beyond a start offset are delivered again in the target. Nothing
//! there marks a start offset as copied, so the state topic has the last copy of each.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_client::{AdminError, ErrorCode, Offset, TopicPartition};

use super::groups::{GroupCopy, Offsets};
use super::state::Key;

impl GroupCopy<'_> {
    /// Returns the topics in which the group has moved.
    pub(super) async fn copy_start_offsets(
        &self,
        group: &str,
        at_source: &Offsets,
    ) -> anyhow::Result<Vec<Arc<str>>> {
        let (has_members, at_target) = match self.admin.describe_share_group(group).await {
            Ok(it) => (!it.members.is_empty(), it.offsets),
            Err(AdminError::Group {
                code: ErrorCode::GroupIdNotFound,
                ..
            }) => (false, BTreeMap::new()),
            Err(error) => return Err(error.into()),
        };
        let (mut set, mut changes, mut topics) = (BTreeMap::new(), Vec::new(), Vec::new());
        let at_source = Vec::from_iter(at_source);
        for of_topic in at_source.chunk_by(|a, b| a.0.topic == b.0.topic) {
            let (topic, state) = (&of_topic[0].0.topic, self.state.get());
            let (mirror, ends) = &self.mirrors[topic];
            let stored = state
                .mirrors
                .get(&mirror.id)
                .and_then(|it| it.share_starts.get(group));
            let stored = BTreeMap::from_iter(stored.into_iter().flatten().copied());
            let mut copied = stored.clone();
            for &(partition, start) in of_topic {
                let TopicPartition {
                    partition: index, ..
                } = partition;
                if let Some(Some(end)) = ends.get(index.get() as usize) {
                    let last = stored.get(index).copied();
                    // Whoever copied the last one knew that the mirror reaches it.
                    let wanted = start.offset.min(last.unwrap_or_default().max(*end));
                    let own = at_target.get(partition).map(|it| it.start_offset);
                    if is_due(wanted, last, own, mirror.promoted_epoch.is_some()) {
                        set.insert(partition.clone(), wanted);
                    }
                    copied.insert(*index, wanted);
                }
            }
            if copied != stored {
                changes.push(
                    Key::ShareStarts(mirror.id, group.to_owned()).set(&Vec::from_iter(copied)),
                );
            }
            topics.push(Arc::clone(topic));
        }
        if has_members {
            return Ok(topics);
        }
        if !set.is_empty() {
            self.admin.alter_share_group_offsets(group, &set).await?;
        }
        self.state.write(changes).await.map(|()| Vec::new())
    }
}

/// Only a change at the source is copied, and it sets back only an earlier copy.
fn is_due(
    wanted: Offset,
    last_copy: Option<Offset>,
    own: Option<Offset>,
    is_promoted: bool,
) -> bool {
    let has_changed = last_copy != Some(wanted);
    match own {
        None => has_changed || !is_promoted,
        Some(own) => has_changed && (own < wanted || own > wanted && Some(own) == last_copy),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_offset_follows_the_source_unless_it_was_changed_here() {
        for (story, last_copy, own, is_promoted, expected) in [
            ("new", None, None, true, true),
            ("advanced there", Some(10), Some(10), false, true),
            ("reset there", Some(90), Some(90), false, true),
            ("advanced further here", Some(10), Some(90), false, false),
            ("reset here", Some(50), Some(10), true, false),
            ("deleted on a standby", Some(50), None, false, true),
            ("deleted after the move", Some(50), None, true, false),
        ] {
            let [last_copy, own] = [last_copy, own].map(|it| it.map(Offset::new));
            assert_eq!(
                is_due(Offset::new(50), last_copy, own, is_promoted),
                expected,
                "{story}"
            );
        }
    }
}
