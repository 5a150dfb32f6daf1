//! `corelog cluster start`, and the commands that describe and change a cluster.

mod automation;
mod balancing;
mod compacted_copy;
mod console;
mod moves;
mod replicas_fixture;
mod scripts;
mod secure;
mod shard_moves;

use std::path::Path;
use std::process::{Command, Output, Stdio};

use corelog_client::{ClientConfig, Producer};
use corelog_harness::{broker_binary, holds_in_time, own_host, signal};
use serde_json::{Value, json};

use crate::harness::{Running, assert_rejected, corelog};

/// `corelog cluster start`, in progress.
struct Cluster {
    command: Running,
    /// Its most recently printed broker list.
    told: Value,
}

/// Each `test` has its own host, so that a stopped broker's ports stay free.
fn start_command(dir: &Path, test: u8, more: &[&str]) -> Command {
    let host = own_host(test).to_string();
    let mut command = corelog(&["cluster", "start", "--free-ports", "--host", &host]);
    command.arg("--data-dir").arg(dir);
    command.arg("--program").arg(broker_binary());
    command.args(["--set", "journal.file.bytes=4MiB"]);
    // However full this machine's disk is, it causes no finding and keeps no replica from moving.
    command.args(["--set", "balance.disk.high.percent=100"]);
    command.args(["--set", "balance.disk.low.percent=100"]);
    command.args(more).stderr(Stdio::piped());
    command
}

impl Cluster {
    fn start(dir: &Path, test: u8, more: &[&str]) -> Self {
        let mut command = start_command(dir, test, more);
        command.args(["--format", "json"]);
        let mut command = Running::start(command);
        let told = serde_json::from_str(&command.next_line()).unwrap();
        Self { command, told }
    }

    fn corelog(&self, arguments: &[&str]) -> Command {
        let mut command = corelog(arguments);
        command.args(["--brokers", self.told["native"].as_str().unwrap()]);
        command
    }

    fn output(&self, arguments: &[&str]) -> Output {
        self.corelog(arguments).output().unwrap()
    }

    fn run(&self, arguments: &[&str]) -> String {
        let output = self.output(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn rejects(&self, arguments: &[&str], words: &str) {
        let output = self.output(arguments);
        assert_rejected(&output, 1, words);
    }

    /// Describes the cluster until its brokers are in these states, and it has a controller or
    /// none.
    fn described(&self, states: &[&str], has_controller: bool) -> Value {
        let mut last = Value::Null;
        let holds = holds_in_time(|| {
            last = serde_json::from_str(&self.run(&["cluster", "describe", "--format", "json"]))
                .unwrap();
            column(&last["brokers"], "state") == states
                && last["controller"].is_null() != has_controller
        });
        assert!(holds, "{last}");
        last
    }

    fn pids(&self) -> Vec<Value> {
        column(&self.told["brokers"], "pid")
    }

    fn kill(&mut self, id: usize) {
        signal("KILL", &self.pids()[id - 1]);
        let mut message = self.command.next_error();
        while !message.contains("has ended") {
            message = self.command.next_error();
        }
        assert!(
            message.contains(&format!("broker {id} has ended")),
            "{message}"
        );
        assert!(
            message.contains(&format!("kill -USR1 {}", self.told["pid"])),
            "{message}"
        );
    }

    fn start_again(&mut self) {
        signal("USR1", &self.told["pid"]);
        self.told = serde_json::from_str(&self.command.next_line()).unwrap();
    }

    fn lines_of(&self, topic: &str) -> Vec<u32> {
        let read = self.run(&["consume", topic, "-o", "beginning", "-e"]);
        let mut lines: Vec<u32> = read.lines().map(|line| line.parse().unwrap()).collect();
        lines.sort_unstable();
        lines
    }

    fn produce(&self, topic: &str, lines: std::ops::Range<u32>) {
        let arguments = ["produce", topic, "-q", "-X", "partitioner=round_robin"];
        let mut producing = Running::start(self.corelog(&arguments));
        producing.feed(
            lines
                .map(|line| format!("{line}\n"))
                .collect::<String>()
                .as_bytes(),
        );
        producing.finish();
    }
}

fn column(rows: &Value, field: &str) -> Vec<Value> {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| row[field].clone()).collect()
}

fn json_of(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&cluster.run(&[arguments, &["--format", "json"]].concat())).unwrap()
}

fn until_brokers_have<const N: usize>(cluster: &Cluster, field: &str, expected: [u64; N]) {
    let mut last = Value::Null;
    let holds = holds_in_time(|| {
        last = json_of(cluster, &["cluster", "describe"]);
        column(&last["brokers"], field) == expected && last["partitions_not_in_sync"] == 0
    });
    assert!(holds, "{field} is not {expected:?}: {last}");
}

