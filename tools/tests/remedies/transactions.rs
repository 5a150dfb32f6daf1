//! The aborts that `transaction find-hanging` and the console offer.

use corelog_client::{Producer, ProducerRecord};

use super::site::*;
use crate::harness::console::Console;

fn begin(site: &Site, id: &str, number: u32) -> Producer {
    let config = site
        .config()
        .set("transactional.id", id)
        .set("transaction.timeout.ms", 600_000);
    site.runtime.block_on(async {
        let (producer, value) = (Producer::new(&config).await.unwrap(), value_of(number));
        producer.begin().unwrap();
        let sent = producer
            .send(ProducerRecord::to("orders").value(value.as_str()))
            .await;
        sent.unwrap().await.unwrap();
        producer
    })
}

/// Scenario: the only replica of the coordinators' state is lost with its broker.
#[test]
fn aborting_what_hangs_spares_committed_and_running_transactions() {
    let mut site = Site::start("transaction.state.log.replication.factor = 1");
    site.create("orders", &ALL, "");
    site.runtime
        .block_on(begin(&site, "lost", 0).commit())
        .unwrap();
    site.run("topic reassign __transaction_state --replicas 3 --yes --watch");
    drop(begin(&site, "lost", 100));
    site.kill(&[3]);
    let advice = site.until_printed("cluster describe", "gives up what only it holds");
    site.run(&command_in(&advice, "broker remove"));
    let running = begin(&site, "running", 1);
    site.produce("orders", 2..5);

    let aborts = commands_in(&site.run("transaction find-hanging"), "transaction abort");
    let console = Console::start(&site.cluster.bootstrap(), &[]);
    console.until("transactions/hanging", |it| {
        it.to_string().contains(&aborts[0])
    });
    aborts.iter().for_each(|it| drop(site.run(it)));
    site.runtime.block_on(running.commit()).unwrap();
    site.until_described("orders", |it| {
        it["last_stable_offset"] == it["log_end_offset"]
    });
    site.assert_all_hold("orders", &[1, 2], 0..5);
}
