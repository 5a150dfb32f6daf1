//! Compares a simulated cluster's metadata, disks, objects and responses with the records that it
//! acknowledged. The checks do not use the broker's rule of which objects are valid, so that they
//! find a fault there too.

use std::ops::Range;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_remote::{ClusterPrefix, LogId, LogPrefix, ObjectName};
use corelog_runtime::timeout;
use futures_util::future::LocalBoxFuture;

use super::super::clients::client::Client;
use super::super::clients::unchecked;
use super::super::model::{PartitionId, ensure};
use super::super::random::{once_in, pause};
use super::super::runner::SETTLE_TIMEOUT;
use super::super::waiting::poll;
use super::TOPIC;
use super::ledger::gaps;
use super::site::{DROPS_LOCAL, Site};

/// The setting that `/health` names when another cluster has the lease.
pub(super) const TAKEOVER: &str = "remote.log.lease.takeover";

impl Site {
    /// Checks this site and its copies until it is dropped.
    pub(super) async fn check_throughout(self: Rc<Self>) {
        loop {
            for site in self.copies.borrow().iter().chain([&self]) {
                site.keep_disk_pressure();
                site.check(site.check_invariants());
            }
            pause(50..150).await;
        }
    }

    fn check_invariants(&self) -> Result<(), String> {
        if let Some(fault) = self.cluster.fault() {
            return Err(format!("fails: {}", fault.lines().next().unwrap()));
        }
        ensure!(
            self.may_lose_lease.get() || !self.has_lost_lease(),
            "is locked out of its store"
        );
        for id in self.partitions() {
            let (start, allowed) = (self.recorded(id).start, self.ledger(id).deletable_below);
            ensure!(
                start <= allowed,
                "skips offsets {allowed} to {start} of partition {}",
                id.1
            );
            if !self.may_lack_records.get() {
                let lost = self.lost(id);
                ensure!(
                    lost.is_empty(),
                    "has {lost:?} of partition {} on no disk and in no object",
                    id.1
                );
            }
        }
        Ok(())
    }

    /// The last step of a story. The site must upload new records, free its disks, serve every
    /// record from the store, delete the objects that it does not need, and report nothing. A
    /// restore must find the same records.
    pub(super) async fn verify(&self) {
        self.configure(&[DROPS_LOCAL]).await;
        self.upload_all().await;
        let all = |holds: &dyn Fn(PartitionId) -> bool| self.partitions().into_iter().all(holds);
        let is_remote = |id| self.local_start(id) >= self.ledger(id).end();
        self.until("its records to leave the disks", &|| all(&is_remote))
            .await;
        self.until("the deletion of needless objects", &|| {
            all(&|id| self.needs_all_objects(id))
        })
        .await;
        self.until("its health", &|| self.finding("").is_none())
            .await;
        self.until_restorable().await;
        if self.cluster.plan.nodes == 1 && once_in(2) {
            // A new process has only the listing to go by.
            self.restart().await;
        }
        self.read_all().await;
        self.may_lack_records.set(false);
        self.check(self.check_invariants());
    }

    /// Produces to each partition, and waits until all is recorded.
    pub(super) async fn upload_all(&self) {
        let (mut client, ids) = (self.client(), self.partitions());
        for &id in &ids {
            let produced = async { while !self.produce(&mut client, id).await {} };
            self.within("a produce", Box::pin(produced)).await;
        }
        let is_recorded = |id: &PartitionId| self.recorded(*id).end >= self.ledger(*id).end();
        self.until("its last upload", &|| ids.iter().all(is_recorded))
            .await;
    }

    fn needs_all_objects(&self, id: PartitionId) -> bool {
        let (objects, start) = (self.objects(id), self.recorded(id).start);
        let is_ascending = |one: &ObjectName, next: &ObjectName| {
            one.base_offset < next.base_offset && one.end_offset < next.end_offset
        };
        // An object across the start may be unrecorded, so those within it may stay.
        let across_start = objects.iter().filter(|it| it.base_offset < start);
        let spared_end = across_start.map(|it| it.end_offset).max();
        let later = objects
            .iter()
            .copied()
            .filter(|it| Some(it.end_offset) > spared_end);
        objects.iter().all(|it| it.end_offset > start) && later.is_sorted_by(is_ascending)
    }

    pub(super) async fn read_all(&self) {
        let mut client = self.client();
        for id in self.partitions() {
            let (mut from, end) = (Offset::ZERO, self.ledger(id).end());
            let read = async {
                while from < end {
                    from = self.read_on(&mut client, id, from).await;
                    pause(1..20).await;
                }
            };
            self.within("a reader to get all records", Box::pin(read))
                .await;
        }
    }

    /// Compares the records that can be read now. A site that lacks some must not serve others in
    /// their place.
    pub(super) async fn read_available(&self) {
        let mut client = self.client();
        for id in self.partitions() {
            self.read_on(&mut client, id, Offset::ZERO).await;
        }
    }

