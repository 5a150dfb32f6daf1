//! The deliveries of each record as the members saw them, and the rules that they must obey.
//!
//! A broker acts at some time between a request and its response. A check fails only if no such
//! times explain what the members saw.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::OFFSETS_TOPIC;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, TransactionOutcome};

use super::super::clients::share::DeadLetter;
use super::super::cluster::Cluster;
use super::super::model::{FetchedRecord, PartitionId, TransactionStatus, ensure};
use super::super::plan::Node;
use super::connection::{AcknowledgeType, RecordId};
use super::settings::{DEAD_LETTERS, ShareSettings};

/// The errors after which an acknowledgement has certainly had no effect.
pub(super) const NOT_HELD: [ErrorCode; 2] =
    [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest];

/// Locks last only while this stays the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) node: Node,
    pub(super) epoch: LeaderEpoch,
    /// How often the node has warned that it unloads a share-partition.
    pub(super) failures: u32,
    /// A move to another shard keeps the epoch.
    pub(super) closings: u32,
}

pub(super) struct ShareModel {
    cluster: Rc<Cluster>,
    settings: ShareSettings,
    records: BTreeMap<RecordId, Vec<Delivery>>,
    /// Each of these fetches may have acquired any record of its partition.
    pub(super) unanswered_fetches: BTreeMap<PartitionId, usize>,
    /// A partition is reset at most once, while no member runs.
    pub(super) resets: BTreeMap<PartitionId, Reset>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Reset {
    pub(super) offset: Offset,
    /// `None` if it may take effect at any time, or never.
    pub(super) done_at: Option<Duration>,
}

/// One of a record's deliveries.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryId {
    pub(super) record: RecordId,
    index: usize,
}

#[derive(Debug)]
struct Delivery {
    count: i16,
    /// `None` if it changed during the fetch.
    leadership: Option<Leadership>,
    /// The number of the partition's permitted losses until then.
    losses: usize,
    received_at: Duration,
    /// The lock does not expire before this time.
    expires_at: Duration,
    /// The session is known to have held the lock until this time.
    held_until: Duration,
    /// The acknowledgement that has taken effect, or may have.
    decision: Option<AcknowledgeType>,
    answered_at: Option<Duration>,
}

impl Delivery {
    /// Whether the broker has confirmed that this was the record's last delivery.
    fn is_final(&self) -> bool {
        self.answered_at.is_some() && self.decision != Some(AcknowledgeType::Release)
    }
}

