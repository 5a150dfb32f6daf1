//! `corelog transaction` and `corelog consume --isolation-level`, against a real broker.

use std::fs::{self, File};

use corelog_client::{ClientConfig, PartitionIndex, Producer, ProducerRecord};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::harness::{TestBroker, assert_rejected, begin_transaction, corelog};

/// A broker with a topic `orders` of two partitions.
struct Fixture {
    /// The producers' runtime, which runs only while the test blocks on it.
    runtime: Runtime,
    broker: TestBroker,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn open() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let broker = TestBroker::start(folder.path());
        broker.run(&["topic", "create", "orders", "--partitions", "2"]);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        Self {
            runtime: runtime.enable_all().build().unwrap(),
            broker,
            folder,
        }
    }

    /// A producer that has an open transaction, with its id as a record in each of these
    /// partitions.
    fn begin(&self, id: &str, partitions: &[i32]) -> Producer {
        let config = ClientConfig::new().set("bootstrap.servers", self.broker.native());
        let to =
            |&partition| ProducerRecord::to("orders").partition(PartitionIndex::new(partition));
        let records = partitions.iter().map(|it| to(it).value(id));
        self.runtime
            .block_on(begin_transaction(config, id, records))
    }

    fn commit(&self, id: &str, partitions: &[i32]) {
        let producer = self.begin(id, partitions);
        self.runtime.block_on(producer.commit()).unwrap();
        self.await_state(id, "complete-commit");
    }

    /// Markers are written after the response.
    fn await_state(&self, id: &str, state: &str) {
        let is_there = |_| self.json(&format!("transaction describe {id}"))[0]["state"] == state;
        assert!((0..1000).any(is_there), "{id} never is {state}");
    }

    fn text(&self, line: &str) -> String {
        String::from_utf8(self.broker.run(&Vec::from_iter(line.split(' ')))).unwrap()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --format json"))).unwrap()
    }

    /// One field of each thing that a command lists.
    fn column(&self, line: &str, field: &str) -> Value {
        let rows = self.json(line);
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| row[field].clone()).collect()
    }

    /// What is read to the end, in order of the values.
    fn read(&self, flags: &str) -> Vec<String> {
        let printed = self.text(&format!("consume orders {flags}"));
        let mut lines: Vec<String> = printed.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    }

    #[track_caller]
    fn rejects(&self, line: &str, code: i32, words: &str) {
        let output = self.broker.output(&Vec::from_iter(line.split(' ')));
        assert_rejected(&output, code, words);
    }
}

const COMMITTED: &str = "-e --isolation-level read_committed";

#[test]
fn an_open_transaction_is_listed_described_and_aborted_in_all_its_partitions() {
    let shop = Fixture::open();
    assert_eq!(shop.json("transaction list"), json!([]));
    shop.commit("early", &[0]);
    let stuck = shop.begin("stuck", &[0, 1]);
    shop.commit("late", &[1]);

    let ids = |flags: &str| shop.column(&format!("transaction list{flags}"), "transactional_id");
    assert_eq!(ids(""), json!(["early", "late", "stuck"]));
    assert_eq!(ids(" --state ongoing"), json!(["stuck"]));
    assert_eq!(ids(" --pattern l.*"), json!(["late"]));
    assert_eq!(ids(" --state ongoing --open-for 0s"), json!(["stuck"]));
    assert_eq!(ids(" --open-for 1h"), json!([]));
    let described = &shop.json("transaction describe stuck")[0];
    assert_eq!(
        ids(&format!(" --producer-id {}", described["producer_id"])),
        json!(["stuck"])
    );
    assert_eq!(described["timeout_ms"], 600_000);
    assert!(described["started"].is_string(), "{described}");
    let text = shop.text("transaction describe stuck");
    assert!(text.starts_with("stuck: ongoing\n"), "{text}");
    assert!(text.contains("partitions  orders-0, orders-1\n"), "{text}");
    // The first record and its marker stand before it.
    let starts = shop.column("transaction describe-producers orders:0", "start_offset");
    assert!(
        starts == json!([null, 2]) || starts == json!([2, null]),
        "{starts}"
    );
    assert_eq!(shop.json("transaction find-hanging"), json!([]));

    assert_eq!(shop.read("-e"), ["early", "late", "stuck", "stuck"]);
    assert_eq!(shop.read(COMMITTED), ["early"]);
    assert_eq!(
        shop.read(&format!("{COMMITTED} --group billing")),
        ["early"]
    );

    let message = shop.text("transaction abort stuck");
    assert!(
        message.starts_with("aborted the transaction of stuck"),
        "{message}"
    );
    shop.await_state("stuck", "complete-abort");
    assert!(shop.runtime.block_on(stuck.commit()).is_err());
    assert_eq!(shop.read(COMMITTED), ["early", "late"]);
    assert_eq!(shop.read(&format!("{COMMITTED} --group billing")), ["late"]);
    shop.rejects("transaction abort stuck", 1, "its state is complete-abort");

    for (line, code, words) in [
        ("describe nobody", 1, "nobody: TRANSACTIONAL_ID_NOT_FOUND"),
        ("abort nobody", 1, "nobody: TRANSACTIONAL_ID_NOT_FOUND"),
        ("list --pattern (", 1, "INVALID_REGULAR_EXPRESSION"),
        ("list --open-for=-1h", 2, "expected a duration"),
        ("describe-producers order:0", 1, "did you mean `orders`?"),
        ("find-hanging orders:2", 1, "the topic has 2 partitions"),
        (
            "abort --topic orders -p 0 --start-offset 2",
            1,
            "no transaction is open in orders-0",
        ),
        ("abort --topic orders", 2, "--start-offset"),
        ("abort stuck --start-offset 2", 2, "cannot be used with"),
        ("abort", 2, "<ID>"),
    ] {
        shop.rejects(&format!("transaction {line}"), code, words);
    }
}

