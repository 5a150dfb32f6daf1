//! Data directories with committed, aborted and open transactions, as a broker left them after a
//! clean shutdown and after kill -9. Every later build has to read them alike.
//! `fixtures/write_transactions.py` wrote them: one pair in format 1 of the data directory, and one
//! in format 2.
//!
//! | offset in `orders-0` | producer | what | `billing`'s offset in `input` |
//! |---|---|---|---|
//! | 0, marker 1 | 0 | committed 1 | 1 |
//! | 2, marker 4 | 1 | aborted 1 | 2 |
//! | 3, marker 5 | 0 | committed 2 | 3 |
//! | 6 | 2 | open | 6 |
//! | 7, marker 8 | 0 | committed 3 | |
//! | 9, marker 10 | 1 | aborted 2 | 5 |
//!
//! Its segments begin at 0, 3 and 7. `orders-1` lacks "committed 3". `balances` was compacted.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use corelog_harness::{holds_in_time, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::TestBroker;
use crate::log_directory::{assert_damage, flip, log, positions, segment, verify};

const BEFORE_THE_OPEN_ONE: &str = "0 committed 1\n3 committed 2\n";

pub(crate) fn unpack(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
    let mut tar = Command::new("tar");
    tar.arg("-xzmf");
    tar.arg(fixtures.join(format!("transactions-{name}.tar.gz")));
    assert!(tar.arg("-C").arg(dir.path()).status().unwrap().success());
    dir
}

/// Offset and value of each record, a line each.
fn consume(broker: &TestBroker, topic: &str, partition: &str, isolation: &str) -> String {
    let mut arguments = vec!["consume", topic, "--partition", partition, "-e"];
    arguments.extend(["--isolation-level", isolation, "-f", "%o %s\\n"]);
    String::from_utf8(broker.run(&arguments)).unwrap()
}

fn ask(broker: &TestBroker, arguments: &[&str]) -> Value {
    let response = broker.run(&[arguments, &["--format", "json"]].concat());
    serde_json::from_slice(&response).unwrap()
}

fn committed_offset(broker: &TestBroker) -> Value {
    ask(broker, &["group", "describe", "billing"])[0]["offsets"][0]["committed"].clone()
}

/// Commits the open transaction as its producer would, and waits for its markers.
fn commit_the_open_one(broker: &TestBroker) {
    let request = [
        &[0, 26, 0, 0, 0, 0, 0, 1, 0xff, 0xff][..], // EndTxn 0, correlation id 1, no client id
        b"\0\x04open",
        &2_i64.to_be_bytes(), // the producer
        &[0, 0, 1],           // its epoch, and "commit"
    ];
    let request = request.concat();
    let length = u32::try_from(request.len()).unwrap().to_be_bytes();
    let mut socket = TcpStream::connect(broker.process().kafka()).unwrap();
    socket.write_all(&[&length[..], &request].concat()).unwrap();
    let mut response = [0; 14];
    socket.read_exact(&mut response).unwrap();
    assert_eq!(response[12..], [0, 0], "the error code");
    until(|| ask(broker, &["transaction", "describe", "open"])[0]["state"] == "complete-commit");
}

fn assert_holds_what_was_written(name: &str) {
    let dir = unpack(name);
    assert_eq!(verify(dir.path()).0, 0);
    let mut broker = TestBroker::start_with_kafka(dir.path());
    let ids = json!([
        {"transactional_id": "aborted-last", "producer_id": 1, "state": "complete-abort"},
        {"transactional_id": "committed-last", "producer_id": 0, "state": "complete-commit"},
        {"transactional_id": "open", "producer_id": 2, "state": "ongoing"},
    ]);
    // After the kill the last markers are sent again.
    let mut listed = Value::Null;
    let holds = holds_in_time(|| {
        listed = ask(&broker, &["transaction", "list"]);
        listed == ids
    });
    assert!(holds, "{listed:#}");
    let all = "0 committed 1\n2 aborted 1\n3 committed 2\n6 open\n7 committed 3\n9 aborted 2\n";
    assert_eq!(consume(&broker, "orders", "0", "read_uncommitted"), all);
    for partition in ["0", "1"] {
        let read = consume(&broker, "orders", partition, "read_committed");
        assert_eq!(read, BEFORE_THE_OPEN_ONE);
    }
    for isolation in ["read_committed", "read_uncommitted"] {
        let read = consume(&broker, "balances", "0", isolation);
        assert_eq!(read, "0 1\n6 4\n8 5\n");
    }
    assert_eq!(committed_offset(&broker), 3, "6 is pending, 5 was aborted");

    commit_the_open_one(&broker);
    assert_eq!(committed_offset(&broker), 6);
    for (partition, rest) in [("0", "6 open\n7 committed 3\n"), ("1", "6 open\n")] {
        let read = consume(&broker, "orders", partition, "read_committed");
        assert_eq!(read, format!("{BEFORE_THE_OPEN_ONE}{rest}"));
    }
    broker.stop();
    let (code, report) = verify(dir.path());
    assert_eq!((code, &report["findings"]), (0, &json!([])), "{report:#}");
}

