//! Tells what the balancer does: in the log, in `corelog cluster describe`, and in the metrics.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use corelog_balance::Move;
use corelog_collections::DynSort;
use corelog_metadata::command::NamedPartition;
use corelog_metadata::{
    ActionKind, BalanceRule, BalanceView, DiskView, MetadataImage, MoveView, UnmetRule,
};
use corelog_runtime::{Instant, now};
use corelog_telemetry::metrics::{BalanceStats, ForecastStats, RuleStats};

use super::shards;
use crate::automation::{ActionLog, describe_move, reason_of_move};
use crate::handle::Controller;

/// The log has the earlier ones.
const RECENT_MOVES_MAX: usize = 20;

#[derive(Default)]
pub(super) struct Status {
    /// The outcome of this term's last round.
    waiting: Option<String>,
    unmet: Vec<UnmetRule>,
    /// At most one for each partition and rule, the newest first.
    recent: VecDeque<(MoveView, Instant)>,
    /// By rule, and by whether they were cancellations.
    counts: BTreeMap<(BalanceRule, bool), u64>,
    pub(super) shard_moves: u64,
    pub(super) rounds: u64,
}

impl Status {
    /// Records those of the `moves` that `image` shows.
    fn record_moves(&mut self, image: &MetadataImage, moves: &[Move], actions: &ActionLog) {
        for it in moves {
            let found = image.partition(it.id.topic_id, it.id.partition);
            let Some((topic, _)) =
                found.filter(|(_, state)| state.target().eq(it.to.iter().copied()))
            else {
                continue;
            };
            let partition = NamedPartition {
                topic: topic.name.to_string(),
                partition: it.id.partition,
            };
            if let Some(what) = describe_move(image, it) {
                tracing::info!(rule = it.rule.name(), "{what}");
                actions.record(ActionKind::Move, what);
            }
            let key = (it.rule, it.cancelled_because.is_some());
            *self.counts.entry(key).or_default() += 1;
            self.recent
                .retain(|(old, _)| (&old.partition, old.rule) != (&partition, it.rule));
            self.recent.truncate(RECENT_MOVES_MAX - 1);
            let view = MoveView {
                partition,
                from: it.from.to_vec(),
                to: it.to.to_vec(),
                rule: it.rule,
                reason: reason_of_move(it),
                age: Duration::ZERO,
            };
            self.recent.push_front((view, now()));
        }
    }

    /// Logs a rule when it becomes unmet. Its figures may change in every round.
    pub(super) fn record_round(&mut self, waiting: Option<String>, unmet: Vec<UnmetRule>) {
        for it in unmet.iter().filter(|it| !self.is_unmet(it.rule)) {
            tracing::warn!(rule = it.rule.name(), "{}; {}", it.what, it.remedy);
        }
        (self.waiting, self.unmet) = (waiting, unmet);
        self.rounds += 1;
    }

    /// Keeps the counters.
    pub(super) fn clear(&mut self) {
        self.waiting = None;
        self.unmet.clear();
        self.recent.clear();
    }

    fn is_unmet(&self, rule: BalanceRule) -> bool {
        self.unmet.iter().any(|it| it.rule == rule)
    }
}

impl Controller {
    pub(crate) fn record_moves(&self, moves: &[Move]) {
        let mut status = self.balancing.status.borrow_mut();
        status.record_moves(&self.image(), moves, &self.actions);
    }

    pub(crate) fn balance_view(&self) -> BalanceView {
        let (image, status) = (self.image(), self.balancing.status.borrow());
        let is_enabled = self.balancing.settings(&image).is_enabled;
        let mut avoided = self.sessions.borrow().demotions.avoided(now());
        avoided.extend(image.demotions.keys());
        avoided.dyn_sort();
        avoided.dedup();
        let waiting = match self.check_active() {
            Ok(()) if self.automation().paused_until.is_some() => {
                Some("nothing moves until the end of the pause".to_owned())
            }
            Ok(()) => status.waiting.clone(),
            Err(_) => Some("no controller responds".to_owned()),
        };
        let recent = status.recent.iter().map(|(it, at)| MoveView {
            age: at.elapsed(),
            ..it.clone()
        });
        BalanceView {
            is_enabled,
            waiting: waiting.filter(|_| is_enabled),
            avoided,
            recent: recent.collect(),
            space: self.measuring.latest().view().cloned(),
            unmet: Vec::from_iter(status.unmet.iter().filter(|_| is_enabled).cloned()),
        }
    }

    pub(crate) fn balance_stats(&self) -> BalanceStats {
        let status = self.balancing.status.borrow();
        let count = |key| status.counts.get(&key).copied().unwrap_or(0);
        let rules = BalanceRule::ALL.map(|rule| RuleStats {
            rule: rule.name(),
            started: count((rule, false)),
            cancelled: count((rule, true)),
            is_unmet: status.is_unmet(rule),
        });
        let shards = RuleStats {
            rule: shards::RULE,
            started: status.shard_moves,
            ..RuleStats::default()
        };
        BalanceStats {
            is_enabled: self.balancing.settings(&self.image()).is_enabled,
            rounds: status.rounds,
            rules: rules.into_iter().chain([shards]).collect(),
            forecasts: self.forecast_stats(),
        }
    }

    fn forecast_stats(&self) -> Vec<ForecastStats> {
        if self.check_active().is_err() {
            return Vec::new();
        }
        let (image, measurements) = (self.image(), self.measuring.latest());
        let stats = image.live_brokers().map(|broker| {
            let mut disks = measurements.view().into_iter().flat_map(|it| &it.disks);
            let disk = disks.find(|it| it.broker == broker.id);
            let full_in = disk.and_then(|it| it.full_in).unwrap_or(DiskView::HORIZON);
            let topics = disk.into_iter().flat_map(|it| &it.topics);
            ForecastStats {
                broker: broker.id.get(),
                full_in_seconds: full_in.as_secs(),
                topics: topics
                    .map(|it| (it.topic.clone(), it.bytes_per_second))
                    .collect(),
            }
        });
        stats.collect()
    }
}
