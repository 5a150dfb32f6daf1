//! A broker of one core, on a directory in the target directory: the system's temporary directory
//! may be memory, without direct I/O.

use std::process::Command;
use std::time::Duration;

use corelog_client::{Admin, ClientConfig, NewTopic, TopicId};
use corelog_harness::{BrokerProcess, broker_binary};

/// Short, so that a death is noticed while one waits.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

pub(crate) struct Fixture {
    pub(crate) broker: BrokerProcess,
    _folder: tempfile::TempDir,
}

impl Fixture {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let millis = SESSION_TIMEOUT.as_millis();
        let session = format!("--set=group.consumer.session.timeout.ms={millis}");
        let minimum = format!("--set=group.consumer.min.session.timeout.ms={millis}");
        let command = Command::new(broker_binary());
        let broker = BrokerProcess::spawn_for_bench(command, dir.path(), &[&session, &minimum]);
        Ok(Self {
            broker: broker.serving()?,
            _folder: dir,
        })
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", self.broker.native())
    }

    pub(crate) async fn create(
        &self,
        name: &str,
        partitions: i32,
        durability: &str,
    ) -> anyhow::Result<TopicId> {
        let admin = Admin::new(&self.config()).await?;
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replication_factor: None,
            configs: vec![("durability".to_owned(), durability.to_owned())],
        };
        let created = admin.create_topics(&[topic]).await?;
        let created = created.into_iter().next();
        Ok(created.expect("one was asked for")?.id)
    }
}
