//! Nodes with a `server.properties` each, which lists only the controllers, form a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use corelog_broker::metadata_copy::MetadataCopy;
use corelog_client::{Admin, ClientConfig};

use super::users::Operator;
use crate::harness::{
    BrokerProcess, Connect, NewTopicBuilder, batch_of, eventually, unused_address,
};

const BROKER: i32 = 0;
/// One more than vote by default.
const CONTROLLERS: [i32; 4] = [1, 2, 3, 4];

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_joins_the_listed_voters() {
    an_unlisted_broker_joins("controller.quorum.voters", |id| format!("{id}@")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_joins_controllers_that_are_listed_without_ids() {
    an_unlisted_broker_joins("controller.quorum.bootstrap.servers", |_| String::new()).await;
}

async fn an_unlisted_broker_joins(setting: &str, prefix: fn(i32) -> String) {
    let folder = tempfile::tempdir().unwrap();
    let addresses = BTreeMap::from(CONTROLLERS.map(|id| (id, unused_address())));
    let list = CONTROLLERS
        .map(|id| format!("{}{}", prefix(id), addresses[&id]))
        .join(",");
    let quorum = format!("{setting}={list}");
    let spawn = |id| spawn(folder.path(), id, &quorum, addresses.get(&id));
    let broker = spawn(BROKER);
    let mut controllers = BTreeMap::from(CONTROLLERS.map(|id| (id, spawn(id))));
    let broker = broker.serving().unwrap();
    let operator = operator_at(&broker).await;
    operator.sees(&[BROKER], &CONTROLLERS).await;
    operator.create("before", 1).await;

    // The broker returns at another port, and finds another active controller.
    let active = operator.controller().await;
    broker.kill();
    controllers.remove(&active).unwrap().kill();
    let broker = spawn(BROKER).serving().unwrap();
    let operator = operator_at(&broker).await;
    assert_eq!(operator.create("after", 1).await, [BROKER]);
    assert_eq!(operator.homes("before").await, [BROKER]);
}

/// The only controller returns from a backup. If it led, the topics created since would be gone.
#[tokio::test(flavor = "multi_thread")]
async fn a_sole_controller_learns_from_an_unlisted_broker_that_it_is_outdated() {
    let (folder, address) = (tempfile::tempdir().unwrap(), unused_address());
    let (folder, quorum) = (
        folder.path(),
        format!("controller.quorum.voters=1@{address}"),
    );
    let controller = spawn(folder, 1, &quorum, Some(&address));
    let broker = spawn(folder, BROKER, &quorum, None).serving().unwrap();
    let (data_dir, backup) = (folder.join("1"), folder.join("backup"));
    controller.pause();
    copy(&data_dir, &backup);
    controller.resume();
    let operator = operator_at(&broker).await;
    operator.create("newer", 1).await;

    controller.kill();
    std::fs::remove_dir_all(&data_dir).unwrap();
    std::fs::rename(backup, data_dir).unwrap();
    let controller = spawn(folder, 1, &quorum, Some(&address));
    let words = "it is older than that of node 0";
    eventually(words, async || controller.stderr_text().contains(words)).await;
}

/// The only controller loses its disk, and forms an empty cluster under the same id. A broker that
/// followed it, or was told to start empty, would give up every partition.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_refuses_a_wiped_controller_and_keeps_its_records_for_the_recovery() {
    let (folder, address) = (tempfile::tempdir().unwrap(), unused_address());
    let folder = folder.path();
    let quorum = format!("controller.quorum.voters=1@{address}\ncluster.id=same");
    let start_controller = || spawn(folder, 1, &quorum, Some(&address)).serving().unwrap();
    let start_broker = || spawn(folder, BROKER, &quorum, None).serving();
    let (controller, broker) = (start_controller(), start_broker().unwrap());
    let topic = broker
        .connect()
        .create_topic(NewTopicBuilder::new("orders", 1));
    broker.connect().produce(topic, 0, &batch_of(["kept"]));
    let records = broker.connect().read_all(topic, 0);
    assert_eq!(records.len(), 1);

    let [controller_dir, broker_dir] = [1, BROKER].map(|id| folder.join(id.to_string()));
    controller.kill();
    std::fs::remove_dir_all(&controller_dir).unwrap();
    let controller = start_controller();
    let words = "the controllers have lost their metadata";
    eventually(words, async || broker.stderr_text().contains(words)).await;
    broker.kill();
    let refusal = start_broker().err().expect("the broker must not start");
    assert!(refusal.errors.contains(words), "{refusal:?}");

    controller.kill();
    std::fs::remove_dir_all(controller_dir.join("metadata")).unwrap();
    copy(&broker_dir.join("metadata"), &controller_dir);
    let open = |data_dir| MetadataCopy::open(data_dir).unwrap();
    open(&controller_dir).make_cluster_of_one().unwrap();
    open(&broker_dir).prepare_to_join().unwrap();
    let (_controller, broker) = (start_controller(), start_broker().unwrap());
    let operator = operator_at(&broker).await;
    let is_led = async || operator.describes("orders").await == [(Some(BROKER), 1)];
    eventually("the partition has a leader", is_led).await;
    assert_eq!(broker.connect().read_all(topic, 0), records);
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// A dedicated controller at that address, or else a broker.
fn spawn(folder: &Path, id: i32, quorum: &str, controller: Option<&SocketAddr>) -> BrokerProcess {
    let own = match controller {
        Some(address) => format!("process.roles=controller\nlisteners=QUORUM://{address}"),
        None => "process.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:0".to_owned(),
    };
    let text = format!("node.id={id}\n{quorum}\ncontroller.listener.names=QUORUM\n{own}");
    let data_dir = folder.join(id.to_string());
    let file = data_dir.with_extension("properties");
    std::fs::write(&file, text).unwrap();
    BrokerProcess::spawn(&data_dir, 1, &["--config", file.to_str().unwrap()])
}

async fn operator_at(broker: &BrokerProcess) -> Operator {
    let config = ClientConfig::new().set("bootstrap.servers", broker.native().to_string());
    Operator(Admin::new(&config).await.unwrap())
}
