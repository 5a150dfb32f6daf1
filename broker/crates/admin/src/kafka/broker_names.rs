//! Adjusts the defaults of broker configs to what Kafka's tools expect to read.

use corelog_config::{ConfigDescription, ValueSource};
use corelog_metadata::{MetadataImage, TRANSACTIONS_TOPIC};

/// Caps default replication factors at what this cluster can provide, because applications create
/// topics with the values that they read here.
pub(super) fn fit_factors(image: &MetadataImage, settings: &mut [ConfigDescription]) {
    let most = if image.supports_replication() {
        image.brokers.len().max(1)
    } else {
        1
    };
    for setting in settings {
        if setting.name.ends_with(".replication.factor")
            && setting.source == ValueSource::Default
            && setting
                .value
                .parse()
                .is_ok_and(|factor: usize| factor > most)
        {
            setting.value = most.to_string();
            setting.default_value.clone_from(&setting.value);
        }
    }
}

/// Shows an unset `transaction.state.log.min.isr` as the value in force.
pub(super) fn resolve_min_isr(image: &MetadataImage, settings: &mut [ConfigDescription]) {
    for setting in settings {
        if setting.name == "transaction.state.log.min.isr" && setting.source == ValueSource::Default
        {
            // The topic does not exist before the first transaction.
            let topic = image.topic(TRANSACTIONS_TOPIC);
            setting.value = topic
                .map_or(1, |it| it.config.min_insync_replicas)
                .to_string();
            setting.default_value.clone_from(&setting.value);
        }
    }
}
