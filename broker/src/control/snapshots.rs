//! Collects stats from the shards and the metadata thread, with a timeout.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use corelog_protocol::ShardId;
use corelog_runtime::Progress;
use corelog_runtime::remote::ReplyReceiver;
use corelog_telemetry::metrics::{ClusterSnapshot, Lags, Page, ShardFigures, ShardSnapshot, Times};
use futures_util::future::{join, join_all};

/// After this long a shard counts as unresponsive. Even a busy shard responds within milliseconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends stats requests without blocking. Each method returns `None` if the target's queue is full.
pub(crate) trait AskShards: Send + Sync + 'static {
    fn snapshot(&self, shard: ShardId) -> Option<ReplyReceiver<ShardSnapshot>>;

    /// `offsets_max` limits the committed offsets that the shard needs to return.
    fn figures(&self, shard: ShardId, offsets_max: usize) -> Option<ReplyReceiver<ShardFigures>>;

    fn lags(&self, shard: ShardId) -> Option<ReplyReceiver<Lags>>;

    /// Queries the metadata thread.
    fn cluster(&self) -> Option<ReplyReceiver<ClusterSnapshot>>;
}

pub(super) struct Snapshots {
    begun: Instant,
    shards: u16,
    /// `metrics.series.max`
    series_max: usize,
    start: Progress,
    ask: Box<dyn AskShards>,
    /// By shard.
    told_last: Mutex<Vec<Told>>,
}

/// A shard's last reported values for the metrics that are summed across shards.
#[derive(Clone, Default)]
struct Told {
    request_times: Arc<Times>,
    figures: Arc<ShardFigures>,
}

pub(super) struct Collected {
    pub(super) shards: Vec<ShardSnapshot>,
    /// Shards that did not respond in time.
    pub(super) silent: Vec<ShardId>,
}

impl Snapshots {
    pub(super) fn new(
        shards: usize,
        series_max: usize,
        start: Progress,
        ask: impl AskShards,
    ) -> Self {
        Self {
            begun: Instant::now(),
            shards: u16::try_from(shards).expect("a broker has at most 1024 shards"),
            series_max,
            start,
            ask: Box::new(ask),
            told_last: Mutex::new(vec![Told::default(); shards]),
        }
    }

    /// `None` once startup is complete.
    pub(super) fn start_under_way(&self) -> Option<&Progress> {
        (!self.start.is_over()).then_some(&self.start)
    }

    pub(super) async fn collect(&self) -> Collected {
        let mut collected = Collected {
            shards: Vec::new(),
            silent: Vec::new(),
        };
        for answer in self.ask_all(|shard| self.ask.snapshot(shard)).await {
            match answer {
                Ok(snapshot) => collected.shards.push(snapshot),
                Err(shard) => collected.silent.push(shard),
            }
        }
        collected
    }

    /// `None` during startup, or if the metadata thread does not respond in time.
    pub(super) async fn cluster(&self) -> Option<ClusterSnapshot> {
        if self.start_under_way().is_some() {
            return None;
        }
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.ask.cluster()?);
        answer.await.ok()?.ok()
    }

    /// Follower lag, aggregated over the shards that respond in time.
    pub(super) async fn lags(&self) -> Lags {
        let mut all = Lags::default();
        let answers = self.ask_all(|shard| self.ask.lags(shard)).await;
        for (follower, lag) in answers.into_iter().flatten().flat_map(|lags| lags.0) {
            all.add(follower, lag);
        }
        all
    }

    /// Collects the data for `/metrics`. Sums use the last known values of an unresponsive shard.
    pub(super) async fn page(&self) -> Page {
        let figures = self.ask_all(|shard| self.ask.figures(shard, self.series_max));
        let (collected, figures) = join(self.collect(), figures).await;
        let told = {
            let told_last = self.told_last.lock();
            let mut told = told_last.unwrap_or_else(PoisonError::into_inner);
            for snapshot in &collected.shards {
                let times = Arc::new(snapshot.request_times.clone());
                told[usize::from(snapshot.shard.get())].request_times = times;
            }
            for (told, figures) in told.iter_mut().zip(figures) {
                if let Ok(figures) = figures {
                    told.figures = Arc::new(figures);
                }
            }
            told.clone()
        };
        let (request_times, figures) = told
            .into_iter()
            .map(|told| (told.request_times, told.figures))
            .unzip();
        Page {
            uptime: self.begun.elapsed(),
            shards: collected.shards,
            silent: collected.silent,
            request_times,
            figures,
            series_max: self.series_max,
        }
    }

    /// Returns each shard's response, or its id if it timed out. During startup all fail without
    /// being queried.
    async fn ask_all<T: Send>(
        &self,
        ask: impl Fn(ShardId) -> Option<ReplyReceiver<T>>,
    ) -> Vec<Result<T, ShardId>> {
        let is_starting = self.start_under_way().is_some();
        let answers = (0..self.shards).map(ShardId::new).map(async |shard| {
            if is_starting {
                return Err(shard);
            }
            let answer = ask(shard).ok_or(shard)?;
            match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(_)) | Err(_) => Err(shard),
            }
        });
        join_all(answers).await
    }
}
