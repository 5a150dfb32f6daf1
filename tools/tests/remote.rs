//! `corelog remote`, on folders that the tests fill as a cluster would.

mod compacted;
mod records;
mod rehearsal;
mod settings;
mod site;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Output;

use corelog_client::{Admin, ClientConfig, TopicPartition};
use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use corelog_protocol::{Compression, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use corelog_remote::{
    ClusterSnapshot, GroupsFile, LogId, ObjectBuilder, SnapshotTopic, StoredGroup, StoredOffset,
    TopicFile,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::console::Console;
use crate::harness::{TestBroker, corelog};

const ORDERS: TopicId = TopicId::from_bytes([1; 16]);
const FIRST: PartitionIndex = PartitionIndex::ZERO;

/// The store of cluster `old`. Its topic `orders` has offsets 1 to 3, of which the snapshot knows 1
/// and 2; `prices` is not tiered; group `billing` has read `orders` up to 9, and share group
/// `workers` up to 2.
struct OldStore {
    root: TempDir,
    /// By offset.
    objects: Vec<PathBuf>,
}

impl OldStore {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let put = |key: String, bytes: &[u8]| {
            let path = root.path().join(key);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, bytes).unwrap();
            path
        };
        let file = TopicFile::new("old", "orders", ORDERS, LogId(1));
        put(file.prefix().topic_file(), &file.encode());
        let objects = Vec::from_iter((0..4).map(|offset| {
            let (value, mut batch) = (offset.to_string(), BatchBuilder::new(Compression::None, 0));
            batch
                .append(Timestamp::new(1), None, Some(value.as_bytes()), &[])
                .unwrap();
            let mut batch = batch.finish(None).to_vec();
            patch_base_offset(&mut batch, Offset::new(offset), LeaderEpoch::new(2));
            let mut builder = ObjectBuilder::new(Offset::new(offset), LeaderEpoch::new(2));
            builder.push(&batch).unwrap();
            let built = builder.finish([]).unwrap();
            put(
                file.prefix().object(FIRST, &built.object.name),
                &built.chunks.concat(),
            )
        }));

        let topic = |name: &str, id, setting: &str, value: &str| SnapshotTopic {
            name: name.to_owned(),
            id,
            partitions: 2,
            replication_factor: 3,
            settings: BTreeMap::from([(setting.to_owned(), value.to_owned())]),
            inherited: BTreeMap::new(),
            log_id: None,
            ranges: BTreeMap::new(),
        };
        let mut orders = topic("orders", ORDERS, "retention.ms", "-1");
        orders.log_id = Some(LogId(1));
        orders.ranges.insert(FIRST, Offset::new(1)..Offset::new(3));
        let prices = topic(
            "prices",
            TopicId::from_bytes([2; 16]),
            "cleanup.policy",
            "compact",
        );
        let snapshot = ClusterSnapshot {
            cluster_id: "old".to_owned(),
            metadata_offset: 7,
            written_at_ms: 0,
            topics: vec![orders, prices],
            dropped_logs: Vec::new(),
        };
        put(snapshot.key(), &snapshot.encode());
        let read = StoredOffset {
            topic_id: ORDERS,
            partition: FIRST,
            offset: Offset::new(9),
            metadata: String::new(),
        };
        let start = StoredOffset {
            offset: Offset::new(2),
            ..read.clone()
        };
        let groups = GroupsFile {
            cluster_id: "old".to_owned(),
            partition: FIRST,
            written_at_ms: 0,
            groups: vec![
                StoredGroup {
                    name: "billing".to_owned(),
                    is_share_group: false,
                    offsets: vec![read],
                },
                StoredGroup {
                    name: "workers".to_owned(),
                    is_share_group: true,
                    offsets: vec![start],
                },
            ],
        };
        put(groups.key(), &groups.encode());
        Self { root, objects }
    }

    fn url(&self) -> String {
        format!("file://{}/old", self.root.path().display())
    }
}

