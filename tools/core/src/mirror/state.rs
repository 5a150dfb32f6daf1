//! The contents of the state topic, whose keys and values are JSON. No I/O.
//!
//! Several copiers may write at once. A fact that must last therefore has a key of its own, and is
//! true whoever writes it. A mirror is named by its topic id, so a recreated one starts afresh.

mod reversal;

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use corelog_client::security::Acl;
use corelog_client::{LeaderEpoch, Mirror, Offset, PartitionIndex, ProducerId, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Millis;
use super::problem::{Failure, Problem};
use super::source::group_settings::GroupSettings;

/// A copier that has not reported for this long is silent, and a failure this old is a problem.
pub(super) const SILENCE_MS: Millis = 60_000;

#[derive(Clone, Default)]
pub struct State {
    /// The state topic's id, and the offset up to which it was read.
    pub(super) position: (TopicId, Offset),
    pub mirrors: HashMap<TopicId, Box<MirrorState>>,
    /// By the source's cluster id and the topic's name.
    pub(super) refusals: HashMap<(String, String), Refusal>,
    /// The source's id of each topic that was promoted, likewise. It outlasts the mirror.
    pub(super) promoted: HashMap<(String, String), TopicId>,
    /// By the source's cluster id.
    pub(super) acls: HashMap<String, HashMap<Acl, AclOrigin>>,
    /// What was last copied, by the source's cluster id and the group.
    pub(super) group_settings: HashMap<(String, String), GroupSettings>,
}

#[derive(Clone, Default)]
pub struct MirrorState {
    pub report: Option<Report>,
    pub(super) permanent_stop: Option<Problem>,
    pub skipped: HashMap<PartitionIndex, Skipped>,
    epochs: BTreeMap<(PartitionIndex, Offset), SourceEpoch>,
    /// The source may have dropped the tombstones from before this time, whatever its settings say now.
    pub(super) tombstone_horizon: Option<Millis>,
    /// The start offsets that were last copied, by share group.
    pub(super) share_starts: HashMap<String, StartOffsets>,
    pub promotion: Option<Promotion>,
}

pub type StartOffsets = Vec<(PartitionIndex, Offset)>;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Key {
    Report(TopicId),
    Stop(TopicId),
    Skipped(TopicId, PartitionIndex),
    Epoch(TopicId, PartitionIndex, Offset),
    Refusal(String, String),
    Promoted(String, String),
    Acl(String, Acl),
    TombstoneHorizon(TopicId),
    ShareStarts(TopicId, String),
    GroupSettings(String, String),
    Promotion(TopicId),
}

/// What a copier knows of one mirror.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub at: Millis,
    /// When all partitions were last fetched.
    pub reached_at: Option<Millis>,
    /// The mirror has all tombstones and markers that it needs from before this time.
    pub caught_up_at: Millis,
    /// The sum of the source's high watermarks.
    pub source_end: Option<u64>,
    /// The offsets that the source has and the mirror lacks.
    pub lag: Option<u64>,
    pub bytes_per_second: u64,
    pub seconds_left: Option<u64>,
    /// Where each partition ended at the promotion. Retention makes the brokers forget that.
    pub promoted_ends: Option<Vec<Offset>>,
    pub stop: Option<Problem>,
    pub failure: Option<Failure>,
    /// Copying has continued although a lost tail of the source could not be detected.
    pub unverified: bool,
    pub moved_groups: Vec<String>,
    /// The mirror has all that the source had at this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete_at: Option<Millis>,
    /// The groups that still read a promoted topic at the source.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups_left_behind: Vec<String>,
}

