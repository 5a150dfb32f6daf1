//! Collects stats from the shards and the metadata thread, with a timeout.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use corelog_protocol::ShardId;
use corelog_runtime::Progress;
use corelog_runtime::remote::ReplyReceiver;
use corelog_telemetry::metrics::{
    ClusterSnapshot, FollowerLags, GroupLags, MemoryStats, NodeStats, Page, PortStats,
    ShardSnapshot, ShardStats, Times, TopicTraffic,
};
use corelog_telemetry::{Trouble, TroubleKind};
use futures_util::future::{join_all, join3};

use super::audit_losses::AuditLosses;
use super::troubles;

/// After this long a shard counts as unresponsive. Even a busy shard responds within milliseconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends stats requests without blocking. Each method returns `None` if the target's queue is full.
pub(crate) trait StatsSource: Send + Sync + 'static {
    fn snapshot(&self, shard: ShardId) -> Option<ReplyReceiver<ShardSnapshot>>;

    fn figures(&self, shard: ShardId) -> Option<ReplyReceiver<ShardStats>>;

    fn lags(&self, shard: ShardId) -> Option<ReplyReceiver<FollowerLags>>;

    /// The lag in at most `_max` partitions of the groups that a shard coordinates.
    fn group_lags(&self, _shard: ShardId, _max: usize) -> Option<ReplyReceiver<GroupLags>> {
        None
    }

    /// Queries the metadata thread.
    fn cluster(&self) -> Option<ReplyReceiver<ClusterSnapshot>>;

    fn ports(&self) -> Option<PortStats> {
        None
    }

    fn memory(&self) -> Option<MemoryStats> {
        None
    }

    /// Of certificates, the keys of tokens and the audit file.
    fn security_troubles(&self) -> Vec<Trouble> {
        Vec::new()
    }

    /// What fails in the object store, and for how long.
    fn remote_trouble(&self) -> Option<(String, Duration)> {
        None
    }
}

pub(super) struct StatsCollector {
    pub(super) version: &'static str,
    begun: Instant,
    shards: u16,
    /// `metrics.series.max`
    series_max: usize,
    start: Progress,
    ask: Box<dyn StatsSource>,
    last_stats: Mutex<LastStats>,
    audit_losses: Mutex<AuditLosses>,
}

struct LastStats {
    shards: Vec<CachedStats>,
    closed_traffic: TopicTraffic,
}

/// A shard's last reported values for the metrics that are summed across shards.
#[derive(Clone, Default)]
struct CachedStats {
    snapshot: Option<Arc<ShardSnapshot>>,
    request_times: Arc<Times>,
    figures: Arc<ShardStats>,
    /// The uptime when `figures` were requested.
    requested_at: Duration,
}

#[derive(Default)]
pub(super) struct ShardSnapshots {
    pub(super) shards: Vec<ShardSnapshot>,
    /// Shards that did not respond in time.
    pub(super) silent: Vec<ShardId>,
    pub(super) has_lost_audit_events: bool,
}

impl StatsCollector {
    #[expect(clippy::disallowed_methods, reason = "HTTP is not simulated")]
    pub(super) fn new(
        version: &'static str,
        shards: usize,
        series_max: usize,
        start: Progress,
        ask: impl StatsSource,
    ) -> Self {
        Self {
            version,
            begun: Instant::now(),
            shards: u16::try_from(shards).expect("a broker has at most 1024 shards"),
            series_max,
            start,
            ask: Box::new(ask),
            audit_losses: Mutex::default(),
            last_stats: Mutex::new(LastStats {
                shards: vec![CachedStats::default(); shards],
                closed_traffic: TopicTraffic::default(),
            }),
        }
    }

    /// `None` once startup is complete.
    pub(super) fn startup_progress(&self) -> Option<&Progress> {
        (!self.start.is_over()).then_some(&self.start)
    }

    pub(super) async fn collect(&self) -> ShardSnapshots {
        let mut collected = ShardSnapshots::default();
        for response in self.query_all(|shard| self.ask.snapshot(shard)).await {
            match response {
                Ok(snapshot) => collected.shards.push(snapshot),
                Err(shard) => collected.silent.push(shard),
            }
        }
        let mut losses = self
            .audit_losses
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        collected.has_lost_audit_events =
            losses.are_recent(&collected.shards, self.begun.elapsed());
        collected
    }

