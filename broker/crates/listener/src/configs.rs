//! What both protocols' DescribeConfigs share.

use corelog_config::{BrokerConfig, TopicConfig};
use corelog_metadata::MetadataImage;

/// This broker's static config, with the cluster's topic defaults in place of its own.
pub(crate) fn static_config(config: &BrokerConfig, image: &MetadataImage) -> BrokerConfig {
    let mut config = config.clone();
    if let Some(defaults) = image.cluster_defaults() {
        config.topic_defaults = TopicConfig::default().with_changed(defaults);
    }
    config
}