/// Where a promoted topic agrees with its source. `promote` and `failover` write it before the
/// promotion, and again before they abort a transaction.
#[derive(Clone, Serialize, Deserialize)]
pub struct Promotion {
    pub at: Millis,
    pub source_cluster_id: String,
    pub source_topic_id: TopicId,
    pub first_epoch: LeaderEpoch,
    /// Until then, `ends` may be too low, and `aborted` is empty.
    pub is_complete: bool,
    /// The mirror had stopped, so its offsets may mean other records at the source.
    pub had_stopped: bool,
    /// Where the copied batches end.
    pub ends: Vec<Offset>,
    pub aborted: Vec<AbortedTransaction>,
    /// The last stable offsets before the promotion, if a later transaction may be missing from `aborted`.
    pub stable_ends: Vec<Offset>,
}

/// A transaction that was open in a mirror. The source may have committed it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct AbortedTransaction {
    pub partition: PartitionIndex,
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

impl Promotion {
    /// Below these offsets, a consumer gets the same records from both clusters.
    pub fn agreed_ends(&self) -> Vec<Offset> {
        let mut ends = self.ends.clone();
        if self.had_stopped {
            ends.fill(Offset::ZERO);
        }
        for (end, stable) in ends.iter_mut().zip(&self.stable_ends) {
            *end = (*end).min(*stable);
        }
        for it in &self.aborted {
            if let Some(end) = ends.get_mut(it.partition.get() as usize) {
                *end = it.first_offset.min(*end);
            }
        }
        ends
    }

    pub fn stored_for(&self, id: TopicId) -> Change {
        Key::Promotion(id).set(self)
    }
}

/// The source's leader epoch of one batch, which the mirror replaces with its own.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct SourceEpoch {
    pub(super) epoch: LeaderEpoch,
    /// Stands in for [`Report::caught_up_at`] if the copier ends before its next report.
    pub(super) caught_up_at: Millis,
    /// It was stored by a reversal, and is no batch's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_assumed: bool,
}

/// The latest range of offsets that the source deleted before they were copied.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Skipped {
    pub start_offset: Offset,
    pub end_offset: Offset,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Millis>,
}

/// Why a topic of the source has no mirror.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Refusal {
    pub(super) at: Millis,
    pub(super) problem: Problem,
}

/// How one of the source's ACLs came to the target.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AclOrigin {
    /// A copier is about to create it.
    Copying,
    Copied,
    /// The target had it already.
    Target,
}

/// A record of the state topic.
pub struct Change {
    pub(super) key: Box<[u8]>,
    pub(super) value: Option<Box<[u8]>>,
}

impl Key {
    pub(super) fn set(&self, value: &impl Serialize) -> Change {
        Change {
            value: Some(
                serde_json::to_vec(value)
                    .expect("a value has no map")
                    .into(),
            ),
            ..self.delete()
        }
    }

    pub(super) fn delete(&self) -> Change {
        let key = serde_json::to_vec(self).expect("a key has no map").into();
        Change { key, value: None }
    }
}