    /// `None` during startup, or if the metadata thread does not respond in time.
    pub(super) async fn cluster(&self) -> Option<ClusterSnapshot> {
        if self.startup_progress().is_some() {
            return None;
        }
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, self.ask.cluster()?);
        let mut cluster = response.await.ok()?.ok()?;
        cluster.troubles.extend(self.ask.security_troubles());
        if let Some((trouble, lasted)) = self.ask.remote_trouble() {
            cluster
                .troubles
                .push(TroubleKind::ObjectStore.because(trouble));
            cluster.remote_failing_seconds = lasted.as_secs();
        }
        Some(cluster)
    }

    pub(super) fn memory(&self) -> Option<MemoryStats> {
        self.ask.memory()
    }

    /// `None` during startup, when the ACL mode is not known.
    pub(super) fn ports(&self) -> Option<PortStats> {
        self.ask.ports().filter(|_| self.start.is_over())
    }

    /// Follower lag, aggregated over the shards that respond in time.
    pub(super) async fn lags(&self) -> FollowerLags {
        let mut all = FollowerLags::default();
        let responses = self.query_all(|shard| self.ask.lags(shard)).await;
        for (follower, lag) in responses.into_iter().flatten().flat_map(|lags| lags.0) {
            all.add(follower, lag);
        }
        all
    }

    /// The lag of groups, from the shards that respond in time.
    pub(super) async fn group_lags(&self) -> GroupLags {
        let mut all = GroupLags::default();
        let responses = self.query_all(|shard| self.ask.group_lags(shard, self.series_max));
        for lags in responses.await.into_iter().flatten() {
            all.add(lags);
        }
        all
    }

    /// Collects the data for `/metrics`. Sums use the last known values of an unresponsive shard.
    pub(super) async fn page(&self) -> (Page, NodeStats) {
        let requested_at = self.begun.elapsed();
        let figures = self.query_all(|shard| self.ask.figures(shard));
        let (collected, figures, cluster) = join3(self.collect(), figures, self.cluster()).await;
        let troubles = self.troubles(&collected, cluster.clone());
        let mut last = self
            .last_stats
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let LastStats {
            shards,
            closed_traffic,
        } = &mut *last;
        // A concurrent request may have stored later values.
        for snapshot in &collected.shards {
            let cached = &mut shards[usize::from(snapshot.shard.get())];
            if (cached.snapshot.as_ref()).is_none_or(|it| it.cpu_time <= snapshot.cpu_time) {
                cached.request_times = Arc::new(snapshot.request_times.clone());
                cached.snapshot = Some(Arc::new(snapshot.clone()));
            }
        }
        for (cached, figures) in shards.iter_mut().zip(figures) {
            if let Ok(figures) = figures
                && cached.requested_at <= requested_at
            {
                closed_traffic.add_decrease(&cached.figures, &figures);
                (cached.figures, cached.requested_at) = (Arc::new(figures), requested_at);
            }
        }
        let (request_times, figures): (_, Vec<_>) = (shards.iter())
            .map(|it| (Arc::clone(&it.request_times), Arc::clone(&it.figures)))
            .unzip();
        closed_traffic.retain_reported(&figures);
        let node = NodeStats {
            cluster,
            findings: Some(troubles.iter().map(|it| it.kind).collect()),
            closed_traffic: closed_traffic.clone(),
            ..NodeStats::default()
        };
        let page = Page {
            uptime: self.begun.elapsed(),
            shards: collected.shards,
            silent: collected.silent,
            request_times,
            figures,
            series_max: self.series_max,
        };
        (page, node)
    }

    /// All that is wrong with this node, also while it starts.
    pub(super) fn troubles(
        &self,
        shards: &ShardSnapshots,
        cluster: Option<ClusterSnapshot>,
    ) -> Vec<Trouble> {
        match self.startup_progress() {
            Some(step) => vec![TroubleKind::Starting.because(format!("it is starting: {step}"))],
            None => troubles::of(shards, cluster),
        }
    }

    /// What each shard last reported for a [`page`](Self::page). Empty until all have reported,
    /// because a sum over some of them would be wrong.
    pub(super) fn last_snapshots(&self) -> Vec<Arc<ShardSnapshot>> {
        let cached = self
            .last_stats
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let all: Option<_> = cached.shards.iter().map(|it| it.snapshot.clone()).collect();
        all.unwrap_or_default()
    }

    /// Returns each shard's response, or its id if it timed out. During startup all fail without
    /// being queried.
    async fn query_all<T: Send>(
        &self,
        ask: impl Fn(ShardId) -> Option<ReplyReceiver<T>>,
    ) -> Vec<Result<T, ShardId>> {
        let is_starting = self.startup_progress().is_some();
        let responses = (0..self.shards).map(ShardId::new).map(async |shard| {
            if is_starting {
                return Err(shard);
            }
            let response = ask(shard).ok_or(shard)?;
            match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(_)) | Err(_) => Err(shard),
            }
        });
        join_all(responses).await
    }
}