/// Each node reports its own view, which may lag behind the controller's.
fn until_nothing_is_found(cluster: &Cluster) {
    let mut last = Value::Null;
    let holds = holds_in_time(|| {
        last = json_of(cluster, &["cluster", "describe"]);
        last["findings"] == json!([])
    });
    assert!(holds, "{last}");
}

/// An exited process may linger as a zombie.
fn runs(pid: &Value) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn a_cluster_is_started_shown_repaired_stopped_and_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), 2, &[]);
    cluster.described(&["live"; 3], true);
    cluster.run(&[
        "topic",
        "create",
        "orders",
        "-p",
        "6",
        "--replication-factor",
        "1",
    ]);
    cluster.produce("orders", 0..60);
    let whole = cluster.described(&["live"; 3], true);
    assert_eq!(column(&whole["brokers"], "leaders"), [2, 2, 2]);
    assert_eq!(column(&whole["quorum"]["members"], "voter"), [true; 3]);
    assert!(
        column(&whole["brokers"], "size_bytes")
            .iter()
            .all(|it| *it != 0)
    );
    until_nothing_is_found(&cluster);
    let twice = start_command(dir.path(), 2, &[]).output().unwrap();
    assert!(
        String::from_utf8_lossy(&twice.stderr).contains("runs already"),
        "{twice:?}"
    );

    cluster.kill(2);
    let without = cluster.described(&["live", "fenced", "live"], true);
    assert_eq!(
        column(&without["offline"], "replicas"),
        [json!([2]), json!([2])]
    );
    let text = cluster.run(&["cluster", "describe"]);
    assert!(
        text.contains("is fenced; partitions that wait for it: 2 of orders"),
        "{text}"
    );
    cluster.rejects(&["topic", "offsets", "orders"], "its broker is away");
    cluster.produce("orders", 60..120);

    cluster.kill(3);
    let lost = cluster.described(&["live", "fenced", "unreachable"], false);
    assert_eq!(lost["partitions_without_leader"], 4);
    let missed = "voters that are away: 2, 3";
    assert!(holds_in_time(|| cluster
        .run(&["cluster", "describe"])
        .contains(missed)));

    let addresses = cluster.told["kafka"].clone();
    cluster.start_again();
    assert_eq!(cluster.told["kafka"], addresses);
    let pids = cluster.pids();
    cluster.command.interrupt();
    cluster.command.wait();
    assert!(!pids.iter().any(runs));

    let cluster = Cluster::start(dir.path(), 2, &["--brokers", "3"]);
    assert_eq!(
        cluster.described(&["live"; 3], true)["cluster_id"],
        whole["cluster_id"]
    );
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..120));
    signal("KILL", &cluster.told["pid"]);
    assert!(
        holds_in_time(|| !cluster.pids().iter().any(runs)),
        "a broker outlives the command"
    );
}

#[test]
fn health_fails_while_a_broker_is_away_and_waits_until_it_is_in_sync() {
    const WAIT: [&str; 5] = ["cluster", "health", "--wait", "--timeout", "90s"];
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), 24, &[]);
    cluster.run(&WAIT);
    cluster.run(&["topic", "create", "orders", "-p", "3"]);
    let whole = json_of(&cluster, &WAIT);
    assert_eq!(whole["healthy"], true);
    assert_eq!(whole["problems"], json!([]));

    cluster.kill(2);
    cluster.described(&["live", "fenced", "live"], true);
    for more in [&[][..], &["--wait", "--timeout", "1s"][..]] {
        let output = cluster.output(&[&WAIT[..2], more].concat());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.starts_with("not healthy: "), "{output:?}");
        assert!(text.contains("broker 2 "), "{text}");
    }

    let mut waiting = Running::start(cluster.corelog(&[&WAIT[..], &["--strict"]].concat()));
    cluster.start_again();
    let verdict = waiting.next_line();
    assert!(verdict.starts_with("healthy: "), "{verdict}");
}

#[test]
fn a_higher_count_adds_brokers_to_the_same_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(dir.path(), 41, &["--brokers", "1"]);
    cluster.run(&["topic", "create", "orders", "-p", "1"]);
    cluster.produce("orders", 0..8);
    let file = || std::fs::read_to_string(dir.path().join("cluster.toml")).unwrap();
    let is_kept_while_running = || {
        let before = file();
        let second = start_command(dir.path(), 41, &["--brokers", "4"]).output();
        second.unwrap().status.code() == Some(1) && file() == before
    };
    assert!(is_kept_while_running());
    cluster.command.interrupt();
    cluster.command.wait();

    let cluster = Cluster::start(dir.path(), 41, &["--brokers", "3"]);
    cluster.described(&["live"; 3], true);
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..8));
    assert!(file().contains(", 3@"), "{}", file());
    assert!(is_kept_while_running());
}

