//! `corelog topic move-to-shard`.

use serde_json::{Value, json};

use super::{Cluster, column, json_of};

#[test]
fn a_partition_moves_to_another_shard_on_every_live_broker() {
    let dir = tempfile::tempdir().unwrap();
    let settings = ["--cores=2", "--set=broker.session.timeout.ms=30000"];
    let mut cluster = Cluster::start(dir.path(), 150, &settings);
    cluster.described(&["live"; 3], true);
    cluster.run(&["topic", "create", "orders", "-p", "2"]);
    cluster.run(&[
        "topic",
        "create",
        "single",
        "-p",
        "1",
        "--replication-factor=1",
    ]);
    cluster.produce("orders", 0..20);

    cluster.rejects(
        &command("orders --partition 0 --shard 2"),
        "choose one from 0 to 1",
    );
    cluster.rejects(&command("orders --partition 2 --shard 0"), "no partition 2");
    cluster.rejects(
        &command("order --partition 0 --shard 0"),
        "did you mean `orders`",
    );

    let moved = json_of(&cluster, &command("orders --partition 0,1 --shard 0"));
    assert_eq!(moved["complete"], true, "{moved}");
    assert_eq!(column(&moved["moves"], "partition"), [0, 1]);
    let planned = cluster.run(&command("orders --partition 0 --shard 1 --dry-run"));
    assert!(
        planned.starts_with("orders-0 would be on shard 1"),
        "{planned}"
    );
    let moved = json_of(&cluster, &command("orders --partition 0 --shard 1"));
    assert_eq!(of_replicas(&moved, "former_shard"), [0; 3], "{moved}");
    assert_eq!(of_replicas(&moved, "shard"), [1; 3], "{moved}");
    cluster.produce("orders", 20..40);

    let single = json_of(
        &cluster,
        &command("single --partition 0 --shard 0 --dry-run"),
    );
    let away = usize::try_from(single["moves"][0]["broker"].as_u64().unwrap()).unwrap();
    cluster.kill(away);
    cluster.described(
        &[1, 2, 3].map(|id| if id == away { "fenced" } else { "live" }),
        true,
    );
    let moved = cluster.run(&command("orders --partition 0 --shard 0"));
    assert_eq!(moved.matches("on shard 0 of").count(), 2, "{moved}");
    assert!(moved.contains(&format!("fenced broker {away}")), "{moved}");
    let unchecked = command("single --partition 0 --shard 1 --timeout 0s");
    cluster.rejects(&unchecked, "all brokers of single-0 are fenced");

    cluster.start_again();
    cluster.described(&["live"; 3], true);
    let single = json_of(&cluster, &command("single --partition 0 --shard 1"));
    assert_eq!(of_replicas(&single, "shard"), [json!(1)], "{single}");
    assert_eq!(cluster.lines_of("orders"), Vec::from_iter(0..40));
}

fn command(arguments: &str) -> Vec<&str> {
    let words = ["topic", "move-to-shard"].into_iter();
    words.chain(arguments.split(' ')).collect()
}

fn of_replicas(report: &Value, field: &str) -> Vec<Value> {
    column(&report["moves"][0]["replicas"], field)
}
