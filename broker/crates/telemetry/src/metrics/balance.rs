//! Metrics of automatic balancing and the disks' forecasts, which are the active controller's work.

use super::Exposition;
use crate::metrics;

#[derive(Clone, Debug, Default)]
pub struct BalanceStats {
    pub is_enabled: bool,
    /// Rounds that this node has completed since its startup, with balancing on or off.
    pub rounds: u64,
    pub rules: Vec<RuleStats>,
    pub forecasts: Vec<ForecastStats>,
}

/// The forecast for one broker's disk.
#[derive(Clone, Debug)]
pub struct ForecastStats {
    pub broker: i32,
    pub full_in_seconds: u64,
    /// The topics that fill it most, with their bytes a second.
    pub topics: Vec<(String, u64)>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct RuleStats {
    pub rule: &'static str,
    /// Moves that this node has started, and cancelled, since its startup.
    pub started: u64,
    pub cancelled: u64,
    pub is_unmet: bool,
}

impl BalanceStats {
    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        let moves = self.rules.iter().flat_map(|it| {
            [
                (it.rule, "started", it.started),
                (it.rule, "cancelled", it.cancelled),
            ]
        });
        let full_in = self
            .forecasts
            .iter()
            .map(|it| (it.broker, it.full_in_seconds));
        let growth = self.forecasts.iter().flat_map(|it| {
            it.topics
                .iter()
                .map(|(topic, rate)| (it.broker, topic, *rate))
        });
        metrics! {
            to page;
            /// 1 if this node, as the controller, would move replicas and leaders by itself.
            gauge balance_enabled = self.is_enabled;
            /// Rounds of balancing that this node has completed as the controller.
            counter balance_rounds = self.rounds;
            /// 1 on the controller for a rule of balancing that it cannot meet without an operator.
            gauge balance_unmet by (rule) = self.rules.iter().map(|it| (it.rule, it.is_unmet));
            /// Moves that the controller has started or cancelled by itself.
            counter balance_moves by (rule, event) = moves;
            /// On the controller: the time until a broker's disk is full at its topics' growth; at
            /// most a year.
            gauge disk_full_in_seconds by (broker) = full_in;
            /// On the controller: how fast the topics grow that add the most to a broker's disk.
            gauge disk_growth_bytes_per_second by (broker, topic) = growth;
        }
    }
}
