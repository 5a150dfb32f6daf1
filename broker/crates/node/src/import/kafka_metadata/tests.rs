#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_protocol::record::split_batches;
use corelog_runtime::Simulator;
use corelog_runtime::testing::seeds;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::import::fixture::{
    DIR, Files, SEGMENT, SNAPSHOT, denial, kafkas_log, put_log, segment, text,
};

/// Values as Apache Kafka 4.4 wrote them.
const TOPIC: &[u8] =
    b"\x01\x02\x00\x07orders\xbb\x14B\xe0\x19aN\xfa\xa2J\xa2\xeb\xad\x96\xef\xe2\x00";
const RETENTION: &[u8] = b"\x01\x04\x00\x02\x07orders\rretention.ms\x03-1\x00";
const OF_THE_CLUSTER: &[u8] = b"\x01\x04\x00\x04\x01\x14min.insync.replicas\x021\x00";

fn config(topic: &str, name: &str, value: Option<&str>) -> Vec<u8> {
    let value = value.map_or(vec![0], text);
    [&[1, 4, 0, 2][..], &text(topic), &text(name), &value, &[0]].concat()
}

fn partition(number: u8) -> Vec<u8> {
    // The topic id follows the name in `TOPIC`. The last part is the replica list.
    [
        &[1, 3, 0, 0, 0, 0, number][..],
        &TOPIC[10..26],
        &[2, 0, 0, 0, 1],
    ]
    .concat()
}

fn read(files: &Files) -> KafkaMetadata {
    let mut simulator = Simulator::new(0);
    put_log(&simulator.disk(), files);
    let storage = Storage::simulated(simulator.disk());
    simulator.run(KafkaMetadata::read(&storage, Path::new(DIR)))
}

fn metadata(values: &[&[u8]]) -> KafkaMetadata {
    let (name, mut bytes) = segment(0, values);
    // A torn batch follows.
    bytes.extend([0; 30]);
    read(&[(name, bytes)].into())
}

fn of_orders(values: &[&[u8]]) -> Vec<(String, String)> {
    metadata(values).settings_of("orders", &[("retention.bytes", "-1")])
}

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    let expected = expected.iter();
    expected
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

#[test]
fn topics_keep_what_they_set_and_a_new_one_of_the_name_begins_anew() {
    let compact = config("orders", "cleanup.policy", Some("compact"));
    let unset = config("orders", "cleanup.policy", None);
    let other = config("other", "segment.ms", Some("1000"));
    let all = [OF_THE_CLUSTER, TOPIC, RETENTION, &compact, &other];
    let kept = [
        ("cleanup.policy", "compact"),
        ("retention.bytes", "-1"),
        ("retention.ms", "-1"),
    ];
    assert_eq!(of_orders(&all), pairs(&kept));
    assert_eq!(
        of_orders(&[&all[..], &[&unset]].concat()),
        pairs(&kept[1..])
    );
    assert_eq!(
        of_orders(&[&all[..], &[TOPIC]].concat()),
        pairs(&kept[1..2])
    );
}

#[test]
fn a_topic_has_the_partitions_that_were_recorded_of_it() {
    let partitions = |values: &[&[u8]]| metadata(values).partitions_of("orders");
    assert_eq!(partitions(&[RETENTION]), None);
    assert_eq!(
        partitions(&[&partition(0)]),
        None,
        "of a topic without a name"
    );
    let (first, last) = (partition(0), partition(7));
    assert_eq!(partitions(&[TOPIC, &last, &first]), Some(8));
    let mut another = TOPIC.to_vec();
    another[12] ^= 1;
    assert_eq!(
        partitions(&[TOPIC, &last, &another]),
        None,
        "it has none yet"
    );
}

#[test]
fn what_means_nothing_here_stays_behind() {
    let unknown = config("orders", "remote.storage.enable", Some("true"));
    let bytes = config("orders", "retention.bytes", Some("5000"));
    let found = of_orders(&[&unknown, &bytes, b"\x01\x04\x00", b""]);
    assert_eq!(found, pairs(&[("retention.bytes", "5000")]));
}