impl ShareModel {
    pub(super) fn new(cluster: &Rc<Cluster>) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            settings: cluster.plan.share_settings.unwrap(),
            records: BTreeMap::new(),
            unanswered_fetches: BTreeMap::new(),
            resets: BTreeMap::new(),
        }
    }

    /// A fetch that was sent at `sent_at` has acquired the record.
    pub(super) fn delivered(
        &mut self,
        (record, count): (RecordId, i16),
        leadership: Option<Leadership>,
        sent_at: Duration,
    ) -> DeliveryId {
        self.report(record, self.check_delivery(record, count, sent_at));
        let earlier = self.history(record).last().and_then(|it| it.leadership);
        self.cluster.model().count(match earlier.zip(leadership) {
            Some((earlier, now)) if earlier != now => "redeliveries by another leader",
            Some(_) => "redeliveries",
            None => "deliveries",
        });
        let delivery = Delivery {
            count,
            leadership,
            losses: self.cluster.model().breaks(record.partition_id),
            received_at: self.cluster.world.age(),
            expires_at: self.earliest_expiry(sent_at),
            held_until: Duration::ZERO,
            decision: None,
            answered_at: None,
        };
        let deliveries = self.records.entry(record).or_default();
        let index = deliveries.len();
        deliveries.push(delivery);
        DeliveryId { record, index }
    }

    fn check_delivery(
        &self,
        record: RecordId,
        count: i16,
        sent_at: Duration,
    ) -> Result<(), String> {
        let id = record.partition_id;
        ensure!(
            (1..=self.settings.delivery_limit).contains(&count),
            "has the delivery count {count}"
        );
        if self.may_be_forgotten(record) {
            return Ok(());
        }
        if !self.may_be_forgotten_since(record, 0) {
            let model = self.cluster.model();
            ensure!(
                record.offset < model.partitions.committed_end(id) || model.was_recovering(id),
                "is delivered before its commit"
            );
            ensure!(
                (self.resets.get(&id)).is_none_or(|it| it.offset <= record.offset),
                "is delivered although a reset has passed it"
            );
        }
        for earlier in self.history(record) {
            if earlier.answered_at.is_some_and(|it| it <= sent_at) {
                ensure!(!earlier.is_final(), "returns after its acknowledgement");
                ensure!(
                    count > earlier.count,
                    "loses its delivery count, and has {count}"
                );
            }
        }
        Ok(())
    }

    /// The session has turned out to be open at `time`, and had not acknowledged the record before.
    pub(super) fn was_held(&mut self, id: DeliveryId, time: Duration) {
        let delivery = self.delivery(id);
        delivery.held_until = time.min(delivery.expires_at);
        let deliveries = &self.records[&id.record];
        let this = &deliveries[id.index];
        let overlapping = deliveries.iter().filter(|it| {
            it.leadership == this.leadership
                && it.received_at.max(this.received_at) <= it.held_until.min(this.held_until)
        });
        if overlapping.count() > 1 && self.keeps_locks(id.record, this.leadership) {
            self.report(id.record, Err("is locked twice by one leader".to_owned()));
        }
    }

    /// Whether the lock must still exist, given the broker's present `leadership`.
    pub(super) fn is_locked(&self, id: DeliveryId, leadership: Option<Leadership>) -> bool {
        let delivery = &self.records[&id.record][id.index];
        self.cluster.world.age() < delivery.expires_at
            && delivery.leadership == leadership
            && self.keeps_locks(id.record, leadership)
    }

    pub(super) fn acknowledging(&mut self, id: DeliveryId, decision: AcknowledgeType) {
        self.delivery(id).decision = Some(decision);
    }

    pub(super) fn acknowledged(&mut self, id: DeliveryId, result: ErrorCode, sent_at: Duration) {
        let (now, expiry) = (self.cluster.world.age(), self.earliest_expiry(sent_at));
        let delivery = self.delivery(id);
        let counted = match (result, delivery.decision.unwrap()) {
            (ErrorCode::None, AcknowledgeType::Renew) => {
                delivery.expires_at = expiry;
                "locks renewed"
            }
            (ErrorCode::None, decision) => {
                delivery.answered_at = Some(now);
                match decision {
                    AcknowledgeType::Accept => "records accepted",
                    AcknowledgeType::Reject => "records rejected",
                    AcknowledgeType::Release => "records released",
                    _ => "gaps acknowledged",
                }
            }
            _ if NOT_HELD.contains(&result) => {
                delivery.decision = None;
                "acknowledgements without a lock"
            }
            _ => "acknowledgements in doubt",
        };
        self.cluster.model().count(counted);
        let finals = self.history(id.record).filter(|it| it.is_final()).count();
        if finals > 1 && !self.may_be_forgotten(id.record) {
            let fault = "returns after its acknowledgement, and is acknowledged again";
            self.report(id.record, Err(fault.to_owned()));
        }
    }

    /// Checks records that the start offset has passed, and all dead letters.
    pub(super) fn check_done(&self, stored: &[FetchedRecord], letters: &[DeadLetter]) {
        for stored in stored {
            let record = RecordId {
                partition_id: stored.partition_id,
                offset: stored.offset,
                value: Some(stored.value),
            };
            let letters =
                Vec::from_iter(letters.iter().filter(|it| {
                    (it.partition_id, it.offset) == (record.partition_id, record.offset)
                }));
            for (number, letter) in letters.iter().enumerate() {
                self.report(record, self.check_dead_letter(record, letter));
                self.cluster.model().count(match letter.delivery_count {
                    _ if number > 0 => "dead letters repeated",
                    count if count == self.settings.delivery_limit => "dead letters at the limit",
                    _ => "dead letters",
                });
            }
            let checked = self.check_not_skipped(record, stored.status, !letters.is_empty());
            self.report(record, checked);
        }
    }

    fn check_not_skipped(
        &self,
        record: RecordId,
        status: TransactionStatus,
        has_dead_letter: bool,
    ) -> Result<(), String> {
        let may_be_forgotten = self.may_be_forgotten(record);
        let mut model = self.cluster.model();
        if self.settings.is_read_committed && status != TransactionStatus::Plain {
            if model.may_hang(record.partition_id) {
                return Ok(());
            }
            if status == TransactionStatus::Ended(TransactionOutcome::Abort) {
                ensure!(
                    self.all_of(record).is_empty(),
                    "is aborted, and was delivered"
                );
                model.count("aborted records skipped");
                return Ok(());
            }
        }
        if (self.resets.get(&record.partition_id)).is_some_and(|it| record.offset < it.offset) {
            return Ok(());
        }
        let is_accepted = |it: &Delivery| it.decision == Some(AcknowledgeType::Accept);
        let is_accepted = match may_be_forgotten {
            true => self.all_of(record).iter().any(is_accepted),
            false => self.history(record).any(is_accepted),
        };
        let needs_letter = self.settings.has_dead_letters && !model.has_lost_some_of(DEAD_LETTERS);
        ensure!(
            is_accepted || self.may_have_failed(record) && (has_dead_letter || !needs_letter),
            "is skipped: it is neither accepted nor a dead letter"
        );
        Ok(())
    }

    fn check_dead_letter(&self, record: RecordId, letter: &DeadLetter) -> Result<(), String> {
        // The letter may be that of a lost record at the same offset.
        if self.may_be_forgotten_since(record, 0) {
            return Ok(());
        }
        ensure!(
            letter.value == record.value.filter(|_| self.settings.copies_dead_letters),
            "is copied wrongly to {letter:?}"
        );
        let deliveries = self.all_of(record);
        let is_rejected = deliveries.iter().any(|it| {
            it.decision == Some(AcknowledgeType::Reject) && it.count == letter.delivery_count
        });
        let is_at_limit = letter.delivery_count == self.settings.delivery_limit;
        ensure!(
            is_rejected || is_at_limit && self.may_have_failed(record),
            "has not failed, and has {letter:?}"
        );
        let is_accepted =
            |it: &Delivery| it.is_final() && it.decision == Some(AcknowledgeType::Accept);
        ensure!(
            !deliveries.iter().any(is_accepted) || self.resets.contains_key(&record.partition_id),
            "is accepted, and has {letter:?}"
        );
        Ok(())
    }

    /// Whether the record may have been rejected, or have reached the delivery limit.
    fn may_have_failed(&self, record: RecordId) -> bool {
        let deliveries = self.all_of(record);
        let unseen = self.unanswered_fetches.get(&record.partition_id);
        deliveries.len() + unseen.unwrap_or(&0) >= self.settings.delivery_limit as usize
            || (deliveries.iter()).any(|it| it.decision == Some(AcknowledgeType::Reject))
    }

    /// Whether a permitted loss, or a reset in doubt, may have undone the record's state.
    fn may_be_forgotten(&self, record: RecordId) -> bool {
        let first = self.all_of(record).first();
        self.may_be_forgotten_since(record, first.map_or(0, |it| it.losses))
    }

    fn may_be_forgotten_since(&self, record: RecordId, losses: usize) -> bool {
        let model = self.cluster.model();
        model.has_lost_some_of(OFFSETS_TOPIC)
            || (model.first_lost_offset(record.partition_id, losses))
                .is_some_and(|it| it <= record.offset)
            || (self.resets.get(&record.partition_id)).is_some_and(|it| it.done_at.is_none())
    }

    fn keeps_locks(&self, record: RecordId, leadership: Option<Leadership>) -> bool {
        leadership.is_some() && !self.may_be_forgotten(record)
    }

    /// A broker's clock may be 5 % fast.
    fn earliest_expiry(&self, sent_at: Duration) -> Duration {
        sent_at + self.settings.lock_duration * 9 / 10
    }

    fn delivery(&mut self, id: DeliveryId) -> &mut Delivery {
        &mut self.records.get_mut(&id.record).unwrap()[id.index]
    }

    fn all_of(&self, record: RecordId) -> &[Delivery] {
        self.records.get(&record).map_or(&[], Vec::as_slice)
    }

    /// The deliveries since the reset.
    fn history(&self, record: RecordId) -> impl Iterator<Item = &Delivery> {
        let since = (self.resets.get(&record.partition_id)).and_then(|it| it.done_at);
        (self.all_of(record).iter()).filter(move |it| Some(it.received_at) > since)
    }

    pub(super) fn report(&self, record: RecordId, checked: Result<(), String>) {
        let Err(why) = checked else { return };
        let name = self.cluster.model().name_of(record.partition_id).to_owned();
        let deliveries = self.all_of(record).iter().map(|it| format!("{it:?}"));
        self.cluster.fail(format!(
            "record {:?} at offset {} of {name} {why}\n{}",
            record.value,
            record.offset,
            Vec::from_iter(deliveries).join("\n")
        ));
    }
}
