//! The API of `corelog console`, against one broker. `cluster/console.rs` has faults and rights.

mod records;

use corelog_client::{Admin, ClientConfig, Offset, PartitionIndex, TopicPartition};
use serde_json::{Value, json};

use crate::harness::console::Console;
use crate::harness::{Running, TestBroker, corelog};

#[test]
fn the_console_shows_a_broker_and_outlives_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = TestBroker::start(dir.path());
    for topic in ["audit", "orders", "orders-dlq"] {
        broker.run(&["topic", "create", topic, "-p", "1"]);
    }
    let console = Console::start(&broker.native().to_string(), &[]);
    let mut producer = Running::start(broker.corelog(&["produce", "orders", "-q"]));
    producer.feed(b"a\nb\nc\n");
    producer.finish();
    console.until("topics/orders", |it| {
        it["partitions"]["rows"][0]["end"] == "3"
    });

    every_route_is_guarded(&console);
    bad_queries_are_explained(&console);
    topics_are_searched_sorted_and_paged(&console);
    a_previewed_reset_does_what_it_showed(&console, &broker);
    let shards = console.json("shards");
    let shard = shards["brokers"][0]["shards"][1].as_object().unwrap();
    let may_be_null = ["failure", "limit", "flush_p50_ms", "flush_p99_ms"];
    for (name, value) in shard {
        assert!(!value.is_null() || may_be_null.contains(&&**name), "{name}");
    }

    a_lag_tells_of_records_that_it_omits(&console, &broker);

    broker.kill();
    assert_eq!(
        console.until("topics", |it| it["stale"].is_string())["total"],
        3
    );
    broker.start_again();
    console.until("topics", |it| it["stale"].is_null());
    console.command.interrupt();
    console.command.wait();
}

fn every_route_is_guarded(console: &Console) {
    let token = console.token.as_str();
    for (request, host, token, status) in [
        ("GET /", "localhost", "", 200),
        ("GET /", "a.example", "", 421),
        ("GET /api/topics", "localhost:1", token, 200),
        ("GET /api/topics", "a.example", token, 421),
        ("GET /api/topics", "localhost", "", 401),
        ("GET /api/topics/orders/records", "localhost", "0", 401),
        ("GET /api/topics/orders/0/0/value", "localhost", "", 401),
        ("GET //api/topics", "localhost", "", 404),
        ("GET /%61pi/topics", "localhost", "", 404),
        ("OPTIONS /api/topics", "localhost", "", 401),
        ("DELETE /api/topics/orders", "localhost", token, 405),
    ] {
        let response = console.send(request, host, token);
        assert_eq!(response.status, status, "{request} as {host}");
        for expected in ["default-src 'none'", "nosniff", "no-store"] {
            assert!(response.head.contains(expected), "{}", response.head);
        }
        assert!(!response.head.contains("access-control"));
    }
}

fn bad_queries_are_explained(console: &Console) {
    console.refuses("topics?limit=1001", 400, "1 to 1000");
    console.refuses("topics?sort=age", 400, "`size`");
    console.refuses("topics/%ff", 400, "UTF-8");
    console.refuses("topics/none", 404, "topic none");
    console.refuses("topics/none/settings", 404, "none");
    console.refuses("group?name=none", 404, "group none");
    console.refuses("group/reset?name=g&topic=orders&to=soon", 400, "earliest");
    console.refuses(
        "group/reset?name=g&topic=orders&to=1796119200",
        400,
        "seconds",
    );
    console.refuses("history?of=topic", 400, "`name`");
}

fn topics_are_searched_sorted_and_paged(console: &Console) {
    for (query, first, next) in [
        ("sort=name", json!("audit"), json!("1")),
        ("sort=size", json!("orders"), json!("1")),
        ("find=ORD&after=1", json!("orders-dlq"), Value::Null),
        ("after=18446744073709551615", Value::Null, Value::Null),
    ] {
        let page = console.json(&format!("topics?limit=1&{query}"));
        assert_eq!((&page["rows"][0]["name"], &page["next"]), (&first, &next));
    }
    let history = console.json("history?of=topic&name=orders");
    let rates = history["series"]["rate"].as_array().unwrap();
    assert!(rates[0].is_null() && rates.iter().any(|it| it.as_f64() > Some(0.0)));
}

#[tokio::main(flavor = "current_thread")]
async fn commit(broker: &TestBroker, group: &str, offset: i64) {
    let config = ClientConfig::new().set("bootstrap.servers", broker.native());
    let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
    let offsets = [(partition, Offset::new(offset).into())].into();
    let admin = Admin::new(&config).await.unwrap();
    admin.alter_group_offsets(group, &offsets).await.unwrap();
}

fn a_previewed_reset_does_what_it_showed(console: &Console, broker: &TestBroker) {
    commit(broker, "-g", (1 << 53) + 1);
    console.until("topics/orders/readers?partition=0", |it| {
        it["rows"] == json!([{ "group": "-g", "committed": "9007199254740993" }])
    });
    let preview = console.json("group/reset?name=-g&topic=orders&to=earliest");
    assert_eq!(preview["back"]["records"], "9007199254740993");
    let command = preview["command"].as_str().unwrap();
    assert!(command.contains(&format!("-b {}", broker.native())));
    let arguments = Vec::from_iter(command.split(' ').skip(1));
    assert!(corelog(&arguments).output().unwrap().status.success());

    let written = console.json("topics/orders/0/0")["record"]["timestamp"].take();
    console.until("group?name=-g", |it| {
        it["group"]["lag"] == "3" && it["partitions"]["rows"][0]["next_unread_at"] == written
    });
    let readers = &console.json("topics/orders")["topic"]["groups"];
    assert_eq!(*readers, json!([{ "group": "-g", "lag": "3" }]));
}

fn a_lag_tells_of_records_that_it_omits(console: &Console, broker: &TestBroker) {
    broker.run(&["topic", "add-partitions", "orders", "--count", "3"]);
    let mut producer = Running::start(broker.corelog(&["produce", "orders", "-q", "-p", "1"]));
    producer.feed(b"d\n");
    producer.finish();
    let described = console.until("group?name=-g", |it| {
        it["group"]["uncommitted_partitions"] == 1
    });
    assert_eq!(described["group"]["lag"], "3");
}

#[test]
fn the_share_of_a_disk_is_that_of_df() {
    let folder = tempfile::tempdir().unwrap();
    let broker = TestBroker::start(folder.path());
    let mut df = std::process::Command::new("df");
    df.arg("-P").arg(folder.path());
    Console::start(&broker.native().to_string(), &[]).until("overview", |it| {
        let percent = it["fullest_disk"].as_f64().unwrap_or(-1.0) * 100.0;
        String::from_utf8_lossy(&df.output().unwrap().stdout).contains(&format!(" {percent:.0}% "))
    });
}