#[test]
fn under_nohup_a_hangup_stops_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let start = start_command(dir.path(), 20, &["--brokers", "1", "--format", "json"]);
    let mut nohup = Command::new("nohup");
    nohup.arg(start.get_program()).args(start.get_args());
    nohup.stderr(Stdio::piped());
    let mut command = Running::start(nohup);
    let told = serde_json::from_str(&command.next_line()).unwrap();
    let cluster = Cluster { command, told };
    signal("HUP", &cluster.told["pid"]);
    cluster.run(&["topic", "create", "orders", "-p", "1"]);
    cluster.produce("orders", 0..8);
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..8));
    assert!(runs(&cluster.told["pid"]));
}

#[test]
fn abandoning_coordinators_of_transactions_warns_of_torn_commits() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(
        dir.path(),
        21,
        &[
            "--brokers",
            "2",
            "--set",
            "transaction.state.log.replication.factor=1",
        ],
    );
    cluster.described(&["live"; 2], true);
    let config = ClientConfig::new()
        .set(
            "bootstrap.servers",
            cluster.told["native"].as_str().unwrap(),
        )
        .set("transactional.id", "first");
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    runtime.block_on(async { drop(Producer::new(&config).await.unwrap()) });

    cluster.kill(2);
    cluster.described(&["live", "fenced"], true);
    let removed = cluster.output(&["broker", "remove", "2", "--abandon-partitions"]);
    assert!(removed.status.success(), "{removed:?}");
    let warning = String::from_utf8_lossy(&removed.stderr);
    assert!(warning.contains("may be torn"), "{removed:?}");
}

#[test]
fn voters_are_changed_and_a_broker_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(dir.path(), 3, &["--brokers", "4"]);
    cluster.described(&["live"; 4], true);
    cluster.run(&[
        "topic",
        "create",
        "orders",
        "-p",
        "4",
        "--replication-factor",
        "1",
    ]);
    assert_eq!(
        cluster.run(&["cluster", "voters", "add", "4"]),
        "voters: 1, 2, 3, 4\n"
    );
    cluster.rejects(&["cluster", "voters", "add", "7"], "no member");
    cluster.rejects(&["broker", "remove", "3"], "is running");

    cluster.kill(3);
    cluster.described(&["live", "live", "fenced", "live"], true);
    cluster.rejects(&["broker", "remove", "3"], "--abandon-partitions");
    let removed = cluster.run(&["broker", "remove", "3", "--abandon-partitions"]);
    assert!(removed.contains("begin anew, empty: 1"), "{removed}");
    assert!(
        removed.contains("corelog cluster voters remove 3"),
        "{removed}"
    );
    assert_eq!(
        cluster.run(&["cluster", "voters", "remove", "3"]),
        "voters: 1, 2, 4\n"
    );
    assert!(holds_in_time(|| cluster
        .output(&["broker", "remove", "3"])
        .status
        .success()));

    let left = cluster.described(&["live"; 3], true);
    assert_eq!(column(&left["quorum"]["members"], "id"), [1, 2, 4]);
    until_nothing_is_found(&cluster);
    cluster.produce("orders", 0..8);
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..8));
}

#[test]
fn a_start_that_cannot_work_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let reported = |dir: &Path, more: &[&str], code: i32, words: &str| {
        let output = start_command(dir, 4, more).output().unwrap();
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(words),
            "{output:?}"
        );
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    };
    let new = dir.path().join("new");
    reported(&new, &["--brokers", "0"], 2, "from 1 to 9");
    reported(&new, &["--set", "num.partition=3"], 2, "num.partitions");
    assert!(!new.exists());

    let mut once = Running::start(start_command(&new, 4, &["--brokers", "2"]));
    assert!(once.next_line().starts_with("2 brokers serve"));
    once.interrupt();
    assert!(
        once.wait()
            .iter()
            .any(|line| line.contains("export CORELOG_BROKERS="))
    );
    reported(&new, &["--brokers", "1"], 2, "has 2 brokers");
    reported(dir.path(), &[], 1, "is not empty");
    // Broker 2 finds a file in the place of its directory.
    std::fs::remove_dir_all(new.join("broker-2")).unwrap();
    std::fs::write(new.join("broker-2"), "").unwrap();
    reported(&new, &[], 1, "broker 2 did not start");
}
