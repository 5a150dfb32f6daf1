//! Several brokers can be embedded in one process, and restarted on the same directories.

use std::path::Path;

use corelog_broker::broker::{Broker, StartError};
use corelog_broker::config::{BrokerConfig, ByteSize, Cores, ListenAddress};
use corelog_protocol::ErrorCode;
use tempfile::TempDir;

use crate::harness::{Connection, Metrics, NewTopicBuilder, batch_of};

fn config(data_dir: &Path) -> BrokerConfig {
    BrokerConfig {
        data_dir: data_dir.to_owned(),
        listen: ListenAddress::new("127.0.0.1", 0),
        kafka_listen: Some(ListenAddress::new("127.0.0.1", 0)),
        http_listen: ListenAddress::new("127.0.0.1", 0),
        cores: Cores::Count(1),
        journal_file_bytes: ByteSize::mib(4),
        ..BrokerConfig::default()
    }
}

#[test]
fn two_brokers_of_one_process_keep_apart() {
    let directories = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let brokers = directories
        .each_ref()
        .map(|dir| Broker::start(config(dir.path())).unwrap());
    for (number, broker) in brokers.iter().enumerate() {
        let mut connection = Connection::open(broker.addresses().native, None);
        let name = format!("topic-{number}");
        let topic = connection.create_topic(NewTopicBuilder::new(&name, 1));
        let produced = connection.produce(topic, 0, &batch_of([name.as_str()]));
        assert_eq!(produced.error, ErrorCode::None);
        assert_eq!(connection.metadata(None).topics.len(), 1);
    }
    for broker in brokers {
        broker.stop().unwrap();
    }
}

#[test]
fn a_broker_starts_again_on_its_directory_in_the_same_process() {
    let dir = TempDir::new().unwrap();
    for run in 0..3 {
        let broker = Broker::start(config(dir.path())).unwrap();
        let mut connection = Connection::open(broker.addresses().native, None);
        let topic = match run {
            0 => connection.create_topic(NewTopicBuilder::new("again", 1)),
            _ => connection.topic("again").id,
        };
        assert_eq!(connection.read_all(topic, 0).len(), run);
        connection.produce(topic, 0, &batch_of(["one more"]));
        // Dropping a broker stops it as cleanly as `stop`.
        match run {
            1 => drop(broker),
            _ => broker.stop().unwrap(),
        }
    }
}

#[test]
fn the_error_of_a_taken_port_names_it_once_with_the_remedy() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let dir = TempDir::new().unwrap();
    let rejected = Broker::start(BrokerConfig {
        listen: address.into(),
        ..config(dir.path())
    });
    let error = rejected.err().expect("the port is taken").to_string();
    assert_eq!(error.matches(&address.to_string()).count(), 1, "{error}");
    assert!(error.ends_with("or configure another port"), "{error}");
}

#[test]
fn a_failed_start_gives_everything_back() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = TempDir::new().unwrap();
    let rejected = Broker::start(BrokerConfig {
        http_listen: taken.local_addr().unwrap().into(),
        ..config(dir.path())
    });
    assert!(matches!(rejected, Err(StartError::Listen { .. })));
    assert!(!dir.path().join("ports.json").exists());
    let broker = Broker::start(config(dir.path())).unwrap();
    assert!(matches!(
        Broker::start(config(dir.path())),
        Err(StartError::DataDir(_))
    ));
    broker.stop().unwrap();
}

#[test]
fn an_embedded_broker_reports_what_the_library_was_built_from() {
    let dir = TempDir::new().unwrap();
    let broker = Broker::start(config(dir.path())).unwrap();
    let revision = env!("BUILT_VERSION").split(['(', ')']).nth(1);
    let label = format!("revision=\"{}\"", revision.unwrap_or_default());
    let metrics = Metrics::read(broker.addresses().http);
    assert_eq!(metrics.sum("corelog_build_info", &label), 1.0);
}