#[test]
fn a_directory_that_was_closed_holds_its_transactions() {
    assert_holds_what_was_written("clean");
}

#[test]
fn a_directory_whose_broker_was_killed_holds_its_transactions() {
    assert_holds_what_was_written("killed");
}

#[test]
fn a_directory_of_format_2_that_was_closed_holds_its_transactions() {
    assert_holds_what_was_written("format-2-clean");
}

#[test]
fn a_directory_of_format_2_whose_broker_was_killed_holds_its_transactions() {
    assert_holds_what_was_written("format-2-killed");
}

/// These fields of the lines of this kind for `orders-0`, from the first shard's checkpoint.
fn checkpointed(dir: &Path, kind: &str, fields: [&str; 2]) -> Value {
    let checkpoint = dir.join("journal/shard-0.checkpoint");
    let dump = log(&["dump", "--format", "json"], &checkpoint).stdout;
    let lines = serde_json::Deserializer::from_slice(&dump).into_iter::<Value>();
    // It is the first partition there.
    let lines = lines.map(Result::unwrap).skip(2);
    let lines = lines.take_while(|line| line["kind"] != "partition");
    let lines = lines.filter(|line| line["kind"] == kind);
    let mut found: Vec<_> = lines.map(|it| json!(fields.map(|f| &it[f]))).collect();
    found.sort_by_key(Value::to_string);
    Value::Array(found)
}

fn open_transactions(dir: &Path) -> Value {
    checkpointed(dir, "producer", ["producer_id", "open_since"])
}

fn lists(dir: &Path) -> Value {
    checkpointed(dir, "aborted_list", ["segment_base", "entries"])
}

#[test]
fn lists_are_compared_with_the_checkpoint() {
    let dir = unpack("clean");
    let (root, partition) = (dir.path(), dir.path().join("data/orders-0"));
    assert_eq!(
        open_transactions(root),
        json!([[0, null], [1, null], [2, 6]])
    );
    assert_eq!(lists(root), json!([[3, 1], [7, 1]]));
    let list = |base| segment(&partition, base).with_extension("txnindex");
    let (closed, active) = (fs::read(list(3)).unwrap(), fs::read(list(7)).unwrap());

    // A checkpoint that was interrupted.
    fs::write(list(7), [&active[..], &[0; 50]].concat()).unwrap();
    assert_eq!(verify(root).1["findings"], json!([]));

    // A lower last stable offset is harmless.
    flip(&list(3), 33, 0);
    let (code, report) = verify(root);
    let what = report["findings"][0]["what"].as_str().unwrap();
    assert!(
        code == 0 && what.contains("the checkpoint says"),
        "{report:#}"
    );

    for base in [3, 7] {
        fs::remove_file(list(base)).unwrap();
        assert_damage(root, &format!("{base:020}.txnindex"), "it lacks");
    }
    assert_eq!(log(&["repair", "--apply"], root).status.code(), Some(0));
    assert_eq!(fs::read(list(3)).unwrap(), closed);
    assert_eq!(fs::read(list(7)).unwrap(), active);
}

