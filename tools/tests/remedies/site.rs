//! Three brokers, numbered records, and an operator who runs what is printed and always says yes.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use corelog_client::{ClientConfig, Producer, ProducerRecord};
pub(super) use corelog_harness::copy_folder;
use corelog_harness::{Cluster, holds_in_time};
use serde_json::Value;
use tokio::runtime::Runtime;

pub(super) const ALL: [i32; 3] = [1, 2, 3];
/// The node that is no broker, in the clusters that have one.
pub(super) const CONTROLLER: i32 = 4;

/// A segment holds 19 records.
const SMALL_SEGMENTS: &str = "--config=segment.bytes=20KiB --config=max.message.bytes=20KiB";

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) runtime: Runtime,
}

impl Site {
    pub(super) fn start(settings: &str) -> Self {
        let mut site = Self::plan(&ALL, settings);
        site.cluster.run(&ALL);
        site
    }

    /// No node runs yet.
    pub(super) fn plan(listed: &[i32], settings: &str) -> Self {
        let usual =
            "auto.leader.rebalance.enable = false\nauto.balance.enable = false\njournal.files = 2";
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        Self {
            cluster: Cluster::with_settings(listed, format!("{usual}\n{settings}")),
            runtime: runtime.enable_all().build().unwrap(),
        }
    }

    /// Whether `corelog` has succeeded, and its stdout followed by its stderr.
    pub(super) fn output(&self, line: &str) -> (bool, String) {
        // A consumer would wait forever for a record that cannot be read.
        let mut child = Command::new("sh")
            .args(["-c", &format!("exec timeout 90 \"$0\" -b $1 {line}")])
            .args([env!("CARGO_BIN_EXE_corelog"), &self.cluster.bootstrap()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // It may have ended without asking.
        let _ = child.stdin.take().unwrap().write_all(b"yes\n");
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    }

    #[track_caller]
    pub(super) fn run(&self, line: &str) -> String {
        let (has_succeeded, text) = self.output(line);
        assert!(has_succeeded, "{line}: {text}");
        text
    }

    /// For a command that fails while the cluster settles.
    #[track_caller]
    pub(super) fn repeat(&self, line: &str) {
        assert!(
            holds_in_time(|| self.output(line).0),
            "{line}: {}",
            self.output(line).1
        );
    }

    #[track_caller]
    pub(super) fn until_printed(&self, line: &str, words: &str) -> String {
        until_text(words, || self.output(line).1)
    }

    /// The first line of a broker's log that has `words`.
    #[track_caller]
    pub(super) fn until_logged(&self, id: i32, words: &str) -> String {
        line_with(words, || self.cluster.broker(id).stderr_text())
    }

    /// The first `/health` that has `words`.
    #[track_caller]
    pub(super) fn until_reported(&self, words: &str) -> String {
        line_with(words, || {
            ALL.map(|it| self.cluster.broker(it).health().body)
                .join("\n")
        })
    }

    /// Waits until `topic describe` shows this for the only partition of each topic.
    #[track_caller]
    pub(super) fn until_described(&self, topics: &str, holds: impl Fn(&Value) -> bool) {
        let line = format!("topic describe {topics} --format=json");
        let all_hold = || {
            let (has_succeeded, text) = self.output(&line);
            let described = serde_json::from_str::<Vec<Value>>(&text);
            has_succeeded
                && described.is_ok_and(|it| it.iter().all(|it| holds(&it["partitions"][0])))
        };
        assert!(holds_in_time(all_hold), "{}", self.output(&line).1);
    }

    #[track_caller]
    pub(super) fn until_in_sync(&self, topics: &str, count: usize) {
        self.until_described(topics, |it| {
            it["in_sync_replicas"].as_array().unwrap().len() == count
        });
    }

    /// Here and below, spaces separate `topics`. The first of `replicas` leads.
    pub(super) fn create(&self, topics: &str, replicas: &[i32], flags: &str) {
        let count = replicas.len();
        self.run(&format!(
            "topic create {topics} -p 1 --replication-factor {count} {SMALL_SEGMENTS} {flags}"
        ));
        self.assign(topics, replicas);
    }

    #[track_caller]
    pub(super) fn assign(&self, topics: &str, replicas: &[i32]) {
        let ids = Vec::from_iter(replicas.iter().map(i32::to_string)).join(",");
        // One command for all topics would spread their leaders.
        for topic in topics.split(' ') {
            self.repeat(&format!("topic reassign {topic} --replicas {ids} --yes"));
        }
        self.until_described(topics, |it| it["replicas"] == Value::from(replicas));
        self.until_in_sync(topics, replicas.len());
        // A broker that is still demoted loses its leaderships again.
        self.until_described(topics, |it| {
            let leads = it["leader"] == replicas[0];
            if !leads {
                self.output(&format!("topic elect {topics}"));
            }
            leads
        });
    }

    pub(super) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", self.cluster.bootstrap())
    }

    /// Each record is a batch.
    pub(super) fn produce(&self, topics: &str, numbers: impl IntoIterator<Item = u32>) {
        self.runtime.block_on(async {
            let producer = Producer::new(&self.config()).await.unwrap();
            for number in numbers {
                let (key, value, mut sent) = (number.to_string(), value_of(number), Vec::new());
                for topic in topics.split(' ') {
                    let record = ProducerRecord::to(topic)
                        .key(key.as_str())
                        .value(value.as_str());
                    sent.push(producer.send(record).await.unwrap());
                }
                for delivery in sent {
                    delivery.await.unwrap();
                }
            }
        });
    }

    /// The numbers of the records that `corelog consume` prints.
    #[track_caller]
    pub(super) fn read(&self, arguments: &str) -> Vec<u32> {
        numbers_in(&self.run(&format!(
            "consume -e -q --isolation-level read_committed {arguments}"
        )))
    }

    #[track_caller]
    pub(super) fn assert_reads(&self, arguments: &str, numbers: Range<u32>) {
        assert_eq!(self.read(arguments), Vec::from_iter(numbers), "{arguments}");
    }

    /// Lets each of `replicas` lead in turn, and reads from it.
    #[track_caller]
    pub(super) fn assert_all_hold(&self, topics: &str, replicas: &[i32], numbers: Range<u32>) {
        let (mut order, expected) = (replicas.to_vec(), Vec::from_iter(numbers));
        for leader in replicas {
            self.assign(topics, &order);
            let read = topics.split(' ').map(|it| (it, self.read(it)));
            let wrong = Vec::from_iter(read.filter(|(_, found)| *found != expected));
            assert_eq!(wrong, [], "on broker {leader}");
            order.rotate_left(1);
        }
    }

    /// Follows the advice for what broker `id` has of `topic` in quarantine. Returns the topic's
    /// records after that, sorted.
    pub(super) fn empty_quarantine(&self, id: i32, topic: &str) -> Vec<u32> {
        let words = format!("broker {id} keeps directories");
        let findings = self.until_printed("cluster describe", &words);
        let (_, advice) = findings.split_once(&words).unwrap();
        assert!(advice.contains("produce again what the topic lacks, then remove the directory"));
        for folder in files_in(&self.cluster.data_dir(id).join("quarantine")) {
            let name = folder.file_name().unwrap().to_str().unwrap();
            if name.starts_with(topic) && advice.contains(name) {
                let dump = command_in(&advice.replace("FOLDER", name), "log dump");
                let kept = numbers_in(&self.output(&dump).1);
                self.produce(
                    topic,
                    &BTreeSet::from_iter(kept) - &BTreeSet::from_iter(self.read(topic)),
                );
                fs::remove_dir_all(folder).unwrap();
            }
        }
        let mut numbers = self.read(topic);
        numbers.sort_unstable();
        numbers
    }

    /// Starts nodes of a cluster with a [`CONTROLLER`], which lists no broker, as in Kafka.
    pub(super) fn run_in_roles(&mut self, ids: &[i32]) {
        for &id in ids {
            let (role, listed) = match id {
                CONTROLLER => ("controller", vec![id]),
                _ => ("broker", vec![id, CONTROLLER]),
            };
            let role = format!("process.roles={role}");
            let nodes = format!("cluster.nodes={}", self.cluster.nodes(&listed));
            self.cluster.spawn(id, &["--set", &role, "--set", &nodes]);
        }
        self.cluster.wait_for(ids);
    }

    /// What a broker says as it refuses to start.
    #[track_caller]
    pub(super) fn refusal_of(&mut self, id: i32, words: &str) -> String {
        self.cluster.spawn(id, &[]);
        let advice = self.cluster.startup_failure_of(id).errors;
        assert!(advice.contains(words), "{advice}");
        advice
    }

    /// A path outside the data directories.
    pub(super) fn aside(&self, name: &str) -> PathBuf {
        self.cluster.root_dir().join(name)
    }

    pub(super) fn stop(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.cluster.stop(*id));
    }

