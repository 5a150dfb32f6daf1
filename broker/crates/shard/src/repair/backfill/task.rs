//! The task of one log: rounds of asking the other replicas, until it has no lost or suspect offsets.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_log::{OffsetRanges, Provenance, RepairError, gaps};
use corelog_metadata::PartitionImage;
use corelog_protocol::record::split_batches;
use corelog_protocol::{BrokerId, Offset, RouteHint};
use corelog_runtime::{Instant, now, timeout};

use super::decision::{Decision, decide};
use super::fetching::Source;
use super::{Backfill, MAX_RANGES, Phase, is_unmarked};
use crate::images::ownership::route_to;
use crate::state::ShardState;

/// Brokers that restart together are not all live at once. Readers wait this long for a replica
/// outside the ISR.
const ABSENT_REPLICA_WAIT: Duration = Duration::from_secs(10);
/// The backoff between rounds. It doubles while nothing changes.
const BACKOFF: Duration = Duration::from_millis(100);
const MAX_UNSETTLED_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(60 * 60);
/// How often a backoff checks for new lost or suspect offsets.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How much of a segment's beginning is searched for the markers of a repair.
const MARKER_BYTES: usize = 16 << 10;

struct Task {
    shard: Rc<ShardState>,
    backfill: Rc<Backfill>,
    began: Instant,
    /// What the file `lost-offsets` is known to hold.
    stored: Option<OffsetRanges>,
    /// The last message about the log.
    reported: String,
}

pub(super) async fn run(shard: Rc<ShardState>, backfill: Rc<Backfill>) {
    let log = &backfill.log;
    let mut task = Task {
        shard: Rc::clone(&shard),
        backfill: Rc::clone(&backfill),
        began: now(),
        stored: Some(log.completeness.lost.borrow().clone()).filter(OffsetRanges::is_empty),
        reported: String::new(),
    };
    let mut backoff = BACKOFF;
    while log.is_open() && !log.is_going_away() {
        if backfill.is_search_due.take() && !log.may_be_compacted() {
            backfill.narrow_suspect_gaps().await;
        }
        let before = task.circumstances();
        // The last round tells the other replicas that their copies are no longer needed.
        let is_last = backfill.wanted().is_empty();
        task.store().await;
        task.round().await;
        task.store().await;
        let max_backoff = match (backfill.phase.get(), backfill.is_paused.get()) {
            (Phase::Settled, false) if is_last && backfill.wanted().is_empty() => break,
            (Phase::Settled, false) if log.completeness.withheld.borrow().is_empty() => MAX_BACKOFF,
            _ => MAX_UNSETTLED_BACKOFF,
        };
        let until = now() + backoff.min(max_backoff);
        while now() < until && task.circumstances() == before && !log.is_going_away() {
            let wait = POLL_INTERVAL.min(until.duration_since(now()));
            let _ = timeout(wait, shard.metadata.changed()).await;
        }
        backoff = match task.circumstances() == before {
            true => max_backoff.min(backoff * 2),
            false => BACKOFF,
        };
    }
    shard.backfills.end(&backfill);
}

impl Backfill {
    /// Takes this log for a copy of one that was compacted under an earlier `cleanup.policy`. A
    /// repaired log is compared first: older versions made uncompacted logs look compacted too.
    pub(super) fn note_compacted_replica(&self) {
        let completeness = &self.log.completeness;
        let is_repaired = completeness.provenance.get() == Provenance::RepairedWithoutMark;
        if !self.log.may_be_compacted() && !is_repaired {
            completeness.was_compacted.set(true);
            completeness.suspect_gaps.take();
        }
    }

