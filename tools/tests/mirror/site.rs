//! A single broker that serves as a source or as a target, and a copier between two of them.

use std::process::{Command, Stdio};

use corelog_client::{
    Admin, ClientConfig, PartitionIndex, Producer, ProducerRecord, TopicPartition,
};
use corelog_harness::{Metrics, StandaloneBroker, holds_in_time};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::harness::{Running, begin_transaction, corelog};

pub(super) struct Site {
    pub(super) runtime: Runtime,
    pub(super) broker: StandaloneBroker,
    pub(super) dir: TempDir,
    /// The option that names this cluster as the source.
    pub(super) as_source: String,
}

pub(super) struct Copier {
    pub(super) process: Running,
    http: std::net::SocketAddr,
}

impl Copier {
    pub(super) fn metrics(&self) -> Metrics {
        Metrics::read(self.http)
    }
}

impl Site {
    pub(super) fn start(settings: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let usual = [
            "journal.file.bytes=4MiB",
            "journal.files=2",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
            "super.users=User:ANONYMOUS",
        ];
        let mut options =
            Vec::from_iter(usual.iter().chain(settings).flat_map(|it| ["--set", *it]));
        options.extend(["--kafka-listen", "127.0.0.1:0"]);
        let broker = StandaloneBroker::start(&dir.path().join("data"), 1, &options);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        Self {
            runtime: runtime.unwrap(),
            as_source: format!("--source={}", broker.process().kafka()),
            broker,
            dir,
        }
    }

    /// Each topic has one partition, with the records `a` and `b`.
    pub(super) fn with_topics(topics: &[&str]) -> Self {
        let site = Self::start(&[]);
        site.run(&format!("topic create {}", topics.join(" ")));
        topics.iter().for_each(|it| site.produce(it, "a b"));
        site
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = corelog(&Vec::from_iter(line.split_whitespace()));
        command.args(["-b", &self.broker.native().to_string()]);
        command
    }

    /// The exit code, and stdout followed by stderr.
    pub(super) fn output(&self, line: &str) -> (Option<i32>, String) {
        let output = self.command(line).output().unwrap();
        (
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    pub(super) fn run(&self, line: &str) -> String {
        let (code, text) = self.output(line);
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    }

    #[track_caller]
    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --format json"))).unwrap()
    }

    #[track_caller]
    pub(super) fn fails(&self, line: &str, words: &str) {
        let (code, text) = self.output(line);
        assert!(
            code == Some(1) && text.contains(words),
            "{line}: {code:?}: {text}"
        );
    }

    /// Repeats a command until it exits with `code` and prints `words`.
    #[track_caller]
    pub(super) fn until(&self, line: &str, code: i32, words: &str) {
        let holds = || matches!(self.output(line), (found, text) if found == Some(code) && text.contains(words));
        assert!(holds_in_time(holds), "{line}: {:?}", self.output(line));
    }

    pub(super) fn produce(&self, arguments: &str, words: &str) {
        let mut command = self.command(&format!("produce -q {arguments}"));
        command.stderr(Stdio::piped());
        let mut running = Running::start(command);
        running.feed((words.replace(' ', "\n") + "\n").as_bytes());
        running.finish();
    }

    /// The committed records, as `partition:offset:value`.
    pub(super) fn records(&self, topic: &str) -> String {
        let (_, text) = self.output(&format!(
            r"consume {topic} -e -q -o beginning --isolation-level read_committed -f %p:%o:%s\n"
        ));
        let mut lines = Vec::from_iter(text.lines());
        lines.sort_unstable();
        lines.join(" ")
    }

    pub(super) fn mirror(&self, source: &Self, options: &str) -> Copier {
        self.run_copier(&format!("{} {options}", source.as_source))
    }

    pub(super) fn run_copier(&self, options: &str) -> Copier {
        let line = format!(
            "mirror run --interval=100ms --http-listen=127.0.0.1:0 --format=json {options}"
        );
        let mut process = Running::start(self.command(&line));
        let listening: Value = serde_json::from_str(&process.next_line()).unwrap();
        let http = listening["address"].as_str().unwrap().parse().unwrap();
        Copier { process, http }
    }

    #[track_caller]
    pub(super) fn until_copied(&self, source: &Self, topic: &str) {
        self.until(&format!("topic describe {topic}"), 0, "");
        let is_copied = holds_in_time(|| self.records(topic) == source.records(topic));
        assert!(is_copied, "{:?}", self.output("mirror status"));
    }

    pub(super) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", self.broker.native())
    }

    /// Opens a transaction that has its id as a record in `orders-0`.
    pub(super) fn begin(&self, id: &str) -> Producer {
        let record = ProducerRecord::to("orders").partition(PartitionIndex::ZERO);
        self.runtime
            .block_on(begin_transaction(self.config(), id, [record.value(id)]))
    }

    /// Here and below, the offset is that of `orders-0`.
    pub(super) fn commit(&self, group: &str, offset: i64) {
        self.run(&format!(
            "group reset-offsets {group} --topic orders:0 --to-offset {offset} --execute"
        ));
    }

    pub(super) fn committed(&self, group: &str) -> Option<i64> {
        self.committed_in(group, "orders")
    }

    pub(super) fn committed_in(&self, group: &str, topic: &str) -> Option<i64> {
        let offsets = self.runtime.block_on(async {
            Admin::new(&self.config())
                .await
                .unwrap()
                .group_offsets(group)
                .await
        });
        Some(
            offsets
                .unwrap()
                .get(&TopicPartition::new(topic, PartitionIndex::ZERO))?
                .offset
                .get(),
        )
    }

    #[track_caller]
    pub(super) fn until_committed(&self, group: &str, offset: i64) {
        assert!(
            holds_in_time(|| self.committed(group) == Some(offset)),
            "{:?}",
            self.committed(group)
        );
    }
}
