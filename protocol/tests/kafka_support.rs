//! `docs/kafka_support.md`, made from the table of APIs.

use corelog_protocol::kafka::KafkaApi;

const HEAD: &str = "\
# Kafka's APIs

This page is generated from the table of APIs in `protocol/src/kafka/messages`, which is also what a broker answers to
ApiVersions; a test fails when it differs.

Any other API, and any other version, ends the connection, as it does in Kafka. ApiVersions itself is answered in version 0
then (KIP-511).

| key | API | versions | remarks |
|---:|---|---|---|
";

const TAIL: &str = "
Transactions are served in both of Kafka's protocols. ApiVersions names `transaction.version` 2, and a producer chooses by
the versions that it sends: Produce from 12, TxnOffsetCommit and EndTxn from 5 are those of KIP-890. Where a version does
not know PRODUCER_FENCED or TRANSACTION_ABORTABLE it gets INVALID_PRODUCER_EPOCH or INVALID_TXN_STATE.

In the older protocol all transactions of a producer have one epoch, so a request that was held up on its way could end
the next transaction, or become a part of it. Such a producer's AddPartitionsToTxn, AddOffsetsToTxn, EndTxn and
TxnOffsetCommit are therefore answered with NOT_COORDINATOR once it has used a newer connection for them, and the older
connection is closed.

Not served: two-phase commit (KIP-939), changes of quotas and SCRAM users, delegation tokens, telemetry, share groups, and
what brokers say among themselves.

Record batches are those of message format 2. Older ones (magic 0 and 1) are answered with INVALID_RECORD, which no
client tries again.

## Several brokers

| case | what a client is told |
|---|---|
| the controller | the broker that it asked, or another live one. Every broker takes requests of administration and forwards them |
| a fenced broker | it is not listed, except by DescribeCluster when asked (KIP-1073). Its replicas are offline. Partitions that no other replica can lead have LEADER_NOT_AVAILABLE, their groups and transactional ids COORDINATOR_NOT_AVAILABLE |
| a broker without `kafka.listen` | it is never listed, and what it leads cannot be reached |
| a produce or fetch at the wrong broker | NOT_LEADER_OR_FOLLOWER, with the leader and its address from Produce 10 and Fetch 16 on (KIP-951) |
| no quorum | NOT_CONTROLLER for changes, or REQUEST_TIMED_OUT if one may still take effect; LEADER_NOT_AVAILABLE for a topic that Metadata would make |
| `kafka.shard.listeners` | each broker as its own setting has it. Node 1024 * id stands for a broker as a whole; a broker whose node ids another has is not let into the cluster |
| another broker that advertises all addresses, such as 0.0.0.0 | the host that it advertises to native clients, or else to brokers; if it is on this machine, the address that the client reached |
";

