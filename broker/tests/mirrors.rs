//! A mirror takes another cluster's batches and offsets, and nothing else until it is promoted.

use std::collections::BTreeMap;

use corelog_client::{
    Admin, ClientConfig, CommittedOffset, MirrorAppend, NewMirror, Producer, ProducerRecord,
    TopicPartition,
};
use corelog_protocol::native::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, InitProducerIdRequest,
    InitProducerIdResponse,
};
use corelog_protocol::record::{BatchBuilder, ProducerStamp, patch_base_offset};
use corelog_protocol::{
    Compression, DeleteUntil, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, Timestamp, TopicId,
};
use tempfile::TempDir;

use crate::harness::{BrokerProcess, Connect, NewTopicBuilder, until};

const SOURCE_EPOCH: LeaderEpoch = LeaderEpoch::new(4);
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch::new(1_000_004);

struct Copier {
    admin: Admin,
    id: TopicId,
}

impl Copier {
    async fn new(broker: &BrokerProcess) -> Self {
        let config = ClientConfig::new().set("bootstrap.servers", broker.native().to_string());
        let (admin, mut mirror) = (Admin::new(&config).await.unwrap(), NewMirror::default());
        mirror.topic = NewTopicBuilder::new("orders", 1)
            .config("compression.type", "gzip")
            .build();
        (mirror.source_cluster_id, mirror.first_epoch) = ("kafka".to_owned(), FIRST_EPOCH);
        let id = admin
            .create_mirrors(&[mirror], false)
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        Self { admin, id }
    }

    /// `source` is its log start offset and high watermark. Returns the error and the mirror's end.
    async fn append(
        &self,
        expected_end: i64,
        source: [i64; 2],
        batches: &[u8],
    ) -> (ErrorCode, i64) {
        let mut append = MirrorAppend::new(partition(), self.id, Offset::new(expected_end));
        [append.source_start, append.source_end] = source.map(Offset::new);
        append.batches = batches.to_vec().into();
        let result = self.admin.mirror_append(&[append]).await.remove(0);
        (result.error, result.end_offset.get())
    }

    async fn promote(&self) {
        self.admin
            .promote_mirrors(&[self.id])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("orders", PartitionIndex::ZERO)
}

/// One record of producer 0, whose sequence is its offset in the source.
fn batch(offset: i64, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 128);
    builder
        .append(Timestamp::now(), None, Some(value.as_bytes()), &[])
        .unwrap();
    let stamp = ProducerStamp {
        id: ProducerId::ZERO,
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::new((offset % 1_000) as i32),
        transactional: false,
    };
    let mut bytes = builder.finish(Some(stamp)).to_vec();
    patch_base_offset(&mut bytes, Offset::new(offset), SOURCE_EPOCH);
    bytes
}

#[tokio::test]
async fn a_mirror_keeps_its_offsets_through_a_kill_and_is_writable_once_promoted() {
    const FAR: i64 = 20_000_000_000;
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let copier = Copier::new(&broker).await;
    assert_eq!(
        copier.append(0, [FAR, FAR + 9], &[]).await,
        (ErrorCode::None, 0)
    );
    assert_eq!(
        copier.append(0, [FAR, FAR], &[]).await,
        (ErrorCode::None, FAR)
    );
    let large = "b".repeat(2 << 20);
    let batches = [batch(FAR, "a"), batch(FAR + 4, &large)].concat();
    for expected in [ErrorCode::None, ErrorCode::OffsetOutOfRange] {
        assert_eq!(
            copier.append(FAR, [FAR, FAR + 9], &batches).await,
            (expected, FAR + 5)
        );
    }
    until(|| broker.connect().log_start(copier.id, 0).get() == FAR);
    broker.kill();

    let broker = BrokerProcess::start(dir.path(), 1);
    let (copier, mut connection) = (Copier::new(&broker).await, broker.connect());
    let next = batch(FAR + 5, "c");
    let early = connection.produce(copier.id, 0, &next);
    assert_eq!(early.error, ErrorCode::NotEnoughReplicas);
    assert!(
        early
            .error_message
            .unwrap()
            .contains("corelog mirror promote")
    );
    let deleted = copier
        .admin
        .delete_records(&[(partition(), DeleteUntil::HighWatermark)])
        .await;
    assert!(format!("{deleted:?}").contains("read-only mirror"));
    copier.promote().await;
    let late = copier.append(FAR + 5, [FAR + 5, FAR + 9], &next).await;
    assert_eq!(late.0, ErrorCode::PolicyViolation);
    assert_eq!(
        connection.produce(copier.id, 0, &next).error,
        ErrorCode::None
    );

    let records = connection.read_from_start(copier.id, 0).into_iter();
    let records = Vec::from_iter(records.map(|(offset, value)| (offset.get() - FAR, value.len())));
    assert_eq!(records, [(0, 1), (4, large.len()), (5, 1)]);
    let mirrors = copier.admin.mirrors().await.unwrap();
    let mut ends = copier.admin.mirror_ends(&mirrors).await;
    assert_eq!(ends.remove(&partition()).unwrap().unwrap().get(), FAR + 5);
}

#[tokio::test]
async fn bad_batches_are_not_appended() {
    use ErrorCode::{CorruptMessage, InvalidRecord};
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let copier = Copier::new(&broker).await;
    let changed = |at: usize, byte| {
        let mut bytes = batch(0, "a");
        bytes[at] = byte;
        bytes
    };
    for (what, batches, expected) in [
        ("CRC", changed(67, b'b'), CorruptMessage),
        ("format", changed(16, 1), InvalidRecord),
        ("length", batch(0, "a")[..65].to_vec(), CorruptMessage),
        (
            "order",
            [batch(1, "b"), batch(0, "a")].concat(),
            InvalidRecord,
        ),
        ("offset", batch(i64::MAX - 9, "a"), InvalidRecord),
    ] {
        assert_eq!(
            copier.append(0, [0, 2], &batches).await,
            (expected, 0),
            "{what}"
        );
    }
    assert_eq!(
        copier.append(0, [i64::MAX; 2], &[]).await,
        (InvalidRecord, 0)
    );
    assert_eq!(
        copier.append(0, [0, 2], &batch(0, "a")).await,
        (ErrorCode::None, 1)
    );
}

