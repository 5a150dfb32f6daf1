//! Partitions that Kafka wrote are served after the next startup, under their topics and offsets.

use std::fs::{self, File};
use std::path::Path;

use corelog_client::{Admin, ClientConfig};
use corelog_protocol::kafka::{GroupRecord, OffsetCommit};
use corelog_protocol::native::messages::{OffsetFetchRequest, OffsetFetchResponse};
use corelog_protocol::record::{BatchBuilder, ProducerStamp, patch_base_offset};
use corelog_protocol::{
    Compression, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    Sequence, Timestamp, TopicId,
};
use rustix::fs::{FlockOperation, fcntl_lock};
use tempfile::TempDir;

use crate::authentication;
use crate::harness::{BrokerProcess, Connect, Connection, NewTopicBuilder, batch_of, until};

const THEIR_ID: &str = "uxRC4BlhTvqiSqLrrZbv4g";

/// A partition's directory as Kafka leaves it: one segment that begins at an offset, and small
/// files.
fn partition(dir: &Path, topic_id: &str, batch: &[u8]) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("00000000000000000000.log"), batch).unwrap();
    fs::write(dir.join("00000000000000000000.index"), "").unwrap();
    fs::write(dir.join("leader-epoch-checkpoint"), "0\n1\n0 0\n").unwrap();
    let metadata = format!("version: 0\ntopic_id: {topic_id}");
    fs::write(dir.join("partition.metadata"), metadata).unwrap();
}

/// Writes the non-partition files that Kafka keeps in `log.dirs`.
fn kafkas_own_files(dir: &Path) {
    let no_op_record = batch_at(0, b"", Some(&[1, 20, 0, 0]), None);
    partition(&dir.join("__cluster_metadata-0"), THEIR_ID, &no_op_record);
    fs::write(dir.join("meta.properties"), "version=1\ncluster.id=x\n").unwrap();
    fs::write(dir.join("recovery-point-offset-checkpoint"), "0\n0\n").unwrap();
    fs::write(dir.join(".lock"), "").unwrap();
}

/// A batch of one record at an offset.
fn batch_at(base: i64, key: &[u8], value: Option<&[u8]>, producer: Option<i64>) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None, 1024);
    let appended = batch.append(Timestamp::now(), Some(key), value, &[]);
    appended.unwrap();
    let stamp = producer.map(|id| ProducerStamp {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(0),
        base_sequence: Sequence::new(0),
        transactional: true,
    });
    let mut bytes = batch.finish(stamp).to_vec();
    patch_base_offset(&mut bytes, Offset::new(base), LeaderEpoch::ZERO);
    bytes
}

/// An offset commit record for `orders-0`, transactional if `producer` is given.
fn commit(base: i64, offset: i64, producer: Option<i64>) -> Vec<u8> {
    let record = GroupRecord::OffsetCommit {
        group_id: "audit".to_owned(),
        topic: "orders".to_owned(),
        partition: PartitionIndex::new(0),
        value: Some(OffsetCommit {
            offset,
            leader_epoch: None,
            metadata: String::new(),
            commit_timestamp: Timestamp::now(),
            expire_timestamp: None,
            topic_id: THEIR_ID.parse().unwrap(),
        }),
    };
    let (key, value) = record.encode().unwrap();
    batch_at(base, &key, value.as_deref(), producer)
}

/// The control batch with which Kafka ends a transaction.
fn end_of_transaction(base: i64, producer: i64, is_committed: bool) -> Vec<u8> {
    let key = [0, 0, 0, u8::from(is_committed)];
    let mut batch = batch_at(base, &key, Some(&[0; 6]), Some(producer));
    // Bit 5 of the attributes marks a control batch. The CRC covers the attributes and all that
    // follows.
    batch[22] |= 1 << 5;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// The offset from which the group continues in partition 0.
fn goes_on_from(connection: &mut Connection) -> Option<Offset> {
    let response: OffsetFetchResponse = connection.ask(&OffsetFetchRequest {
        group: "audit".to_owned(),
        member: None,
        topics: None,
    });
    assert_eq!(response.error, ErrorCode::None);
    response.topics.first()?.partitions.first()?.offset
}

/// Kafka's directories lie in `data/` before the first start. They are served with the offsets of
/// their groups, and after a crash they are partitions like any others.
#[test]
fn what_kafka_left_in_a_new_data_directory_is_served() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    partition(&data.join("orders-0"), THEIR_ID, &batch_of(["a", "b"]));
    partition(&data.join("orders-1"), THEIR_ID, b"");
    partition(&data.join("orders-2"), THEIR_ID, &batch_of(["c"]));
    // Kafka notes aborted transactions there.
    fs::write(data.join("orders-2/00000000000000000000.txnindex"), [0; 34]).unwrap();
    let commits = [
        commit(0, 0, None),
        commit(1, 1, Some(7)),
        commit(2, 2, Some(8)),
        end_of_transaction(3, 7, true),
        end_of_transaction(4, 8, false),
        // This transaction has no marker.
        commit(5, 2, Some(9)),
    ];
    partition(
        &data.join("__consumer_offsets-0"),
        "AAAAAAAAAAAAAAAAAAAAAg",
        &commits.concat(),
    );
    kafkas_own_files(&data);
    partition(&data.join("__share_group_state-0"), THEIR_ID, b"");

    let mut broker = BrokerProcess::start(dir.path(), 2);
    until(|| {
        broker
            .stderr_text()
            .contains("share groups are not imported")
    });
    for records in [2, 3] {
        let mut connection = broker.connect();
        let topic = connection.topic("orders");
        assert_eq!(topic.id, THEIR_ID.parse::<TopicId>().unwrap());
        assert_eq!(topic.partitions.len(), 3);
        assert_eq!(goes_on_from(&mut connection), Some(Offset::new(1)));
        assert_eq!(connection.read_all(topic.id, 0).len(), records);
        assert_eq!(connection.read_all(topic.id, 2).len(), 1);
        let response = connection.produce(topic.id, 0, &batch_of(["new"]));
        assert_eq!(
            response.error,
            ErrorCode::None,
            "{:?}",
            response.error_message
        );
        assert_eq!(response.base_offset.get(), records as i64);
        broker.kill();
        broker = BrokerProcess::start(dir.path(), 2);
    }
    let import = dir.path().join("import");
    assert!(!import.join("orders-0").exists());
    assert!(import.join("__cluster_metadata-0").exists());
}

