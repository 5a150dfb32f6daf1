//! The topics and clients of an OpenMessaging workload, which needs Kafka's data model.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use futures_util::future::join_all;

use super::{FIRST_CONTACT, RESPONSE_TIMEOUT, Session, TOPICS_AT_ONCE, Topic};
use crate::client::group_member::GroupMember;
use crate::client::native;
use crate::client::settings::Role;
#[cfg(feature = "kafka")]
use crate::servers::Servers;

/// The most that librdkafka allows. A member does not poll while a backlog is built.
const MAX_POLL_INTERVAL_MS: u32 = 86_400_000;
const METADATA_BACKOFF: Duration = Duration::from_millis(50);

impl Session {
    /// Stops early after an interrupt. Without a `durability`, the topics get the brokers' default.
    pub async fn create_topics(
        &self,
        names: &[String],
        durability: Option<Durability>,
        partitions: i32,
    ) -> Result<()> {
        let admin = self.admin(RESPONSE_TIMEOUT).await?;
        for names in names
            .chunks(TOPICS_AT_ONCE)
            .take_while(|_| !interrupt::requested())
        {
            let created = names
                .iter()
                .map(|it| self.create_named(&admin, it, durability, partitions));
            // Waits for all, so that none is created after the run has deleted its topics.
            join_all(created)
                .await
                .into_iter()
                .collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// A group that still has members, or that the brokers have already removed, is no error.
    pub async fn try_delete_groups(&self, groups: &[String]) {
        if let Ok(admin) = self.admin(FIRST_CONTACT).await {
            admin
                .try_delete_groups(&Vec::from_iter(groups.iter().map(String::as_str)))
                .await;
        }
    }

    pub async fn has_topic(&self, name: &str) -> Result<bool> {
        let admin = self.admin(RESPONSE_TIMEOUT).await?;
        Ok(admin.topic(name).await?.is_some())
    }

    /// Waits until the broker that is asked knows this new topic.
    pub async fn durability_of(&self, name: &str) -> Result<Durability> {
        let (admin, began) = (self.admin(RESPONSE_TIMEOUT).await?, Instant::now());
        loop {
            if let Some(durability) = admin.topic(name).await?.and_then(|it| it.durability) {
                return Ok(durability);
            }
            ensure!(
                began.elapsed() < RESPONSE_TIMEOUT && !interrupt::requested(),
                "the brokers do not list topic {name}"
            );
            tokio::time::sleep(METADATA_BACKOFF).await;
        }
    }

    /// The sum of the end offsets of these topics' partitions.
    pub async fn appended(&self, names: &[String], partitions: i32) -> Result<u64> {
        let receiver = self.offset_reader().await?;
        let mut appended = 0;
        for name in names {
            let ends = receiver
                .ends(&Topic::partitions_of(name, partitions))
                .await?;
            appended += ends.iter().map(|it| it.get().unsigned_abs()).sum::<u64>();
        }
        Ok(appended)
    }

    pub(crate) async fn group_member(&self, group: &str, topic: &str) -> Result<GroupMember> {
        let settings = self.settings(
            Role::GroupMember,
            &[("max.poll.interval.ms", &MAX_POLL_INTERVAL_MS)],
        )?;
        #[cfg(feature = "kafka")]
        if let Servers::Kafka(servers) = &self.servers {
            return GroupMember::kafka(servers, &settings, group, topic);
        }
        GroupMember::native(native::with(self.config(), &settings), group, topic).await
    }
}
