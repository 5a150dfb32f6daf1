//! Closures that await.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::watch;

use super::*;

#[tokio::test]
async fn results_keep_their_order_while_up_to_the_limit_of_futures_run() {
    const LIMIT: usize = 4;
    // Each future of a round waits for the next one, so they end in reverse order.
    let ended = watch::Sender::new(Vec::new());
    let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let mut driver = driver(|builder| {
        let (running, most, sent) = (running.clone(), most.clone(), running.clone());
        builder
            .stream::<String, usize>("in", Text)
            .map_async(LIMIT, move |_, number| {
                most.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
                let ended = ended.clone();
                async move {
                    let is_last = number % LIMIT == LIMIT - 1;
                    let is_turn = |ended: &Vec<usize>| is_last || ended.contains(&(number + 1));
                    drop(ended.subscribe().wait_for(is_turn).await);
                    ended.send_modify(|it| it.push(number));
                    number
                }
            })
            .peek(move |_, _| _ = sent.fetch_sub(1, SeqCst))
            .to("out", Text);
    });
    driver.set_auto_commit(false);
    for number in 0..3 * LIMIT {
        driver.send("in", "k", &number.to_string(), number as i64);
    }
    driver.commit().unwrap();
    let expected = Vec::from_iter((0..3 * LIMIT).map(|it| format!("k={it}@{it}")));
    assert_eq!(driver.out(), expected.join(" "));
    assert_eq!(most.load(SeqCst), LIMIT);
}

#[test]
fn a_failure_is_blamed_on_its_own_record() {
    let setting = ("errors.dead.letter.queue.topic.name", "dead");
    let mut driver = driver_with(setting, |builder| {
        stream(builder, "in")
            .try_map_async(8, async |_, text: String| {
                tokio::time::sleep(ms(1)).await;
                assert_ne!(text, "panic");
                text.parse::<u8>()
            })
            .to("out", Text);
    });
    driver.set_auto_commit(false);
    for text in ["1", "two", "3"] {
        let mut record = TestRecord::new("k".to_owned(), text, 1);
        record.headers.push(RecordHeader {
            key: text.to_owned(),
            value: None,
        });
        driver.pipe_record("in", Text, record).unwrap();
    }
    driver.restart().unwrap();
    driver.commit().unwrap();
    for (topic, expected) in [("out", &["1", "3"][..]), ("dead", &["two"])] {
        let records = driver.read::<String, String>(topic, Text).unwrap();
        assert_eq!(Vec::from_iter(records.iter().map(|it| &it.value)), expected);
        assert!(records.iter().all(|it| it.headers[0].key == it.value));
    }
    let error = (driver.pipe("in", Text, "k".to_owned(), "panic", 1))
        .and_then(|()| driver.commit())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("map_async") && error.contains("offset 3"),
        "{error}"
    );
}

#[test]
fn results_need_a_repartition_before_state() {
    let refusal = |limit, repartitions| {
        let built = build(|builder| {
            let mut results = stream(builder, "in").map_async(limit, async |_, it| it);
            if repartitions {
                results = results.repartition("results");
            }
            results.filter(|_, _| true).to_table("latest");
        });
        built.err().map(|it| it.to_string())
    };
    assert_eq!(refusal(1, true), None);
    assert!(refusal(1, false).unwrap().contains("repartition"));
    assert!(refusal(0, true).unwrap().contains("limit"));
}
