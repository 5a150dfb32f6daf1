//! Collects the brokers' load reports while this node is the active controller, for each round of
//! balancing and before a command that places replicas.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use corelog_balance::{BalanceSettings, Measurements, PlacerInputs};
use corelog_collections::InsertAll;
use corelog_metadata::command::{Command, Drain, Reassignment};
use corelog_metadata::{BALANCE_LEVEL, LoadReport, MetadataImage};
use corelog_peer::Endpoint;
use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, Notify, beside, now, timeout};
use futures_util::future::{Either, LocalBoxFuture, join_all, select};

use super::calls::ReportLoad;
use super::handle::Controller;
use super::sessions::Sessions;

/// New partitions use a measurement for this many times as long as it took. That bounds the cost
/// of creating many topics, however large the cluster.
const REUSE_FACTOR: u32 = 20;
/// The longest that a command waits for reports. With its other waits, it stays below the
/// forwarding broker's `RESPONSE_TIMEOUT`.
const WAIT_MAX: Duration = Duration::from_secs(4);

type LoadSource = Box<dyn Fn() -> LocalBoxFuture<'static, Option<LoadReport>>>;

#[derive(Default)]
pub(super) struct Measuring {
    /// Asks this node's shards. Unset until they run.
    own_load: OnceCell<LoadSource>,
    latest: RefCell<Arc<Measurements>>,
    reusable_until: Cell<Option<Instant>>,
    /// Measurements are numbered, and one runs at a time.
    wanted: Cell<u64>,
    begun: Cell<u64>,
    ended: Cell<u64>,
    changed: Notify,
}

impl Measuring {
    pub(super) fn latest(&self) -> Arc<Measurements> {
        Arc::clone(&self.latest.borrow())
    }

    pub(super) fn placer_inputs(&self, sessions: &Sessions) -> PlacerInputs {
        PlacerInputs {
            measurements: self.latest(),
            avoided: sessions.demotions.avoided(now()),
            plan: None,
        }
    }

    /// Waits for a measurement that begins after this call, or for the end of the term.
    pub(super) async fn refresh(&self) {
        let number = self.begun.get() + 1;
        self.wanted.set(number);
        self.changed.notify_waiters();
        while self.ended.get() < number {
            self.changed.notified().await;
        }
    }

    pub(super) fn end_term(&self) {
        self.latest.take();
        self.begun.set(self.wanted.get());
        self.ended.set(self.wanted.get());
        self.changed.notify_waiters();
    }
}

impl Controller {
    /// Lets the controller ask for this broker's load. `collect` asks the shards.
    pub fn report_load_with(
        &self,
        collect: impl Fn() -> LocalBoxFuture<'static, Option<LoadReport>> + 'static,
    ) {
        self.measuring.own_load.get_or_init(|| Box::new(collect));
    }

    /// `None` while the shards start or stop, or if one of them does not respond.
    pub(super) async fn report_load(&self, call: ReportLoad) -> Option<LoadReport> {
        let collect = self.measuring.own_load.get()?;
        let report = async {
            self.applied.by_all(call.offset).await.then_some(())?;
            collect().await
        };
        timeout(self.disk_timeout(), report).await.ok()?
    }

    /// Measures, if `command` places replicas. If that takes too long, the last reports count.
    pub(super) async fn measure_for(&self, command: &Command) {
        if self.check_active().is_ok()
            && self.image().brokers.len() > 1
            && let Some(time_limit) = self.time_to_measure(command)
        {
            let _ = timeout(time_limit.min(WAIT_MAX), self.measuring.refresh()).await;
        }
    }

    /// `None` if the command needs no new measurement.
    fn time_to_measure(&self, command: &Command) -> Option<Duration> {
        let (image, whole) = (self.image(), self.disk_timeout() * 2);
        match command {
            Command::Drain {
                drain: Drain::Replicas,
                ..
            }
            | Command::UnregisterBroker { .. } => Some(whole),
            // `corelog topic reassign` validates first, and then plans with the result.
            Command::Reassign {
                partitions,
                validate_only,
                ..
            } => (*validate_only || partitions.iter().any(|it| adds_replica(&image, it)))
                .then_some(whole),
            Command::CreateTopics { .. }
            | Command::CreatePartitions { .. }
            | Command::CreateMirrors { .. }
            | Command::RestoreTopic { .. } => {
                let is_recent = self.measuring.reusable_until.get() > Some(now());
                match self.measuring.latest().image() {
                    Some(measured) if is_recent && measured.brokers == image.brokers => None,
                    Some(_) => Some(self.disk_timeout() / 6),
                    None => Some(whole),
                }
            }
            _ => None,
        }
    }

    /// Serves [`Measuring::refresh`] until it is dropped. The term `began` then.
    pub(super) async fn measure_on_request(&self, began: Instant) {
        let measuring = &self.measuring;
        loop {
            while measuring.wanted.get() == measuring.ended.get() {
                measuring.changed.notified().await;
            }
            measuring.begun.set(measuring.wanted.get());
            self.measure(began).await;
            measuring.ended.set(measuring.begun.get());
            measuring.changed.notify_waiters();
        }
    }

    async fn measure(&self, began: Instant) {
        let (image, asked_at) = (self.image(), now());
        let settings = BalanceSettings::of(&self.local_node.config, &image);
        let (last, interval) = (self.measuring.latest(), settings.interval);
        let reports = self.collect_reports(&image).await;
        // Many partitions would delay this thread's heartbeats.
        let at = asked_at - began;
        match beside(move || last.with(&image, &reports, &settings, at)).await {
            Ok(next) => *self.measuring.latest.borrow_mut() = Arc::new(next),
            Err(error) => tracing::warn!(
                "the controller cannot start a thread to measure the brokers' load: {error}"
            ),
        }
        let reusable_for = interval.min(asked_at.elapsed() * REUSE_FACTOR);
        self.measuring
            .reusable_until
            .set(Some(now() + reusable_for));
    }

    async fn collect_reports(&self, image: &MetadataImage) -> BTreeMap<BrokerId, LoadReport> {
        let offset = image.offset;
        let brokers = image
            .live_brokers()
            .filter(|it| it.features.highest >= BALANCE_LEVEL);
        let asking = brokers.map(async |broker| {
            let asked = self.ask_for_report(broker.id, ReportLoad { offset });
            let fenced = self.until(|it| !it.is_live(broker.id));
            match select(pin!(asked), pin!(fenced)).await {
                Either::Left((report, _)) => Some((broker.id, report?)),
                Either::Right(_) => None,
            }
        });
        join_all(asking).await.into_iter().flatten().insert_all()
    }

    async fn ask_for_report(&self, broker: BrokerId, call: ReportLoad) -> Option<LoadReport> {
        if broker == self.local_node.config.broker_id {
            return self.report_load(call).await;
        }
        // Longer than the broker's own limit: a call that times out may close the connection.
        let time_limit = self.disk_timeout() * 2;
        let asked = self
            .peers
            .call(broker, Endpoint::Metadata, &call, time_limit);
        asked.await.ok()?
    }
}

fn adds_replica(image: &MetadataImage, asked: &Reassignment) -> bool {
    let topic = image.topic(&asked.partition.topic);
    let state = topic.and_then(|it| it.partition(asked.partition.partition));
    state.is_some_and(|state| {
        asked
            .replicas
            .iter()
            .flatten()
            .any(|it| !state.replicas.contains(it))
    })
}
