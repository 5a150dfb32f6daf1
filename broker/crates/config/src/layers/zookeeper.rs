//! `zookeeper.connect` in a container, where most compose files set it for a single broker.
//!
//! Several brokers that ignored it would each become a cluster. So only broker 1 ignores it, and only
//! if no setting asks for a second replica. ZooKeeper can generate ids, so a broker without one must
//! also have a replication factor of 1, or advertise only `localhost:9092`, as no two brokers can. With
//! an authorizer it is refused: the ACLs are in ZooKeeper.

use super::{ConfigError, ConfigLayers, Entry};

const CONNECT: &str = "zookeeper.connect";

impl ConfigLayers {
    /// Says that the settings were written for one of Kafka's images. Call it before any layer.
    #[doc(hidden)]
    pub fn replace_kafkas_image(&mut self) {
        self.replaces_kafkas_image = true;
    }

    /// Whether `entry` is kept for [`Self::check_zookeeper`].
    pub(super) fn defer_zookeeper(&mut self, entry: &Entry) -> bool {
        let defers = self.replaces_kafkas_image && entry.name == CONNECT;
        if defers {
            self.zookeeper = Some(entry.clone()).filter(|it| !it.value.trim().is_empty());
        }
        defers
    }

    pub(super) fn check_zookeeper(&mut self) -> Result<(), ConfigError> {
        let Some(entry) = self.zookeeper.take() else {
            return Ok(());
        };
        if self.config.lists_nodes() {
            self.without_effect.insert(entry.name);
        } else if self.seems_alone() && self.config.authorizer_class_name.is_none() {
            self.warnings.push(format!(
                "{entry} is ignored, and this broker is a cluster of its own: several brokers need \
                 `controller.quorum.voters`"
            ));
        } else {
            return self.ignore_or_refuse(&entry);
        }
        Ok(())
    }

    fn seems_alone(&self) -> bool {
        const COUNTS: [&str; 3] = [".replication.factor", ".insync.replicas", ".min.isr"];
        let mut is_stated = false;
        for (key, (entry, _)) in &self.in_force {
            let is_count = COUNTS.iter().any(|it| key.ends_with(it));
            if is_count && entry.value.trim().parse().is_ok_and(|count: i32| count > 1) {
                return false;
            }
            is_stated |= *key == "broker.id" || key.ends_with(".replication.factor");
            is_stated |= *key == "advertised.listeners" && is_only_localhost(&entry.value);
        }
        is_stated && self.config.broker_id.get() == 1
    }
}

fn is_only_localhost(listeners: &str) -> bool {
    matches!(
        listeners.trim().split_once("://"),
        Some((_, "localhost:9092" | "127.0.0.1:9092"))
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn warnings(name: &str, value: &str) -> Result<String, ConfigError> {
        let mut layers = ConfigLayers::new();
        layers.replace_kafkas_image();
        layers.flag(CONNECT, "zookeeper:2181")?;
        layers.flag(name, value)?;
        Ok(layers.build_with_warnings()?.1.concat())
    }

    #[test]
    fn only_a_single_broker_in_a_container_ignores_zookeeper() {
        for name in ["broker.id", "offsets.topic.replication.factor"] {
            assert!(
                warnings(name, "1")
                    .unwrap()
                    .contains("a cluster of its own")
            );
            assert!(
                matches!(warnings(name, "2"), Err(ConfigError::Unsupported { .. })),
                "{name}"
            );
        }
        assert!(warnings("num.partitions", "1").is_err());
        assert!(ConfigLayers::new().flag(CONNECT, "zookeeper:2181").is_err());
    }

    #[test]
    fn a_broker_that_no_other_could_reach_ignores_zookeeper() {
        let advertising = |listeners| warnings("advertised.listeners", listeners);
        let alone = advertising("PLAINTEXT://localhost:9092").unwrap();
        assert!(alone.contains("a cluster of its own"));
        for listeners in ["PLAINTEXT://kafka:9092", "PLAINTEXT://localhost:9093"] {
            let result = advertising(listeners);
            assert!(matches!(result, Err(ConfigError::Unsupported { .. })));
        }
    }
}