    /// Replaces the range in which a log may have gaps by the gaps themselves.
    async fn narrow_suspect_gaps(&self) {
        let (log, mut from) = (&self.log, Offset::ZERO);
        let suspect_gaps = &log.completeness.suspect_gaps;
        for segment in log.segments() {
            let offsets = from.max(log.log_start_offset())..segment.end_offset;
            from = segment.end_offset;
            if suspect_gaps
                .borrow()
                .first_within(offsets.clone())
                .is_none()
            {
                continue;
            }
            let markers = self
                .suspect_markers(offsets.start.max(segment.base_offset))
                .await;
            let gaps = gaps::find(log, segment.base_offset, f64::INFINITY).await;
            // Otherwise all batches of the segment are compared.
            if let Ok(gaps) = gaps
                && suspect_gaps.borrow().iter().len() + gaps.len() < MAX_RANGES
            {
                // Lost offsets need not be gaps: a repair's markers stay withheld.
                let mut cleared = OffsetRanges::default();
                cleared.insert(offsets);
                (log.completeness.lost.borrow().iter()).for_each(|it| cleared.remove(it));
                for set in [suspect_gaps, &log.completeness.withheld] {
                    cleared.iter().for_each(|it| set.borrow_mut().remove(it));
                    set.borrow_mut().extend(gaps.iter().cloned());
                    set.borrow_mut().extend(markers.clone());
                }
            }
        }
    }

    /// A repair of a lost end closes open transactions with markers, in a new segment. The other
    /// replicas have other batches at those offsets, in the same leader epoch.
    async fn suspect_markers(&self, from: Offset) -> Option<Range<Offset>> {
        let log = &self.log;
        if log.completeness.provenance.get() != Provenance::RepairedWithoutMark {
            return None;
        }
        let read = log.read_unconfirmed(from, log.log_end_offset(), MARKER_BYTES);
        let bytes = read.await.ok()?.to_bytes();
        let batches = split_batches(&bytes).map_while(Result::ok);
        let markers = batches.take_while(|it| it.is_control());
        let offsets = markers.map(|it| it.base_offset()..it.next_offset());
        offsets.reduce(|first, last| first.start..last.end)
    }
}

impl Task {
    async fn round(&mut self) {
        let (shard, backfill) = (Rc::clone(&self.shard), Rc::clone(&self.backfill));
        let (id, own) = (backfill.log.id(), shard.broker_id());
        let Some(partition) = self.partition() else {
            return;
        };
        let asked = backfill.wanted();
        let sources = self.fetch_from_all(&partition).await;
        let wanted = backfill.wanted();
        let is_current = self
            .partition()
            .is_some_and(|it| it.leader_epoch == partition.leader_epoch);
        // A replica that goes to quarantine is closed before its log.
        let is_open = backfill.log.is_open() && shard.replicas.get_open(id).is_some();
        // The next round follows at once, and tells the other replicas what is still lost.
        if !is_current || wanted != asked || !is_open {
            if wanted != asked {
                backfill.set_phase(Phase::Asking);
            }
            return;
        }
        if shard.replicas.damaged().contains(id) {
            return backfill.set_phase(Phase::Waiting);
        }
        let has_answered = |broker: &BrokerId| {
            *broker == own || sources.iter().any(|it| it.route.broker == *broker)
        };
        let all_answered = partition.replicas.iter().all(has_answered);
        let leader_answered = partition.leader.as_ref().is_some_and(has_answered);
        let awaits_answers = !wanted.is_empty()
            && !(leader_answered
                && partition.in_sync_replicas.iter().all(has_answered)
                && (all_answered || self.began.elapsed() >= ABSENT_REPLICA_WAIT));

        let absent = partition.replicas.iter().filter(|it| !has_answered(it));
        let old_holders = sources
            .iter()
            .filter(|it| it.is_old && !it.unfit.is_empty());
        let unaware = absent.copied().chain(old_holders.map(|it| it.route.broker));
        (backfill.log.completeness.unaware_replicas).replace(unaware.collect());
        let decision = decide(own, &partition, &sources);
        let mut withheld = OffsetRanges::default();
        if decision != Decision::Serve {
            sources
                .iter()
                .for_each(|it| withheld.extend(it.unfit.iter()));
        }
        if partition.leader == Some(own) {
            // The replica that is to take over must first copy the rest of this log.
            let holders = sources.iter().filter(|it| it.can_take_over());
            let end = holders
                .map(|it| it.state.end_offset.unwrap_or(Offset::MAX))
                .max();
            withheld.clamp(Offset::ZERO..end.unwrap_or(Offset::MAX));
        }
        if awaits_answers {
            let before = backfill.log.completeness.withheld.borrow();
            withheld.extend(
                wanted
                    .iter()
                    .filter(|it| before.first_within(it.clone()).is_some()),
            );
        }
        backfill.set_phase(match decision {
            Decision::Serve if withheld.is_empty() => Phase::Settled,
            Decision::Serve => Phase::Asking,
            _ => Phase::Waiting,
        });
        let completeness = &backfill.log.completeness;
        if is_leader_unsettled(&partition, &sources) {
            // This replica may be elected next.
            withheld.extend(
                completeness
                    .suspect_start
                    .get()
                    .map(|start| Offset::ZERO..start),
            );
        }
        completeness.withheld.replace(withheld);
        if let Some((leader, _)) = shard.replicas.led(id) {
            leader.withheld_offsets_changed();
        }
        match decision {
            Decision::Serve | Decision::Wait if !leader_answered && !wanted.is_empty() => {}
            Decision::Serve | Decision::Wait => backfill.is_paused.set(false),
            Decision::LeaveIsr | Decision::CopyAgain(_) => backfill.is_paused.set(true),
        }
        shard.reassign_replication_role(id);

        let holder = sources.iter().find(|it| !it.unfit.is_empty());
        if holder.is_none() && !awaits_answers {
            self.dismiss_suspicions(&partition, &sources);
        }
        self.report(decision, holder);
        match decision {
            Decision::CopyAgain(fault) => drop(shard.replicas.damaged().record(id, fault)),
            // The next round repeats it after a failure.
            Decision::LeaveIsr if partition.isr_and_elr().any(|it| it == own) => {
                let _ = shard.report_corrupt(&[id]).await;
            }
            _ => {}
        }
    }