#[test]
fn kafkas_log_has_the_same_result_with_and_without_its_snapshot() {
    let mut files = kafkas_log(&[]);
    let kafka = read(&files);
    assert_eq!(kafka.damage, None);
    let acls = Vec::from_iter(kafka.acls.values().flatten().map(ToString::to_string));
    assert_eq!(
        acls,
        [
            "deny User:* read group billing- (prefix) from 192.0.2.7",
            "allow User:owner all topic orders"
        ]
    );
    let users = kafka
        .credentials
        .iter()
        .map(|(name, it)| (name.as_str(), it.len()));
    assert_eq!(Vec::from_iter(users), [("app", 2), ("owner", 1)]);
    let quotas = kafka
        .quotas
        .iter()
        .map(|((_, key), value)| format!("{key}={value}"));
    assert_eq!(
        Vec::from_iter(quotas),
        ["producer_byte_rate=1000000", "request_percentage=50"]
    );

    let snapshot = files.remove(SNAPSHOT).unwrap();
    assert_eq!(read(&files), kafka);
    // As after Kafka has deleted the segments that the snapshot covers.
    let log = files.remove(SEGMENT).unwrap();
    let later = split_batches(&log)
        .flatten()
        .filter(|it| it.base_offset().get() >= 25);
    files.insert(
        format!("{:020}.log", 25),
        later.flat_map(|it| it.bytes()).copied().collect(),
    );
    assert!(read(&files).damage.is_some());
    files.insert(SNAPSHOT.to_owned(), snapshot);
    assert_eq!(read(&files), kafka);
}

#[test]
fn only_a_transaction_that_ended_counts() {
    let [begin, end, abort] = [23, 24, 25].map(|it| [1, it, 0, 0]);
    let acl = denial(3, "*");
    let acls = |values: &[&[u8]]| metadata(values).acls.len();
    assert_eq!(acls(&[&begin, &acl, &end]), 1);
    assert_eq!(acls(&[&begin, &acl]), 0);
    assert_eq!(acls(&[&begin, &acl, &abort, &begin, &end]), 0);
    assert_eq!(acls(&[&begin, &abort, &acl]), 1);
}

#[test]
fn an_acl_of_a_newer_format_is_not_read_in_part() {
    let mut acl = denial(3, "*");
    let tagged = [&acl[..acl.len() - 1], &[1, 0, 1, 9]].concat();
    acl[2] = 1;
    for newer in [acl, tagged] {
        assert!(metadata(&[&newer]).damage.unwrap().contains("type 18"));
    }
}

#[test]
fn a_file_that_lacks_whole_batches_is_damaged() {
    let whole = kafkas_log(&[]);
    for name in [SEGMENT, SNAPSHOT] {
        let mut files = whole.clone();
        files.insert(name.to_owned(), Vec::new());
        for batch in split_batches(&whole[name]) {
            assert!(read(&files).damage.is_some(), "{name}");
            files.get_mut(name).unwrap().extend(batch.unwrap().bytes());
        }
    }
}

fn mutate(bytes: &mut Vec<u8>, random: &mut StdRng) {
    let at = random.random_range(0..bytes.len());
    match random.random_range(0..6) {
        0 => bytes.truncate(at),
        1 => bytes[at..].fill(0),
        2 => drop(bytes.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0x07])),
        _ => bytes[at] = random.random(),
    }
}

#[test]
fn damage_to_a_file_is_reported_or_changes_nothing() {
    let whole = kafkas_log(&[]);
    let expected = read(&whole);
    for seed in seeds(300) {
        let (mut files, mut random) = (whole.clone(), StdRng::seed_from_u64(seed));
        let name = [SEGMENT, SNAPSHOT][random.random_range(0..2)];
        mutate(files.get_mut(name).unwrap(), &mut random);
        let found = read(&files);
        assert!(found.damage.is_some() || found == expected, "seed {seed}");
    }
}

#[test]
fn no_record_makes_the_parser_panic() {
    let (files, mut values) = (kafkas_log(&[]), Vec::new());
    for batch in split_batches(&files[SEGMENT]).flatten() {
        let mut buffer = Vec::new();
        let records = batch.records(&mut buffer, 1 << 20).unwrap();
        values.extend(records.map(|it| it.unwrap().value.unwrap().to_vec()));
    }
    for seed in seeds(500) {
        println!("seed {seed}");
        let (mut kafka, mut random) = (KafkaMetadata::default(), StdRng::seed_from_u64(seed));
        for mut value in values.clone() {
            mutate(&mut value, &mut random);
            if let Ok(Some(record)) = MetadataRecord::parse(&value) {
                kafka.apply(record);
            }
        }
    }
}