impl State {
    /// Ignores an unknown key, which a later version may have written.
    pub(super) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        match decode(Some(key)) {
            None => {}
            Some(Key::Report(id)) => self.edit(id, &|it| it.report = decode(value)),
            Some(Key::Stop(id)) => self.edit(id, &|it| it.permanent_stop = decode(value)),
            Some(Key::Skipped(id, index)) => {
                self.edit(id, &|it| put(&mut it.skipped, index, value))
            }
            Some(Key::Epoch(id, index, offset)) => {
                self.edit(id, &|it| {
                    match decode(value) {
                        Some(epoch) => it.epochs.insert((index, offset), epoch),
                        None => it.epochs.remove(&(index, offset)),
                    };
                });
            }
            Some(Key::Refusal(cluster, topic)) => put(&mut self.refusals, (cluster, topic), value),
            Some(Key::Promoted(cluster, topic)) => put(&mut self.promoted, (cluster, topic), value),
            Some(Key::Acl(cluster, acl)) => put(self.acls.entry(cluster).or_default(), acl, value),
            Some(Key::TombstoneHorizon(id)) => {
                self.edit(id, &|it| it.tombstone_horizon = decode(value))
            }
            Some(Key::ShareStarts(id, group)) => {
                self.edit(id, &|it| put(&mut it.share_starts, group.clone(), value))
            }
            Some(Key::GroupSettings(cluster, group)) => {
                put(&mut self.group_settings, (cluster, group), value)
            }
            Some(Key::Promotion(id)) => self.edit(id, &|it| it.promotion = decode(value)),
        }
    }

    fn edit(&mut self, id: TopicId, edit: &dyn Fn(&mut MirrorState)) {
        let mirror = self.mirrors.entry(id).or_default();
        edit(mirror);
        if mirror.keys(id).next().is_none() {
            self.mirrors.remove(&id);
        }
    }

    pub(super) fn was_promoted(&self, cluster_id: &str, topic: &str, source_id: TopicId) -> bool {
        self.promoted
            .get(&(cluster_id.to_owned(), topic.to_owned()))
            == Some(&source_id)
    }

    pub fn report(&self, id: TopicId) -> Option<&Report> {
        self.mirrors.get(&id)?.report.as_ref()
    }

    pub fn promotion(&self, mirror: &Mirror) -> Option<&Promotion> {
        let promotion = self.mirrors.get(&mirror.id)?.promotion.as_ref();
        promotion.filter(|it| it.first_epoch == mirror.first_epoch)
    }

    /// Where the copied batches of a promoted topic end. Retention makes the brokers forget that.
    pub fn promoted_ends(&self, mirror: &Mirror) -> Option<&Vec<Offset>> {
        let stored = self
            .promotion(mirror)
            .filter(|it| it.is_complete)
            .map(|it| &it.ends);
        let reported = || self.report(mirror.id)?.promoted_ends.as_ref();
        mirror.promoted_epoch.and(stored.or_else(reported))
    }

    pub(super) fn tombstone_horizon(&self, id: TopicId) -> Option<Millis> {
        self.mirrors.get(&id)?.tombstone_horizon
    }

    pub(super) fn permanent_stop(&self, id: TopicId) -> Option<&Problem> {
        self.mirrors.get(&id)?.permanent_stop.as_ref()
    }

    pub fn stop(&self, id: TopicId) -> Option<&Problem> {
        self.permanent_stop(id)
            .or_else(|| self.report(id)?.stop.as_ref())
    }

    /// The source's epoch of the last batch below `end`. It is the highest and not the last one
    /// stored, because the source may have replaced a batch that was never appended.
    pub(super) fn epoch_below(
        &self,
        id: TopicId,
        index: PartitionIndex,
        end: Offset,
    ) -> Option<SourceEpoch> {
        self.epochs_below(id, index, end)
            .map(|it| it.1)
            .max_by_key(|it| it.epoch)
    }

    /// Deletes the epochs that a partition whose log is committed up to `end` no longer needs.
    pub(super) fn prune_epochs(
        &self,
        id: TopicId,
        index: PartitionIndex,
        end: Offset,
    ) -> impl Iterator<Item = Change> {
        let needed = self.epoch_below(id, index, end).map(|it| it.epoch);
        self.epochs_below(id, index, end)
            .filter(move |(_, it)| Some(it.epoch) < needed)
            .map(move |(offset, _)| Key::Epoch(id, index, offset).delete())
    }

    fn epochs_below(
        &self,
        id: TopicId,
        index: PartitionIndex,
        end: Offset,
    ) -> impl Iterator<Item = (Offset, SourceEpoch)> {
        let mirror = self.mirrors.get(&id).into_iter();
        let epochs =
            mirror.flat_map(move |it| it.epochs.range((index, Offset::ZERO)..(index, end)));
        epochs.map(|((_, offset), epoch)| (*offset, *epoch))
    }
}

