//! The settings of automatic balancing.

use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_metadata::{MetadataImage, SettingsOwner};

use crate::disk::DiskLimits;

const COPIES_MAX: &str = "balance.copies.max";
/// The default of [`COPIES_MAX`] applies to every this many shards of a broker.
const SHARDS_PER_COPIES_MAX: u16 = 8;

/// The `balance.` settings in force. [`BrokerConfig`] describes them.
#[derive(Clone, Debug)]
pub struct BalanceSettings {
    pub is_enabled: bool,
    pub interval: Duration,
    pub(crate) dead_after: Duration,
    pub(crate) replaces_racks: bool,
    pub(crate) stable_after: Duration,
    pub(crate) backoff: Duration,
    pub(crate) copy_timeout: Duration,
    copies_max: usize,
    is_copies_max_explicit: bool,
    pub(crate) disk_limits: DiskLimits,
}

impl BalanceSettings {
    /// The cluster's dynamic settings over the controller's static `config`.
    pub fn of(config: &BrokerConfig, image: &MetadataImage) -> Self {
        let dynamic = image.settings(&SettingsOwner::AllBrokers);
        let mut config = config.clone();
        config.auto_balance_enable = image.balances_unless_changed(&config);
        let config = config.with_changed(|name| dynamic.get(name).map(String::as_str));
        let high_percent = config.balance_disk_high_percent;
        Self {
            is_enabled: config.auto_balance_enable,
            interval: config.balance_interval,
            dead_after: config.balance_dead_after,
            replaces_racks: config.balance_dead_racks_enable,
            stable_after: config.balance_stable_after,
            backoff: config.balance_backoff,
            copy_timeout: config.balance_copy_timeout,
            copies_max: config.balance_copies_max,
            is_copies_max_explicit: config.is_chosen(COPIES_MAX)
                || dynamic.contains_key(COPIES_MAX),
            disk_limits: DiskLimits {
                high_percent,
                low_percent: config.balance_disk_low_percent.min(high_percent),
            },
        }
    }

    /// How many replicas a broker with `shards` may receive at a time.
    pub(crate) fn copies_max(&self, shards: u16) -> usize {
        match self.is_copies_max_explicit {
            true => self.copies_max,
            false => self.copies_max * usize::from(shards.div_ceil(SHARDS_PER_COPIES_MAX).max(1)),
        }
    }
}