#[test]
fn a_transaction_whose_marker_is_given_up_is_committed_again_and_an_open_one_goes_on() {
    let dir = unpack("clean");
    let (root, partition) = (dir.path(), dir.path().join("data/orders-0"));
    let last = segment(&partition, 7);
    let marker = positions(&last)[1];
    fs::write(&last, &fs::read(&last).unwrap()[..marker + 30]).unwrap();
    let output = log(&["repair", "--accept", "--apply"], &partition);
    let message = String::from_utf8(output.stdout).unwrap();
    let commit = "commit the transaction of producer 0 from offset 7, as it was decided";
    assert!(message.contains(commit), "{message}");
    assert_eq!(
        open_transactions(root),
        json!([[0, null], [1, null], [2, 6]])
    );
    assert_eq!(lists(root), json!([[3, 1]]));
    assert_eq!(verify(root).1["findings"], json!([]));

    let broker = TestBroker::start_with_kafka(root);
    ask(&broker, &["transaction", "describe", "open"]);
    commit_the_open_one(&broker);
    let read = consume(&broker, "orders", "0", "read_committed");
    assert_eq!(
        read,
        format!("{BEFORE_THE_OPEN_ONE}6 open\n7 committed 3\n")
    );
}

/// Truncates `orders-0` at the marker of "committed 3", and removes the last segment's transaction
/// index. The checkpoint alone does not give that transaction's outcome.
fn without_marker_and_list() -> TempDir {
    let dir = unpack("clean");
    let last = segment(&dir.path().join("data/orders-0"), 7);
    let marker = positions(&last)[1];
    fs::write(&last, &fs::read(&last).unwrap()[..marker]).unwrap();
    fs::remove_file(last.with_extension("txnindex")).unwrap();
    dir
}

fn accept(root: &Path) -> String {
    let output = log(
        &["repair", "--accept", "--apply"],
        &root.join("data/orders-0"),
    );
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_commit_that_only_the_coordinator_recorded_is_kept() {
    let dir = without_marker_and_list();
    let message = accept(dir.path());
    assert!(
        message.contains("commit the transaction of producer 0"),
        "{message}"
    );
    let broker = TestBroker::start_with_kafka(dir.path());
    commit_the_open_one(&broker);
    let read = consume(&broker, "orders", "0", "read_committed");
    assert_eq!(
        read,
        format!("{BEFORE_THE_OPEN_ONE}6 open\n7 committed 3\n")
    );
}

#[test]
fn a_transaction_whose_decision_is_elsewhere_is_aborted_with_a_warning() {
    let dir = without_marker_and_list();
    fs::remove_dir_all(dir.path().join("data/__transaction_state-0")).unwrap();
    let message = accept(dir.path());
    let abort = "abort the transaction of producer 0 from offset 7, whose decision is not in this data folder";
    assert!(message.contains(abort), "{message}");
    assert_eq!(lists(dir.path()), json!([[3, 1], [8, 1]]));
}

/// Otherwise producer 1's next commit would also commit "aborted 2".
#[test]
fn an_abort_marker_that_is_given_up_with_the_end_is_written_again() {
    let dir = unpack("clean");
    let (root, partition) = (dir.path(), dir.path().join("data/orders-0"));
    let last = segment(&partition, 7);
    let marker = positions(&last)[3];
    fs::write(&last, &fs::read(&last).unwrap()[..marker + 30]).unwrap();
    let output = log(&["repair", "--accept", "--apply"], &partition);
    let message = String::from_utf8(output.stdout).unwrap();
    assert!(
        message.contains("abort the transaction of producer 1 from offset 9, as it was decided"),
        "{message}"
    );
    assert_eq!(
        open_transactions(root),
        json!([[0, null], [1, null], [2, 6]])
    );
    assert_eq!(lists(root), json!([[10, 1], [3, 1]]));
    assert_eq!(verify(root).1["findings"], json!([]));
}

#[test]
fn aborted_records_stay_hidden_when_their_marker_is_damaged() {
    let dir = unpack("clean");
    let closed = segment(&dir.path().join("data/orders-0"), 3);
    flip(&closed, positions(&closed)[1] + 70, 0);
    let output = log(&["repair", "--apply"], dir.path());
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(verify(dir.path()).1["findings"], json!([]));
    let broker = TestBroker::start(dir.path());
    let read = consume(&broker, "orders", "0", "read_committed");
    assert_eq!(read, BEFORE_THE_OPEN_ONE);
}