/// Scenario: the coordinator's state is lost on disk, and the operator accepts the loss. The open
/// transaction is left hanging.
#[test]
fn a_transaction_that_its_coordinator_has_lost_is_found_and_aborted() {
    let mut shop = Fixture::open();
    drop(shop.begin("lost", &[1]));
    shop.broker.stop();
    let data = shop.folder.path();
    for dir in fs::read_dir(data.join("data")).unwrap() {
        let dir = dir.unwrap();
        let name = dir.file_name().into_string().unwrap();
        let segment = dir.path().join("00000000000000000000.log");
        if name.starts_with("__transaction_state-")
            && segment.metadata().is_ok_and(|it| it.len() > 0)
        {
            File::create(segment).unwrap();
            let mut repair =
                corelog(&["log", "repair", "--partition", &name, "--accept", "--apply"]);
            let repaired = repair.arg(data).output().unwrap();
            assert!(repaired.status.success(), "{repaired:?}");
        }
    }
    shop.broker.start_again();
    shop.commit("behind", &[1]);
    let _sound = shop.begin("sound", &[0]);
    assert!(shop.read(COMMITTED).is_empty());

    assert_eq!(
        shop.column("transaction find-hanging", "partition"),
        json!([1])
    );
    assert_eq!(shop.json("transaction find-hanging orders:0"), json!([]));
    let wrong = "transaction abort --topic orders -p 1 --start-offset 1";
    shop.rejects(wrong, 1, "the earliest begins at 0");
    let found = shop.text("transaction find-hanging orders");
    let advice = found.lines().last().unwrap().trim();
    shop.text(advice.strip_prefix("corelog ").unwrap());

    assert_eq!(shop.read(COMMITTED), ["behind"]);
    assert_eq!(
        shop.text("transaction find-hanging orders"),
        "no transaction hangs in 2 partitions\n"
    );
}

#[test]
fn a_copy_has_the_committed_records_in_their_partitions_or_the_export_warns() {
    let fixture = Fixture::open();
    fixture
        .runtime
        .block_on(fixture.begin("undone", &[0, 1]).abort())
        .unwrap();
    fixture.await_state("undone", "complete-abort");
    fixture.commit("paid", &[0, 1, 1]);
    let _open = fixture.begin("open", &[0]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let run = |line: &str, code, words| {
        let mut command = fixture.broker.corelog(&Vec::from_iter(line.split(' ')));
        let output = command.stdin(file.reopen().unwrap()).output().unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(code) && errors.contains(words),
            "{line}: {errors}"
        );
        output.stdout
    };
    let export = "consume orders -e --format json";
    let warning = "aborted records are printed too";
    let as_member = run(&format!("{export} -g all"), 0, warning);
    assert_eq!(as_member.len(), run(export, 0, warning).len());
    let export = format!("{export} --isolation-level read_committed");
    run(&format!("{export} -g committed"), 0, "hides orders-0");
    fs::write(&file, run(&export, 0, "hides orders-0 from offset 4")).unwrap();

    fixture.text("topic create copy -p 3");
    run("produce copy --json --keep-partitions", 0, "");
    let copied = [0, 1, 2].map(|it| fixture.text(&format!("consume copy -e -p {it}")));
    assert_eq!(copied, ["paid\n", "paid\npaid\n", ""]);

    let import = "produce orders --json --keep-partitions";
    fs::write(&file, r#"{"partition":2,"value":1}"#).unwrap();
    run(import, 1, "for partition 2, but orders has only 2");
    fs::write(&file, r#"{"value":1}"#).unwrap();
    run(import, 1, "line 1 has no `partition`");
}
