//! An application that treats its clients badly, while the broker is killed and restarted. It
//! pipelines its sends, blocks its thread, cancels and drops its consumers, pauses partitions and
//! fails in its handlers. Each record must be handled, and none before the earlier ones of its key.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use corelog_client::{
    ClientConfig, Concurrency, ConsumerRecord, GroupConsumer, GroupError, Producer, ProducerRecord,
    RunError,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Builder;
use tokio::sync::watch;

use super::fixture::Fixture;

const KEYS: usize = 20;
const RECORDS: usize = 1_500;
const TIMEOUT: Duration = Duration::from_secs(240);

struct Application {
    config: ClientConfig,
    random: Mutex<StdRng>,
    /// For each key, how many of its records have been handled.
    handled: watch::Sender<[usize; KEYS]>,
}

impl Application {
    fn draw(&self, below: u64) -> u64 {
        self.random.lock().unwrap().random_range(0..below)
    }

    async fn until_handled(&self, records: usize) {
        let mut handled = self.handled.subscribe();
        let enough = handled.wait_for(|it| it.iter().sum::<usize>() >= records.min(RECORDS));
        drop(enough.await);
    }

    fn handled(&self) -> usize {
        self.handled.borrow().iter().sum()
    }

    async fn produce(self: Arc<Self>) {
        let config = self.config.of_connections().set("batch.size", 200);
        let producer = &Producer::new(&config).await.unwrap();
        let send = move |number: usize| async move {
            let (key, value) = ((number % KEYS).to_string(), number.to_string());
            producer
                .send(ProducerRecord::to("orders").key(key).value(value))
                .await?
                .await
        };
        let sent = stream::iter(0..RECORDS).map(send).buffered(100);
        sent.try_collect::<Vec<_>>().await.unwrap();
    }

    async fn handle(
        &self,
        record: ConsumerRecord,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        match self.draw(200) {
            0 => return Err("out of stock".into()),
            1 => std::thread::sleep(Duration::from_millis(20)),
            2..100 => tokio::time::sleep(Duration::from_millis(self.draw(3))).await,
            _ => {}
        }
        let number: usize = str::from_utf8(&record.value.unwrap())?.parse()?;
        self.handled.send_modify(|handled| {
            let (handled, earlier) = (&mut handled[number % KEYS], number / KEYS);
            assert!(
                earlier <= *handled,
                "{number} came after {handled} records of its key"
            );
            *handled = (earlier + 1).max(*handled);
        });
        Ok(())
    }

    async fn join(&self) -> GroupConsumer {
        let mut consumer = GroupConsumer::new(&self.config).await.unwrap();
        consumer.subscribe(["orders"]).unwrap();
        consumer
    }

    async fn consume(self: Arc<Self>) {
        let mut consumer = self.join().await;
        while self.handled() < RECORDS {
            let concurrency = match self.draw(3) {
                0 => Concurrency::in_partition_order(2),
                1 => Concurrency::in_key_order(8).drain_timeout(Duration::ZERO),
                _ => Concurrency::in_key_order(30),
            };
            let soon = self.until_handled(self.handled() + 1 + self.draw(100) as usize);
            let handler = |record| self.handle(record);
            let ended = match self.draw(2) {
                0 => consumer.run_until(soon, concurrency, handler).await,
                _ => tokio::select! {
                    ended = consumer.run_until(pending(), concurrency, handler) => ended,
                    () = soon => Ok(()),
                },
            };
            match ended {
                Ok(()) | Err(RunError::Handler { .. }) => {}
                Err(RunError::Group(GroupError::NotOwned { .. } | GroupError::Fenced { .. })) => {}
                Err(error) => panic!("{error}"),
            }
            match self.draw(8) {
                0 => consumer = self.join().await,
                1 => drop(
                    std::mem::replace(&mut consumer, self.join().await)
                        .close()
                        .await,
                ),
                2 => {
                    let partitions = consumer.assignment();
                    partitions.iter().for_each(|it| consumer.pause(it).unwrap());
                    tokio::task::yield_now().await;
                    partitions
                        .iter()
                        .for_each(|it| consumer.resume(it).unwrap());
                }
                _ => {}
            }
        }
    }
}

fn play(mut runtime: Builder) {
    let number =
        |name, default| std::env::var(name).map_or(default, |it| it.parse::<u64>().unwrap());
    let (first, runtime) = (
        number("CORELOG_TEST_FIRST_SEED", 0),
        runtime.enable_all().build().unwrap(),
    );
    for seed in first..first + number("CORELOG_TEST_SEEDS", 1) {
        println!("CORELOG_TEST_FIRST_SEED={seed}");
        let mut fixture = Fixture::start_where_members_die();
        fixture.create("orders", 4);
        let application = Arc::new(Application {
            config: fixture.config("billing").set("max.poll.records", 40),
            random: Mutex::new(StdRng::seed_from_u64(seed)),
            handled: watch::Sender::default(),
        });
        let producing = runtime.spawn(Arc::clone(&application).produce());
        let consuming = [(); 2].map(|()| runtime.spawn(Arc::clone(&application).consume()));
        let restarts = async {
            for records in [RECORDS / 10, RECORDS / 2] {
                application.until_handled(records).await;
                fixture.broker.kill();
                fixture.broker.start_again();
            }
            Ok(())
        };
        let [one, other] = consuming;
        let all = async { tokio::try_join!(producing, one, other, restarts) };
        let ended = runtime.block_on(async { tokio::time::timeout(TIMEOUT, all).await });
        assert_eq!(
            *application.handled.borrow(),
            [RECORDS / KEYS; KEYS],
            "{ended:?}"
        );
        ended.unwrap().unwrap();
    }
}

#[test]
fn no_record_is_skipped_or_reordered_on_one_thread() {
    play(Builder::new_current_thread());
}

#[test]
fn no_record_is_skipped_or_reordered_on_several_threads() {
    play(Builder::new_multi_thread());
}