#[test]
fn a_default_replication_factor_for_a_cluster_does_not_prevent_the_import() {
    let dir = TempDir::new().unwrap();
    let import = dir.path().join("data/import");
    partition(&import.join("orders-0"), THEIR_ID, &batch_of(["a", "b"]));

    let broker = BrokerProcess::start_with(dir.path(), 1, "default.replication.factor = 3");
    let mut connection = broker.connect();
    let orders = connection.topic("orders").id;
    assert_eq!(connection.read_all(orders, 0).len(), 2);
}

#[test]
fn a_broker_that_has_topics_takes_over_others() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let mut connection = broker.connect();
    let ours = connection.create_topic(NewTopicBuilder::new("ours", 1));
    connection.produce(ours, 0, &batch_of(["kept"]));
    assert!(broker.stop().success());
    let import = dir.path().join("import");
    partition(&import.join("ours-0"), THEIR_ID, &batch_of(["another"]));
    partition(&import.join("theirs-0"), THEIR_ID, &batch_of(["a", "b"]));
    for dir in ["gap-1", "gap-3", "data/deeper-0"] {
        partition(&import.join(dir), THEIR_ID, &batch_of(["waits"]));
    }

    let broker = BrokerProcess::start(dir.path(), 1);
    let mut connection = broker.connect();
    let theirs = connection.topic("theirs").id;
    assert_eq!(connection.read_all(theirs, 0).len(), 2);
    let kept = [(Offset::ZERO, "kept".to_owned())];
    assert_eq!(connection.read_all(ours, 0), kept);
    assert!(import.join("refused/ours-0").exists());
    let (_, reported) = broker.stop_with_stderr();
    for expected in [
        "ours-0",
        "import/refused",
        "their ACLs and configs, and Kafka's users and quotas, are left behind",
        "missing=\"gap-0, gap-2\"",
        "data (partitions lie in it, such as deeper-0",
    ] {
        assert!(reported.contains(expected), "no {expected} in {reported}");
    }
}

#[test]
fn nothing_is_taken_from_a_kafka_that_runs() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    partition(&data.join("orders-0"), THEIR_ID, &batch_of(["a"]));
    kafkas_own_files(&data);
    // As Kafka does it.
    let lock = File::options()
        .write(true)
        .open(data.join(".lock"))
        .unwrap();
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).unwrap();
    let Err(rejected) = BrokerProcess::try_start(dir.path(), 1, &[]) else {
        panic!("the broker started");
    };
    assert!(rejected.errors.contains("Kafka is at work"), "{rejected:?}");
    assert!(data.join("orders-0/partition.metadata").exists());
    drop(lock);
    let broker = BrokerProcess::start(dir.path(), 1);
    broker.connect().topic("orders");
}

#[tokio::test]
async fn kafkas_users_log_in_with_the_rights_that_they_had() {
    let dir = TempDir::new().unwrap();
    let import = dir.path().join("data/import");
    partition(
        &import.join("orders-0"),
        "_EMEuJH2SvWcaXGgTGmsXQ",
        &batch_of(["a"]),
    );
    let log = import.join("__cluster_metadata-0");
    fs::create_dir(&log).unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/kafka_metadata");
    for file in fixture.read_dir().unwrap().map(Result::unwrap) {
        fs::copy(file.path(), log.join(file.file_name())).unwrap();
    }
    let settings = ["allow.everyone.if.no.acl.found=true"];
    let broker = authentication::start(dir.path(), "SASL_PLAINTEXT", &settings);
    for (user, password, is_allowed) in [
        ("owner", "owner-password", true),
        ("app", "app-password", false),
        // It logs in, but with these settings an administrator has only the cluster's ACL.
        ("admin", authentication::PASSWORD, false),
    ] {
        let config = ClientConfig::new()
            .set("bootstrap.servers", broker.native())
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.username", user)
            .set("sasl.password", password);
        let admin = Admin::new(&config).await.unwrap();
        let topics = admin.list_partitions(&["orders"]).await.unwrap();
        assert_eq!(topics[0].is_ok(), is_allowed, "{user}");
    }
    assert!(authentication::plain(&broker, "former", "former-password").is_err());
    let (_, reported) = broker.stop_with_stderr();
    assert!(reported.contains("enforced: quota request_percentage user=<default>"));
    assert!(!reported.contains("left behind"));
}
