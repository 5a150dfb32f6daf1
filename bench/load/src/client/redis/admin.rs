//! Creates and deletes the streams of a topic, and reads the settings of the Redis server.

use std::fs;
use std::net::{ToSocketAddrs, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use corelog_protocol::Durability;
use redis::aio::MultiplexedConnection;
use redis::{InfoDict, cmd};

use super::{connect, key};
use crate::client::settings::Properties;
use crate::client::{FreeBytes, TopicOptions};

pub(crate) struct RedisAdmin {
    connection: MultiplexedConnection,
    has_local_address: bool,
}

impl RedisAdmin {
    pub(crate) async fn new(server: &str, timeout: Duration) -> Result<Self> {
        let address = server.rsplit_once('@').map_or(server, |(_, it)| it);
        let mut addresses = address.to_socket_addrs().into_iter().flatten();
        Ok(Self {
            connection: connect(server, timeout).await?,
            // Only an address of this machine can be bound.
            has_local_address: addresses.any(|it| UdpSocket::bind((it.ip(), 0)).is_ok()),
        })
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        Ok(cmd("PING").exec_async(&mut self.connection.clone()).await?)
    }

    /// Redis does not report free disk space, so it is known only for a server on this machine.
    pub(crate) async fn free_disk_bytes(&self) -> Result<FreeBytes> {
        if !self.has_local_address {
            return Ok(FreeBytes::new());
        }
        // A local port may lead to a container or a tunnel, whose paths mean nothing here.
        let pid = self.server_info("process_id").await?;
        if !fs::read_to_string(format!("/proc/{pid}/comm"))?.starts_with("redis") {
            return Ok(FreeBytes::new());
        }
        // Redis works in its data directory. Only its own user may follow this link.
        let disk = match rustix::fs::statvfs(format!("/proc/{pid}/cwd")) {
            Ok(disk) => disk,
            Err(_) => rustix::fs::statvfs(self.setting("dir").await?)?,
        };
        Ok([(0, Some(disk.f_bavail * disk.f_frsize))].into())
    }

    async fn server_info(&self, field: &str) -> Result<String> {
        let asking = cmd("INFO").arg("server").take();
        let info: InfoDict = asking.query_async(&mut self.connection.clone()).await?;
        Ok(info.get(field).unwrap_or_default())
    }

    async fn setting(&self, name: &str) -> Result<String> {
        let asking = cmd("CONFIG").arg("GET").arg(name).take();
        let response = asking.query_async(&mut self.connection.clone()).await;
        let pair: Vec<String> =
            response.with_context(|| format!("cannot read `{name}`: allow CONFIG GET"))?;
        Ok(pair.into_iter().nth(1).unwrap_or_default())
    }

    /// Derives the durability from the server-wide AOF settings.
    pub(crate) async fn durability(&self) -> Result<Durability> {
        let appendonly = self.setting("appendonly").await?;
        let appendfsync = self.setting("appendfsync").await?;
        Ok(match (appendonly.as_str(), appendfsync.as_str()) {
            ("yes", "always") => Durability::Sync,
            // The AOF is written before the response, and fsynced later.
            ("yes", _) => Durability::Written,
            _ => Durability::Memory,
        })
    }

    /// Only stores the partition count: Redis creates a stream on its first entry.
    pub(crate) async fn create_topic(&self, topic: TopicOptions<'_>) -> Result<Properties> {
        let mut connection = self.connection.clone();
        let version = self.server_info("redis_version").await?;
        let major = version
            .split('.')
            .next()
            .and_then(|it| it.parse::<u32>().ok());
        ensure!(
            major.is_none_or(|major| major >= 7),
            "Redis {version} cannot number entries by their place; 7.0 or later is needed"
        );
        let creating = cmd("SET")
            .arg(topic.name)
            .arg(topic.partitions)
            .arg("NX")
            .take();
        let created: Option<String> = creating.query_async(&mut connection).await?;
        ensure!(created.is_some(), "there is a key of that name");
        Ok(Properties::new())
    }

    pub(crate) async fn delete_topic(&self, name: &str) -> Result<()> {
        let mut connection = self.connection.clone();
        let partitions: i32 = cmd("GET").arg(name).query_async(&mut connection).await?;
        let mut deleting = cmd("UNLINK");
        deleting.arg(name);
        for partition in 0..partitions {
            deleting.arg(key(name, partition));
        }
        Ok(deleting.exec_async(&mut connection).await?)
    }
}