    /// Returns the offset at which a fetch has brought nothing, or the end.
    async fn read_on(&self, client: &mut Client, id: PartitionId, from: Offset) -> Offset {
        let (mut from, end) = (from.max(self.start_of(id)), self.ledger(id).end());
        while from < end {
            let local_start = self.local_start(id);
            let records = unchecked::fetch(client, id, from).await;
            if records.is_empty() {
                break;
            }
            let compared = self.ledger(id).compare(&records);
            self.check(compared);
            for record in records {
                self.count("records compared");
                if record.offset < local_start {
                    self.count("records read from the store");
                }
                from = Offset::new(record.offset.get() + 1);
            }
        }
        from
    }

    /// Waits until the store has all recorded offsets, or `/health` reports that some are lost.
    /// Returns whether they are. No reader has asked for them by then.
    pub(super) async fn until_gaps_are_closed_or_reported(&self) -> bool {
        let has_lost = || {
            self.partitions()
                .iter()
                .any(|id| !self.lost(*id).is_empty())
        };
        let is_reported = || has_lost() && self.finding("the store lacks offsets").is_some();
        self.until("the upload or the report of a gap", &|| {
            !self.has_gaps() || is_reported()
        })
        .await;
        let is_reported = is_reported();
        if is_reported {
            self.count("gaps reported");
            self.read_available().await;
        }
        is_reported
    }

    /// Gives up the records that the store lacks, as the manual advises.
    pub(super) async fn delete_up_to_last_gap(&self) {
        for id in self.partitions() {
            if let Some(gap) = self.missing(id, self.recorded(id)).pop() {
                self.delete_records(id, gap.end).await;
            }
        }
    }

    pub(super) fn has_lost_lease(&self) -> bool {
        self.finding(TAKEOVER).is_some()
    }

    pub(super) fn has_gaps(&self) -> bool {
        self.partitions()
            .into_iter()
            .any(|id| !self.missing(id, self.recorded(id)).is_empty())
    }

    /// Before the first upload, records may be deleted without a recorded start.
    fn start_of(&self, id: PartitionId) -> Offset {
        let recorded = self.recorded(id);
        match recorded.end == Offset::ZERO {
            true => self.ledger(id).deletable_below,
            false => recorded.start,
        }
    }

    fn lost(&self, id: PartitionId) -> Vec<Range<Offset>> {
        self.missing(id, self.start_of(id)..self.local_start(id))
    }

    fn missing(&self, id: PartitionId, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        gaps(
            offsets,
            self.objects(id).iter().map(ObjectName::offsets).collect(),
        )
    }

    pub(super) fn recorded(&self, id: PartitionId) -> Range<Offset> {
        let range = self.image().and_then(|it| it.remote.range(id.0, id.1));
        range.map(|it| it.start..it.end).unwrap_or_default()
    }

    pub(super) fn cluster_prefix(&self) -> ClusterPrefix {
        ClusterPrefix::new(&self.image().unwrap().cluster_id)
    }

    pub(super) fn log_prefix(&self) -> Option<LogPrefix> {
        let image = self.image()?;
        let log_id = image.remote.log_id(image.topic(TOPIC)?.id)?;
        Some(self.cluster_prefix().log(TOPIC, LogId(log_id.get())))
    }

    /// All objects of the partition, in the order of their names.
    pub(super) fn objects(&self, id: PartitionId) -> Vec<ObjectName> {
        let (log, stored) = (self.log_prefix(), self.bucket().objects());
        let parsed = stored
            .keys()
            .filter_map(|key| log.as_ref()?.parse_object(key, 0));
        Vec::from_iter(parsed.filter(|it| it.0 == id.1).map(|it| it.1.name))
    }

    pub(super) async fn until_next_upload(&self) {
        let sum = || -> i64 {
            self.partitions()
                .iter()
                .map(|id| self.recorded(*id).end.get())
                .sum()
        };
        let before = sum();
        self.until("an upload", &|| sum() > before).await;
    }

    pub(super) async fn until(&self, what: &str, holds: &dyn Fn() -> bool) {
        self.within(what, Box::pin(poll(10..40, holds))).await;
    }

    pub(super) async fn within(&self, what: &str, step: LocalBoxFuture<'_, ()>) {
        if timeout(SETTLE_TIMEOUT, step).await.is_err() {
            self.check(Err(format!("waits in vain for {what}")));
            std::future::pending().await
        }
    }

    /// The state of the site, for the message of a failure.
    pub(super) fn describe(&self) -> String {
        let mut lines = vec![format!("its health says {:?}", self.finding(""))];
        for id in self.partitions() {
            let name = |it: &ObjectName| {
                format!("{}..{}@{}", it.base_offset, it.end_offset, it.leader_epoch)
            };
            let objects = Vec::from_iter(self.objects(id).iter().map(name)).join(" ");
            let (Range { start, end }, local_start) = (self.recorded(id), self.local_start(id));
            lines.push(format!(
                "partition {} records {start}..{end}, is local from {local_start}, and has the objects {objects}",
                id.1
            ));
        }
        lines.join("\n")
    }
}