#[track_caller]
fn json_of(output: Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[track_caller]
fn refusal(output: Output, code: i32) -> String {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn remote(arguments: &[&str]) -> Output {
    corelog(&["remote", "--format=json"])
        .args(arguments)
        .output()
        .unwrap()
}

fn restore(broker: &TestBroker, url: &str, arguments: &[&str]) -> Output {
    let mut command = broker.corelog(&["remote", "restore", url, "--format=json"]);
    command.args(arguments).output().unwrap()
}

#[test]
fn a_store_is_listed_and_verified_without_a_cluster() {
    let store = OldStore::new();
    let url = store.url();
    let root = url.strip_suffix("/old").unwrap();
    assert_eq!(
        json_of(remote(&["list", root]), 0),
        json!({ "clusters": [url] })
    );
    assert!(refusal(remote(&["verify", root]), 2).contains(&url));
    let listed = json_of(remote(&["list", &url]), 0);
    assert_eq!(listed["local_topics"], json!(["prices"]));
    let offsets = json!([{ "partition": 0, "start_offset": 1, "end_offset": 4 }]);
    assert_eq!(listed["logs"][0]["partitions"], offsets);
    assert_eq!(
        json_of(remote(&["verify", &url]), 0)["logs"][0]["objects"],
        3
    );

    fs::remove_file(&store.objects[2]).unwrap();
    fs::write(&store.objects[3], "").unwrap();
    let problems = json_of(remote(&["verify", &url]), 1)["logs"][0]["problems"].take();
    assert_eq!(
        (&problems[0]["start_offset"], &problems[0]["object"]),
        (&json!(2), &Value::Null)
    );
    assert!(store.objects[3].ends_with(problems[1]["object"].as_str().unwrap()));
}

#[test]
fn credentials_are_refused_on_the_command_line_and_never_printed() {
    let store = OldStore::new();
    let (url, file) = (store.url(), store.root.path().join("keys"));
    fs::write(&file, "# keys\nsecret_access_key hunter2\n").unwrap();
    for (arguments, words) in [
        (
            &[&url, "--store-option=secret_access_key=hunter2"][..],
            "--store-config",
        ),
        (&[&url, "--store-option=hunter2"], "NAME=VALUE"),
        (&[&url, "--store-config", file.to_str().unwrap()], "line 2"),
        (&["file://key:hunter2@/"], "file:///ABSOLUTE/PATH"),
    ] {
        let message = refusal(remote(&[&["list"], arguments].concat()), 2);
        assert!(
            message.contains(words) && !message.contains("hunter2"),
            "{message}"
        );
    }
}

#[test]
fn a_stores_file_may_begin_with_a_byte_order_mark() {
    let store = OldStore::new();
    let (url, file) = (store.url(), store.root.path().join("keys"));
    let text = "\u{feff}# keys\r\nregion=eu-west-1\r\n";
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [text.as_bytes(), &utf16] {
        fs::write(&file, bytes).unwrap();
        let listed = remote(&["list", &url, "--store-config", file.to_str().unwrap()]);
        assert!(listed.status.success(), "{listed:?}");
    }
}

#[tokio::test]
async fn a_restore_creates_topics_and_offsets_and_can_be_repeated() {
    let (store, dir) = (OldStore::new(), tempfile::tempdir().unwrap());
    let (url, broker) = (store.url(), TestBroker::start(dir.path()));
    let all = |more: &[&str]| {
        restore(
            &broker,
            &url,
            &[&["--all", "--replication-factor=1"], more].concat(),
        )
    };
    assert!(refusal(restore(&broker, &url, &["--all"]), 1).contains("--replication-factor"));
    assert_eq!(json_of(all(&["--dry-run"]), 0)["topics"][0]["objects"], 3);
    let config = ClientConfig::new().set("bootstrap.servers", broker.native());
    let admin = Admin::new(&config).await.unwrap();
    assert!(admin.list_topics().await.unwrap().is_empty());
    assert!(!dir.path().join("remote").exists());

    let restored = json_of(all(&[]), 0);
    assert_eq!(restored["topics"][0]["outcome"], "restored");
    assert_eq!(restored["topics"][1]["outcome"], "created_empty");
    assert_eq!(restored["groups"][0]["lowered"], 1);
    let partition = TopicPartition::new("orders", FIRST);
    let committed = || async {
        admin.group_offsets("billing").await.unwrap()[&partition]
            .offset
            .get()
    };
    assert_eq!(committed().await, 4);
    let workers = admin.describe_share_group("workers").await.unwrap();
    assert_eq!(workers.offsets[&partition].start_offset, Offset::new(2));
    let verified = json_of(broker.output(&["remote", "verify", "--format=json"]), 0);
    assert_eq!(
        (
            &verified["logs"][0]["state"],
            &verified["logs"][0]["objects"]
        ),
        (&json!("current"), &json!(3))
    );

    let described = json_of(
        broker.output(&["topic", "describe", "orders", "--format=json"]),
        0,
    );
    let tiers = &described[0]["partitions"][0]["tiers"];
    assert_eq!(
        (&tiers["remote_start_offset"], &tiers["remote_end_offset"]),
        (&json!(1), &json!(4))
    );
    let console = Console::start(&broker.native().to_string(), &[]);
    console.until("topics/orders", |it| {
        let row = &it["partitions"]["rows"][0];
        row["start"] == "1"
            && row["tiers"]["remote_end"] == "4"
            && row["tiers"]["upload_lag"] == "0"
    });

    let moved = [(partition.clone(), Offset::new(2).into())].into();
    admin.alter_group_offsets("billing", &moved).await.unwrap();
    let repeated = json_of(all(&[]), 0);
    assert_eq!(repeated["topics"][0]["outcome"], "restored_before");
    assert_eq!(committed().await, 2);

    // A deleted topic comes back from the cluster's own store, and only that log is copied.
    let own = verified["url"].as_str().unwrap();
    broker.run(&["topic", "delete", "orders"]);
    for outcome in ["restored", "restored_before"] {
        let undone = json_of(restore(&broker, own, &["--topic=orders"]), 0);
        assert_eq!(undone["topics"][0]["outcome"], outcome);
        assert_eq!(
            undone["topics"][0]["source_log_id"],
            verified["logs"][0]["log_id"]
        );
    }
    assert!(refusal(all(&[]), 1).contains("--as"));
}

#[tokio::test]
async fn a_share_group_that_has_kept_a_deleted_topics_name_gets_its_offsets_back() {
    let (store, dir) = (OldStore::new(), tempfile::tempdir().unwrap());
    let (url, broker) = (store.url(), TestBroker::start(dir.path()));
    let arguments = ["--topic=orders", "--replication-factor=1"];
    json_of(restore(&broker, &url, &arguments), 0);
    broker.run(&["topic", "delete", "orders"]);
    json_of(restore(&broker, &url, &arguments), 0);
    let config = ClientConfig::new().set("bootstrap.servers", broker.native());
    let admin = Admin::new(&config).await.unwrap();
    let workers = admin.describe_share_group("workers").await.unwrap();
    let partition = TopicPartition::new("orders", FIRST);
    assert_eq!(workers.offsets[&partition].start_offset, Offset::new(2));
}

#[test]
fn a_gap_is_restored_only_once_a_side_is_chosen() {
    let (store, dir) = (OldStore::new(), tempfile::tempdir().unwrap());
    let (url, broker) = (store.url(), TestBroker::start(dir.path()));
    fs::remove_file(&store.objects[2]).unwrap();
    let arguments = [
        "--topic=orders",
        "--replication-factor=1",
        "--no-groups",
        "--before-gaps",
    ];
    assert!(refusal(restore(&broker, &url, &arguments[..3]), 1).contains("--before-gaps"));
    let restored = json_of(restore(&broker, &url, &arguments), 0);
    assert_eq!(restored["topics"][0]["partitions"][0]["end_offset"], 2);
}