    pub(super) fn restart(&mut self, id: i32) {
        self.cluster.stop(id);
        self.cluster.run(&[id]);
    }

    pub(super) fn kill(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.cluster.kill(*id));
    }

    pub(super) fn folder(&self, id: i32, topic: &str) -> PathBuf {
        self.cluster.data_dir(id).join(format!("data/{topic}-0"))
    }
}

#[track_caller]
fn until_text(words: &str, read: impl Fn() -> String) -> String {
    let mut text = String::new();
    let is_found = holds_in_time(|| {
        text = read();
        text.contains(words)
    });
    assert!(is_found, "no `{words}` in: {text}");
    text
}

#[track_caller]
pub(super) fn line_with(words: &str, read: impl Fn() -> String) -> String {
    let text = until_text(words, read);
    text.lines()
        .find(|it| it.contains(words))
        .unwrap()
        .to_owned()
}

pub(super) fn value_of(number: u32) -> String {
    format!("<<{number:0990}>>")
}

/// The numbers of the intact values in `text`.
pub(super) fn numbers_in(text: &str) -> Vec<u32> {
    let values = text.split("<<").filter_map(|it| it.split_once(">>"));
    values
        .filter_map(|(digits, _)| digits.parse().ok())
        .collect()
}

/// The arguments of each `corelog` command in `text` that begins with `start`.
pub(super) fn commands_in(text: &str, start: &str) -> Vec<String> {
    let rests = text
        .split("corelog ")
        .skip(1)
        .filter(|it| it.starts_with(start));
    rests
        .map(|it| it.split(['`', '"', '\n']).next().unwrap().to_owned())
        .collect()
}

#[track_caller]
pub(super) fn command_in(text: &str, start: &str) -> String {
    let mut found = commands_in(text, start);
    assert!(!found.is_empty(), "no `corelog {start}` in: {text}");
    found.remove(0)
}

/// The word that follows `words` in `text`.
#[track_caller]
pub(super) fn word_after<'a>(text: &'a str, words: &str) -> &'a str {
    let (_, rest) = text.split_once(words).expect(text);
    rest.split([' ', ',', '\n']).next().unwrap()
}

/// Sorted.
pub(super) fn files_in(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::from_iter(fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()));
    files.sort();
    files
}

/// Changes the byte in the middle.
pub(super) fn corrupt(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x40;
    fs::write(file, bytes).unwrap();
}