/// What a user should know beside the versions.
fn remark(api: KafkaApi) -> &'static str {
    match api {
        KafkaApi::Produce => {
            "0 to 2 are only named, for librdkafka (KAFKA-18659), and not taken, as in Kafka 4. One record batch or several \
             for a partition. In a transaction `acks=0` is refused and `acks=1` is answered like `all`"
        }
        KafkaApi::Fetch => {
            "Sessions (KIP-227) are kept by connection. A consumer that names its rack may be sent to a follower there (KIP-392). Nobody fetches as a replica"
        }
        KafkaApi::ListOffsets => {
            "By time, earliest, latest, largest timestamp (KIP-734). Nothing is in tiered storage"
        }
        KafkaApi::Metadata => {
            "A topic that is not there is made if `auto.create.topics.enable` and the client allow it"
        }
        KafkaApi::AddPartitionsToTxn => {
            "Waits for the end of the transaction before, for 500 ms at most. 4 and 5 are for brokers"
        }
        KafkaApi::WriteTxnMarkers => {
            "Only to abort, in at most 2,000 partitions. A transaction that its coordinator still has is aborted in all of its partitions"
        }
        KafkaApi::ListTransactions => {
            "Patterns are of RE2's kind. With `kafka.shard.listeners` a node answers for its own cores"
        }
        KafkaApi::DescribeTransactions => "At most 2,000 ids in one request",
        KafkaApi::FindCoordinator => "Of groups and transactions. There are none of share groups",
        KafkaApi::DescribeGroups => {
            "Of classic groups, as in Kafka; the others by ConsumerGroupDescribe"
        }
        KafkaApi::ConsumerGroupHeartbeat => "KIP-848, with regular expressions of RE2's kind",
        KafkaApi::SaslHandshake | KafkaApi::SaslAuthenticate => {
            "Answered with ILLEGAL_SASL_STATE: there is no authentication"
        }
        KafkaApi::CreateTopics | KafkaApi::CreatePartitions => {
            "Answered when the partitions are served. An assignment chooses brokers, not their cores"
        }
        KafkaApi::DescribeConfigs => {
            "Topics, the asked broker, its loggers, groups and client metrics; at most 2,000 in one request"
        }
        KafkaApi::AlterConfigs | KafkaApi::IncrementalAlterConfigs => {
            "As DescribeConfigs, and of any registered broker. Some of a broker's settings need its restart, and are refused"
        }
        KafkaApi::DescribeLogDirs => {
            "With `kafka.shard.listeners` a node answers for its own cores"
        }
        KafkaApi::DescribeAcls | KafkaApi::CreateAcls | KafkaApi::DeleteAcls => {
            "Answered with SECURITY_DISABLED, as by a Kafka without an authorizer"
        }
        KafkaApi::DescribeClientQuotas | KafkaApi::DescribeUserScramCredentials => "There are none",
        KafkaApi::AlterReplicaLogDirs => "There is one folder, where replicas stay",
        KafkaApi::UpdateFeatures => {
            "Raises `corelog.version`, the cluster's feature level. The others follow from it"
        }
        KafkaApi::DescribeProducers => {
            "A follower answers too. The last timestamp is when the producer wrote by the broker's clock"
        }
        KafkaApi::DescribeTopicPartitions => {
            "With eligible replicas (KIP-966). At most 2,000 partitions in one answer"
        }
        KafkaApi::ElectLeaders => {
            "Answered when the controller has decided, and the leaders have handed over or nine tenths of `timeout_ms` have passed. A hand-over that is still under way gets REQUEST_TIMED_OUT, and goes on. An unclean election does not look for the longest log, as `corelog topic elect` does"
        }
        KafkaApi::AlterPartitionReassignments => {
            "Needs feature level 2. A node stands for its broker, whose core follows from the partition; so too in the lists of throttled replicas"
        }
        KafkaApi::DescribeQuorum => {
            "Offsets count the entries of the metadata log. Brokers that do not vote are observers"
        }
        KafkaApi::DescribeCluster => "Of brokers, not of controllers",
        KafkaApi::UnregisterBroker => {
            "Refused while the broker runs, or holds a partition's only replica"
        }
        KafkaApi::AddRaftVoter => {
            "Of a node that has joined the cluster; its addresses are known. Answered when the change is committed"
        }
        KafkaApi::RemoveRaftVoter => "The node stays in the cluster, as an observer",
        _ => "",
    }
}

fn page() -> String {
    let mut page = HEAD.to_owned();
    for api in KafkaApi::ALL {
        let versions = api.advertised_versions();
        let (first, last) = (versions.start(), versions.end());
        let versions = match first == last {
            true => first.to_string(),
            false => format!("{first} to {last}"),
        };
        let (key, name, remark) = (api.key(), api.name(), remark(*api));
        page.push_str(&format!("| {key} | {name} | {versions} | {remark} |\n"));
    }
    page.push_str(TAIL);
    page
}

/// Set `CORELOG_TEST_REGENERATE=1` to write the page anew.
#[test]
fn the_page_of_kafkas_apis_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/kafka_support.md");
    let expected = page();
    if std::env::var_os("CORELOG_TEST_REGENERATE").is_some() {
        std::fs::write(path, &expected).expect("the page can be written");
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        found == expected,
        "protocol/docs/kafka_support.md is not what the table says: run this test with \
         CORELOG_TEST_REGENERATE=1"
    );
}