    /// Forgets what `sources`, of which none has more than this log, are enough to explain.
    fn dismiss_suspicions(&self, partition: &PartitionImage, sources: &[Source]) {
        let backfill = &self.backfill;
        let intact = || sources.iter().filter(|it| !it.state.is_damaged);
        let are_all = intact().count() + 1 == partition.replicas.len();
        let confirms_start = |it: &Source| {
            it.state.accounts_for_start == Some(true) || partition.leader == Some(it.route.broker)
        };
        if !is_leader_unsettled(partition, sources) && (are_all || intact().any(confirms_start)) {
            backfill.log.completeness.suspect_start.take();
        }
        if are_all {
            backfill.log.completeness.suspect_gaps.take();
            let compacted = sources.iter().flat_map(|it| it.exhausted.iter());
            compacted.for_each(|it| backfill.record_complete(it));
        }
    }

    /// Returns the replicas that have answered.
    async fn fetch_from_all(&self, partition: &PartitionImage) -> Vec<Source> {
        let (shard, backfill, log) = (&self.shard, &self.backfill, &self.backfill.log);
        // A follower with an earlier start may only have missed a deletion. So it is believed only by
        // a leader that has another reason to doubt its own.
        let leads = partition.leader == Some(shard.broker_id());
        if leads && !is_unmarked(log) && backfill.phase.get() == Phase::Settled {
            log.completeness.suspect_start.take();
        }
        let mut asked = Vec::new();
        for route in self.live_replicas(partition) {
            asked.extend(backfill.ask(shard, route).await);
        }
        if asked.iter().any(|it| it.state.is_compacted) {
            backfill.note_compacted_replica();
        }
        let mut sources = Vec::new();
        for mut source in asked {
            if !leads && partition.leader != Some(source.route.broker) {
                source.state.accounts_for_start = None;
            }
            // The metadata names a restarted leader until it registers. It may have lost the end of
            // its log, so no replica may leave the ELR on its account.
            let is_deposed =
                source.state.is_follower && partition.leader == Some(source.route.broker);
            if backfill.fetch_all(shard, &mut source).await && !is_deposed {
                sources.push(source);
            }
        }
        sources
    }