impl MirrorState {
    pub(super) fn keys(&self, id: TopicId) -> impl Iterator<Item = Key> {
        let report = self.report.iter().map(move |_| Key::Report(id));
        report
            .chain(self.permanent_stop.iter().map(move |_| Key::Stop(id)))
            .chain(self.skipped.keys().map(move |it| Key::Skipped(id, *it)))
            .chain(self.epochs.keys().map(move |it| Key::Epoch(id, it.0, it.1)))
            .chain(self.tombstone_horizon.map(|_| Key::TombstoneHorizon(id)))
            .chain(
                self.share_starts
                    .keys()
                    .map(move |it| Key::ShareStarts(id, it.clone())),
            )
            .chain(self.promotion.iter().map(move |_| Key::Promotion(id)))
    }
}

fn decode<T: DeserializeOwned>(json: Option<&[u8]>) -> Option<T> {
    serde_json::from_slice(json?).ok()
}

fn put<K: Eq + Hash, V: DeserializeOwned>(map: &mut HashMap<K, V>, key: K, value: Option<&[u8]>) {
    match decode(value) {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: TopicId = TopicId::from_bytes(7u128.to_be_bytes());
    const FIRST: PartitionIndex = PartitionIndex::ZERO;

    fn apply(state: &mut State, changes: Vec<Change>) {
        for it in changes {
            state.apply(&it.key, it.value.as_deref());
        }
    }

    #[test]
    fn the_stored_format_is_read_and_written_unchanged() {
        let records = include_str!("state_fixture.txt").lines();
        let (mut state, mut written) = (State::default(), Vec::new());
        for (key, value) in records.clone().filter_map(|it| it.split_once(' ')) {
            state.apply(key.as_bytes(), Some(value.as_bytes()));
            let mirror = &state.mirrors[&ID];
            let key = decode(Some(key.as_bytes())).expect(key);
            let change = match &key {
                Key::Report(_) => key.set(&mirror.report),
                Key::Stop(_) => key.set(&mirror.permanent_stop),
                Key::Skipped(_, index) => key.set(&mirror.skipped[index]),
                Key::Epoch(_, index, offset) => key.set(&mirror.epochs[&(*index, *offset)]),
                Key::Refusal(..) => key.set(&state.refusals.values().next()),
                Key::Promoted(..) => key.set(&state.promoted.values().next()),
                Key::Acl(cluster, acl) => key.set(&state.acls[cluster][acl]),
                Key::TombstoneHorizon(_) => key.set(&mirror.tombstone_horizon),
                Key::ShareStarts(_, group) => key.set(&mirror.share_starts[group]),
                Key::GroupSettings(..) => key.set(&state.group_settings.values().next()),
                Key::Promotion(_) => key.set(&mirror.promotion),
            };
            let line = [change.key, change.value.unwrap_or_default()].join(&b' ');
            written.push(String::from_utf8_lossy(&line).into_owned());
        }
        assert_eq!(written, Vec::from_iter(records));

        state.apply(br#"{"later":[0,7]}"#, Some(b"{}"));
        let deletions = state.mirrors[&ID].keys(ID).map(|it| it.delete()).collect();
        apply(&mut state, deletions);
        assert!(state.mirrors.is_empty());
    }

    #[test]
    fn the_epoch_of_a_batch_that_was_never_appended_does_not_count() {
        let mut state = State::default();
        // The source lost epoch 5 before its first batch was appended.
        let stored = [(0, 1), (40, 2), (100, 5), (90, 6)].map(|(offset, epoch)| {
            let (epoch, caught_up_at) = (LeaderEpoch::new(epoch), 0);
            Key::Epoch(ID, FIRST, Offset::new(offset)).set(&SourceEpoch {
                epoch,
                caught_up_at,
                is_assumed: false,
            })
        });
        apply(&mut state, stored.into());
        let epochs = |state: &State| {
            [0, 40, 90, 110]
                .map(|end| Some(state.epoch_below(ID, FIRST, Offset::new(end))?.epoch.get()))
        };
        assert_eq!(epochs(&state), [None, Some(1), Some(2), Some(6)]);
        let pruned = state.prune_epochs(ID, FIRST, Offset::new(90)).collect();
        apply(&mut state, pruned);
        assert_eq!(epochs(&state), [None, None, Some(2), Some(6)]);
    }
}
