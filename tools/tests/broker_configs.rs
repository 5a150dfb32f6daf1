//! `corelog config` for one broker and for the cluster.

use crate::harness::{TestBroker, assert_rejected};

fn words(arguments: &str) -> Vec<&str> {
    ["config"].into_iter().chain(arguments.split(' ')).collect()
}

#[test]
fn a_brokers_value_overrides_the_clusters_until_it_is_unset() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    broker.run(&["topic", "create", "orders"]);
    let config = |arguments| String::from_utf8(broker.run(&words(arguments))).unwrap();
    let source = |arguments| {
        let table = config(arguments);
        let row = table.lines().find(|it| it.starts_with("log.roll.ms"));
        row.unwrap().split_whitespace().nth(2).unwrap().to_owned()
    };

    config("set --cluster log.roll.ms=1h");
    assert_eq!(
        config("set --broker 1 log.roll.ms=2h"),
        "altered broker 1\n"
    );
    assert_eq!(config("get --cluster log.roll.ms"), "3600000\n");
    assert_eq!(
        config("get --broker 1 log.roll.ms broker.id"),
        "7200000\n1\n"
    );
    assert_eq!(config("get --broker 1 log.roll.hours node.id"), "2\n1\n");
    assert_eq!(config("get --topic orders segment.ms"), "7200000\n");
    assert_eq!(config("describe --cluster").lines().count(), 2);
    assert_eq!(source("describe --cluster"), "cluster");
    assert_eq!(source("describe --broker 1"), "broker");

    config("unset --broker 1 log.roll.ms");
    assert_eq!(config("get --broker 1 log.roll.ms"), "3600000\n");
    assert_eq!(source("describe --broker 1"), "cluster");
    config("unset --cluster log.roll.ms");
    assert_eq!(config("get --broker 1 log.roll.ms"), "604800000\n");
    assert_eq!(config("describe --cluster --format json"), "[]\n");
}

#[test]
fn mistakes_are_explained_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(dir.path());
    for (arguments, expected) in [
        ("set --cluster log.roll.ms=1h cores=1", "while brokers run"),
        ("set --cluster log.roll.ms=soon", "cannot be `soon`"),
        ("set --cluster log.retention.hours=1", "`log.retention.ms`?"),
        ("unset --cluster log.roll.hours", "`log.roll.ms`?"),
        ("get --broker 1 node.id metadata.log.dir", "`data.dir`?"),
        ("set --broker 1 node.id=2", "start them with another value"),
        (
            "set --cluster max.connections.per.ip.overrides=app:5",
            "no host names",
        ),
        (
            "set --broker 1 listener.name.ext.max.connections=4",
            "not by listener",
        ),
        ("set --cluster queued.max.requests=1", "no effect here"),
        ("set --cluster xyzzy.plugh=1", "no such setting"),
        ("set --broker 7 log.roll.ms=1h", "there is no broker 7"),
        ("unset --broker 1 cores", "not a dynamic broker setting"),
        ("unset --cluster log.rol.ms", "did you mean `log.roll.ms`?"),
        ("get --broker 1 log.rol.ms", "did you mean `log.roll.ms`?"),
        ("get --cluster log.roll.ms", "not set for the cluster"),
    ] {
        let output = broker.output(&words(arguments));
        assert_rejected(&output, 1, expected);
        assert!(output.stdout.is_empty(), "{arguments}");
    }
}
