//! `docs/kafka_support.md`, made from the table of APIs.

use corelog_protocol::kafka::KafkaApi;

const HEAD: &str = "\
# Kafka's APIs

This page is generated from the table of APIs in `protocol/src/kafka/messages`, which also feeds
ApiVersions; a test fails when it differs.

Any other API, and any other version, closes the connection, as in Kafka. An unsupported ApiVersions gets a version 0
response (KIP-511).

| key | API | versions | remarks |
|---:|---|---|---|
";

const TAIL: &str = "
Message formats 0 and 1 get INVALID_RECORD, which clients do not retry. See also the
[differences from Kafka](../../broker/docs/moving_from_kafka.md#differences).

## Transactions

ApiVersions reports `transaction.version` 2. A producer selects KIP-890 by sending Produce from version 12, and
TxnOffsetCommit and EndTxn from 5. Versions without PRODUCER_FENCED or TRANSACTION_ABORTABLE get INVALID_PRODUCER_EPOCH
or INVALID_TXN_STATE.

Without KIP-890, a delayed request could end or join the producer's next transaction. So once a producer has sent
AddPartitionsToTxn, AddOffsetsToTxn, EndTxn or TxnOffsetCommit on a newer connection, an older one gets NOT_COORDINATOR
for them, and is closed.

One gap remains. A transaction sends a second TxnOffsetCommit, gives up on it, and aborts. That request joins the next
transaction if it arrives after that one's AddOffsetsToTxn, and before any offsets on a newer connection. Producers that
send offsets once per transaction, or use KIP-890, are safe.

## Several brokers

| case | what a client is told |
|---|---|
| the controller | the broker that it asked, or another live one. Every broker forwards admin requests |
| a fenced broker | it is not listed, except by DescribeCluster when asked (KIP-1073). Its replicas are offline. Partitions that no other replica can lead have LEADER_NOT_AVAILABLE, their groups and transactional ids COORDINATOR_NOT_AVAILABLE |
| a broker without `kafka.listen` | it is never listed, and what it leads cannot be reached |
| a produce or fetch at the wrong broker | NOT_LEADER_OR_FOLLOWER, with the leader and its address from Produce 10 and Fetch 16 on (KIP-951) |
| no quorum | NOT_CONTROLLER for changes, or REQUEST_TIMED_OUT if one may still take effect; LEADER_NOT_AVAILABLE for a topic that Metadata would create |
| `kafka.shard.listeners` | it applies per broker. Node 1024 * id stands for a broker as a whole; a broker with conflicting node ids cannot join |
| another broker that advertises all addresses, such as 0.0.0.0 | the host that it advertises to native clients, or else to brokers; if it is on this machine, the address that the client reached |
";

/// What a user should know beside the versions.
fn remark(api: KafkaApi) -> &'static str {
    match api {
        KafkaApi::Produce => {
            "0 to 2 are advertised for librdkafka (KAFKA-18659) but rejected, as in Kafka 4. One record batch or several \
             for a partition. In a transaction `acks=0` is rejected and `acks=1` is treated as `all`"
        }
        KafkaApi::Fetch => {
            "Sessions (KIP-227) are kept by connection. A consumer that names its rack may be sent to a follower there (KIP-392). Followers serve the debugging replica id, -2. No replica fetches"
        }
        KafkaApi::ListOffsets => {
            "By time, earliest, latest, largest timestamp (KIP-734), earliest local, latest tiered and earliest pending upload (KIP-405, 1005, 1023). Replica id -2 gets the offsets of any replica"
        }
        KafkaApi::Metadata => {
            "An unknown topic is created if `auto.create.topics.enable` and the client allow it"
        }
        KafkaApi::AddPartitionsToTxn => {
            "Waits for the end of the previous transaction, for 500 ms at most. 4 and 5 are for brokers"
        }
        KafkaApi::WriteTxnMarkers => {
            "Only to abort, in at most 2,000 partitions. A transaction that its coordinator still has is aborted in all of its partitions"
        }
        KafkaApi::ListTransactions => {
            "RE2-style patterns. With `kafka.shard.listeners` a node reports its own shards"
        }
        KafkaApi::DescribeTransactions => "An id that is named twice is described once",
        KafkaApi::FindCoordinator => {
            "Of groups and transactions. There is no share coordinator: the group coordinator stores a share group's state"
        }
        KafkaApi::DescribeGroups => {
            "Of classic groups, as in Kafka; the others by ConsumerGroupDescribe and ShareGroupDescribe"
        }
        KafkaApi::ConsumerGroupHeartbeat => "KIP-848, with RE2-style regular expressions",
        KafkaApi::ShareGroupHeartbeat => {
            "KIP-932. [Share groups](../../broker/docs/share_groups.md) need feature level 7, at which `share.version` is 2"
        }
        KafkaApi::ShareFetch => {
            "With record limits (KIP-1206). Only leaders serve it. A session ends with the connection that opened it"
        }
        KafkaApi::ShareAcknowledge => {
            "With renewals (KIP-1222). Responds when the acknowledgements are durable"
        }
        KafkaApi::DescribeShareGroupOffsets => {
            "With the lag (KIP-1226), which is -1 while the partition's leader does not respond"
        }
        KafkaApi::SaslHandshake | KafkaApi::SaslAuthenticate => {
            "SCRAM, PLAIN and OAUTHBEARER. ILLEGAL_SASL_STATE on a listener without SASL"
        }
        KafkaApi::CreateTopics | KafkaApi::CreatePartitions => {
            "Responds when the partitions are served. An assignment chooses brokers, not shards"
        }
        KafkaApi::DescribeConfigs => {
            "Topics, the asked broker, its loggers, groups and client metrics"
        }
        KafkaApi::AlterConfigs | KafkaApi::IncrementalAlterConfigs => {
            "As DescribeConfigs, and of any registered broker. Static broker settings are rejected"
        }
        KafkaApi::DescribeLogDirs => "With `kafka.shard.listeners` a node reports its own shards",
        KafkaApi::DescribeAcls | KafkaApi::CreateAcls | KafkaApi::DeleteAcls => {
            "SECURITY_DISABLED while the ACL mode is off, unless it was set so on a broker with TLS, SASL or ACLs"
        }
        KafkaApi::AlterClientQuotas => "Only byte rates are enforced",
        KafkaApi::AlterUserScramCredentials => {
            "Only a super user may change a user in `super.users`"
        }
        KafkaApi::AlterReplicaLogDirs => "There is only one log directory",
        KafkaApi::UpdateFeatures => {
            "Raises `corelog.version`, the cluster's feature level. The others follow from it"
        }
        KafkaApi::DescribeProducers => {
            "A follower responds too. The last timestamp is when the producer wrote by the broker's clock"
        }
        KafkaApi::DescribeTopicPartitions => {
            "With the ELR (KIP-966). At most 2,000 partitions in one response"
        }
        KafkaApi::ElectLeaders => {
            "Responds when the controller has decided, and leadership has moved or nine tenths of `timeout_ms` have passed. An unfinished transfer gets REQUEST_TIMED_OUT, and continues"
        }
        KafkaApi::AlterPartitionReassignments => {
            "Needs feature level 2. A node stands for its broker, and a reassignment changes no shard; so too in the lists of throttled replicas"
        }
        KafkaApi::DescribeQuorum => {
            "Offsets count the entries of the metadata log. Brokers that do not vote are observers"
        }
        KafkaApi::DescribeCluster => "Of brokers, not of controllers",
        KafkaApi::UnregisterBroker => {
            "Rejected while the broker runs, or holds a partition's only replica"
        }
        KafkaApi::AddRaftVoter => {
            "Of a node that has joined the cluster; its addresses are known. Responds when the change is committed"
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