    fn partition(&self) -> Option<PartitionImage> {
        let (image, id) = (self.shard.image(), self.backfill.log.id());
        Some(image.partition(id.topic_id, id.partition)?.1.clone())
    }

    /// The other replicas, those in the ISR first.
    fn live_replicas(&self, partition: &PartitionImage) -> Vec<RouteHint> {
        let (image, id) = (self.shard.image(), self.backfill.log.id());
        let others = partition.replicas.iter().copied();
        let live = others.filter(|it| *it != self.shard.broker_id() && image.is_live(*it));
        let mut routes: Vec<_> = live.filter_map(|it| route_to(&image, it, id)).collect();
        routes.dyn_sort_by_key(|it| !partition.in_sync_replicas.contains(&it.broker));
        routes
    }

    /// What makes another round worthwhile when it changes.
    fn circumstances(&self) -> impl PartialEq + use<> {
        let replicas = self
            .partition()
            .map(|it| (it.partition_epoch, self.live_replicas(&it)));
        let lost = self.backfill.log.completeness.lost.borrow().clone();
        let is_search_due = self.backfill.is_search_due.get();
        (replicas, lost, self.backfill.wanted(), is_search_due)
    }

    /// Writes the lost offsets if they have changed. A log without a mark gets one, even an empty
    /// one, once it has been compared. The next round repeats a write that failed.
    async fn store(&mut self) {
        let (log, wanted) = (&self.backfill.log, self.backfill.wanted());
        let lost = log.completeness.lost.borrow().clone();
        let (is_compared, provenance) = (wanted == lost, &log.completeness.provenance);
        if is_compared && provenance.get() == Provenance::Adopted {
            provenance.set(Provenance::Appended);
        }
        let is_due = match is_unmarked(log) {
            true => is_compared,
            false => self.stored.as_ref() != Some(&lost),
        };
        if is_due {
            match gaps::store_lost_offsets(log).await {
                Ok(()) => self.stored = Some(lost),
                Err(RepairError::Interrupted) => {}
                Err(error) => {
                    tracing::warn!("the lost offsets of a log were not recorded: {error}")
                }
            }
        }
    }

    /// `holder` has batches that could not be inserted.
    fn report(&mut self, decision: Decision, holder: Option<&Source>) {
        let log = &self.backfill.log;
        let lost = log.completeness.lost.borrow();
        let mut offsets = holder.map_or(&*lost, |it| &it.unfit).iter();
        let Some(first) = offsets
            .next()
            .filter(|_| self.backfill.phase.get() != Phase::Asking)
        else {
            return;
        };
        let cause = match holder.and_then(|it| Some((it.route.broker, it.error.as_ref()?))) {
            Some((broker, error)) => format!("Broker {broker} has them, but {error}"),
            None => "No live replica has them".to_owned(),
        };
        let effect = match decision {
            Decision::Serve => "Consumers skip them",
            Decision::Wait if holder.is_some_and(|it| it.is_old) => {
                "Consumers wait for them until that broker leads: upgrade it next"
            }
            Decision::Wait => "Consumers wait for them until that broker leads",
            Decision::LeaveIsr => "This replica leaves the ISR",
            Decision::CopyAgain(_) => "This replica is copied again",
        };
        let (start, end) = (first.start, first.end);
        let message = format!(
            "this replica lacks records of offsets {start} up to, but not including, {end}. {cause}. {effect}"
        );
        if message != self.reported {
            let partition = log.dir().file_name().unwrap_or_default().display();
            tracing::warn!(%partition, further_ranges = offsets.len(), "{message}");
            self.reported = message;
        }
    }
}

/// Such a leader confirms no start, because it may have lost the same segments.
fn is_leader_unsettled(partition: &PartitionImage, sources: &[Source]) -> bool {
    let leads = |it: &&Source| partition.leader == Some(it.route.broker);
    (sources.iter().find(leads)).is_some_and(|it| it.state.phase != Phase::Settled)
}
