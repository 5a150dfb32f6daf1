use corelog_protocol::PartitionIndex;

use super::object;
use crate::{ClusterPrefix, LogId, TopicFile, TopicFileError};

#[test]
fn keys_are_read_back_and_foreign_ones_ignored() {
    let (cluster, partition) = (ClusterPrefix::new("c"), PartitionIndex::new(3));
    let (log, object) = (cluster.log("a.b", LogId(255)), object(5..9, 2, -1));
    let key = log.object(partition, &object.name);
    let expected =
        "c/a.b.00000000000000ff/3/00000000000000000005-00000000000000000009-0000000002--1";
    assert_eq!(key, expected);
    assert_eq!(log.parse_object(&key, 100), Some((partition, object)));
    for (from, to) in [
        ("/3/", "/03/"),
        ("/3/", "/3/x/"),
        ("09-", "05-"),
        ("-00", "-+0"),
        ("--1", "--1.bak"),
        ("ff/", "fff/"),
    ] {
        assert_eq!(log.parse_object(&key.replace(from, to), 100), None, "{to}");
    }
    assert_eq!(log.parse_object(&log.topic_file(), 100), None);

    assert_eq!(cluster.parse_log("a.b.00000000000000ff"), Some(log));
    for name in ["cluster", "a.ff", "a.00000000000000FF", ".00000000000000ff"] {
        assert_eq!(cluster.parse_log(name), None, "{name}");
    }
    assert_eq!(cluster.snapshot(7), "c/cluster/00000000000000000007.json");
    assert_eq!(cluster.parse_snapshot(&cluster.snapshot(7)), Some(7));
    assert_eq!(cluster.parse_snapshot("c/cluster/7.json"), None);
    assert_eq!(
        cluster.parse_group_offsets("c/groups/3.json"),
        Some(partition)
    );
}

#[test]
fn any_cluster_id_and_topic_make_one_name_that_a_folder_takes() {
    for (id, name) in [
        ("a-b_c.d", "a-b_c.d"),
        ("a+b/c==", "a=2Bb=2Fc=3D=3D"),
        ("..", "=2E."),
    ] {
        assert_eq!(ClusterPrefix::new(id).as_str(), name);
        assert_eq!(ClusterPrefix::parse(name), Some(ClusterPrefix::new(id)));
    }
    assert_eq!(ClusterPrefix::parse("a=="), None);
    let cluster = ClusterPrefix::new("c");
    let log = cluster.log(&"t".repeat(249), LogId(1));
    let name = log.as_str().strip_prefix("c/").unwrap();
    assert!(name.len() <= 255);
    assert_eq!(cluster.parse_log(name).as_ref(), Some(&log));
}

#[test]
fn a_topic_file_is_as_in_its_fixture_and_valid_only_in_its_place() {
    let fixture = include_str!("../../../../fixtures/remote_topic_v1.json");
    let topic_id = "AAECAwQFBgcICQoLDA0ODw".parse().unwrap();
    let file = TopicFile::new("c", "orders", topic_id, LogId(255));
    assert_eq!(file.encode(), fixture);
    let parse = |from, to| TopicFile::parse(fixture.replace(from, to).as_bytes(), &file.prefix());
    assert_eq!(parse("{", "{\"later\":0,"), Ok(file.clone()));
    assert_eq!(parse(":1,", ":2,"), Err(TopicFileError::UnknownVersion(2)));
    assert!(matches!(
        parse("ff", "fe"),
        Err(TopicFileError::Misplaced(_))
    ));
    assert!(matches!(parse("}", ""), Err(TopicFileError::Damaged(_))));
}