/// Both clusters have given out producer id 0. An acknowledgement by sequence alone would lose the
/// record of this cluster's producer.
#[tokio::test]
async fn only_the_same_records_are_a_duplicate_of_a_copied_batch() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 1);
    let new_id = || {
        let given: InitProducerIdResponse = broker
            .connect()
            .ask(&InitProducerIdRequest { current: None });
        given.producer_id.get()
    };
    assert_eq!(new_id(), 0);
    let copier = Copier::new(&broker).await;
    assert!(new_id() >= 1 << 40);
    let batches = [batch(0, "deleted"), batch(1, "theirs")].concat();
    assert_eq!(
        copier.append(0, [1, 2], &batches).await,
        (ErrorCode::None, 2)
    );
    until(|| broker.connect().log_start(copier.id, 0).get() == 1);
    copier.promote().await;
    for (sent, expected) in [
        (batch(0, "ours"), (ErrorCode::OutOfOrderSequenceNumber, 0)),
        (batch(1, "ours"), (ErrorCode::OutOfOrderSequenceNumber, 0)),
        (batch(1, "theirs"), (ErrorCode::None, 1)),
        (batch(2, "next"), (ErrorCode::None, 2)),
    ] {
        let response = broker.connect().produce(copier.id, 0, &sent);
        assert_eq!((response.error, response.base_offset.get()), expected);
    }
}

#[tokio::test]
async fn a_copied_offset_replaces_only_a_copy() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, "offsets.topic.num.partitions = 1");
    let admin = Copier::new(&broker).await.admin;
    let mirror = admin.mirrors().await.unwrap().remove(0);
    for (group, leader_epoch) in [
        ("a", None),
        ("b", Some(SOURCE_EPOCH)),
        ("c", Some(FIRST_EPOCH)),
    ] {
        for (offset, may_lower, expected) in [
            (70, Some(false), (70, true)),
            (50, Some(false), (70, true)),
            (50, Some(true), (50, true)),
            (90, None, (90, false)),
            (70, Some(true), (90, false)),
            (99, Some(true), (90, false)),
        ] {
            let committed = CommittedOffset {
                offset: Offset::new(offset),
                leader_epoch,
                metadata: String::new(),
            };
            let offsets = BTreeMap::from([(partition(), committed)]);
            let results = match may_lower {
                Some(may_lower) => admin.mirror_group_offsets(group, &offsets, may_lower).await,
                None => admin.alter_group_offsets(group, &offsets).await,
            };
            assert!(results.unwrap()[&partition()].is_ok());
            let found = &admin.group_offsets(group).await.unwrap()[&partition()];
            assert_eq!(
                (found.offset.get(), mirror.is_copied(found.leader_epoch)),
                expected,
                "{group}"
            );
        }
    }
}

#[tokio::test]
async fn a_group_takes_copied_offsets_until_a_member_subscribes_to_the_mirror() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start_with(dir.path(), 1, "offsets.topic.num.partitions = 1");
    let admin = Copier::new(&broker).await.admin;
    let committed = CommittedOffset {
        offset: Offset::ZERO,
        leader_epoch: None,
        metadata: String::new(),
    };
    let offsets = BTreeMap::from([(partition(), committed)]);
    admin
        .mirror_group_offsets("g", &offsets, false)
        .await
        .unwrap();
    for (topic, is_taken) in [("moved", true), ("orders", false)] {
        let joined: ConsumerGroupHeartbeatResponse =
            broker.connect().ask(&ConsumerGroupHeartbeatRequest {
                group: "g".into(),
                member_id: topic.into(),
                rebalance_timeout_ms: Some(30_000),
                topic_names: Some(vec![topic.into()]),
                owned: Some(Vec::new()),
                ..Default::default()
            });
        assert_eq!(joined.error, ErrorCode::None);
        let copied = admin.mirror_group_offsets("g", &offsets, false).await;
        assert_eq!(copied.is_ok(), is_taken, "{copied:?}");
        admin.alter_group_offsets("g", &offsets).await.unwrap_err();
    }
}

/// A trial of the application has left its transactional ids with producer ids that the source uses
/// too, one of them in an open transaction.
#[tokio::test]
async fn an_earlier_transactional_id_gets_a_new_producer_id_when_its_producer_restarts() {
    let dir = TempDir::new().unwrap();
    let broker =
        BrokerProcess::start_with(dir.path(), 1, "transaction.state.log.num.partitions = 1");
    broker
        .connect()
        .create_topic(NewTopicBuilder::new("trial", 1));
    let start = async |id: &str| {
        let config = ClientConfig::new().set("bootstrap.servers", broker.native().to_string());
        Producer::new(&config.set("transactional.id", id))
            .await
            .unwrap()
    };
    let (_idle, open) = (start("idle").await, start("open").await);
    open.begin().unwrap();
    let sent = open.send(ProducerRecord::to("trial").value("a")).await;
    sent.unwrap().await.unwrap();
    let admin = Copier::new(&broker).await.admin;
    for id in ["idle", "open"] {
        start(id).await;
        let described = admin.describe_transactions(&[id]).await.remove(0);
        assert!(described.unwrap().producer_id.get() >= 1 << 40, "{id}");
    }
}
