//! A transform stays exactly-once while its instances join, leave, crash and stall, and the broker
//! is killed.

use corelog_client::{
    ClientConfig, Producer, ProducerRecord, TransactionError, Transform, TransformError,
};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::{Fixture, POLL_INTERVAL, committed, connecting, fixture, with_timeout};

const PARTITIONS: i32 = 4;

/// Numbers go into `orders`, and instances copy them to `bills`.
struct Job {
    fixture: Fixture,
    feeder: Producer,
    fed: usize,
}

struct Instance {
    /// How many records its function was given.
    seen: watch::Receiver<usize>,
    /// While this is set, its function does not return.
    stalls: watch::Sender<bool>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), TransformError>>,
}

impl Job {
    async fn start() -> Self {
        let fixture = fixture();
        fixture.create("orders", PARTITIONS);
        fixture.create("bills", 2);
        let feeder = Producer::new(&connecting(&fixture)).await.unwrap();
        Self {
            fixture,
            feeder,
            fed: 0,
        }
    }

    fn config(&self, name: &str) -> ClientConfig {
        (connecting(&self.fixture).set("group.id", "billing"))
            .set("transactional.id", name)
            .set("commit.interval.ms", 20)
    }

    /// Feeds until the instance has been given more records.
    async fn feed_until_busy(&mut self, instance: &Instance) {
        let before = *instance.seen.borrow();
        while *instance.seen.borrow() == before {
            assert!(!instance.task.is_finished());
            for _ in 0..20 {
                let number = self.fed.to_string();
                let record = ProducerRecord::to("orders").key(&number).value(&number);
                drop(self.feeder.send(record).await.unwrap());
                self.fed += 1;
            }
            self.feeder.flush().await.unwrap();
            drop(
                tokio::time::timeout(
                    POLL_INTERVAL,
                    instance.seen.clone().wait_for(|it| *it > before),
                )
                .await,
            );
        }
    }

    /// Waits until all is processed, stops the instance, and counts.
    async fn check(&self, last: Instance) {
        let config = connecting(&self.fixture);
        let admin = self.fixture.admin().await;
        loop {
            let offsets = admin.group_offsets("billing").await.unwrap();
            let done: i64 = offsets.values().map(|it| it.offset.get()).sum();
            if usize::try_from(done) == Ok(self.fed) {
                break;
            }
            assert!(!last.task.is_finished(), "{:?}", last.task.await);
        }
        last.stop().await.unwrap();
        let bills = committed(&config, "bills", 2).await;
        let mut bills: Vec<usize> = bills.iter().map(|it| it.parse().unwrap()).collect();
        bills.sort_unstable();
        assert_eq!(bills, Vec::from_iter(0..self.fed));
    }
}

impl Instance {
    async fn start(config: ClientConfig) -> Self {
        let mut transform = Transform::new(&config, ["orders"]).await.unwrap();
        let (count, seen) = watch::channel(0);
        let (stalls, mut stalled) = watch::channel(false);
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let stopped = async { drop(stopped.await) };
            let run = transform.run_until(stopped, async move |order, output| {
                let number = order.value.unwrap();
                output
                    .send(ProducerRecord::to("bills").key(&number).value(&number))
                    .await?;
                count.send_modify(|it| *it += 1);
                drop(stalled.wait_for(|it| !it).await);
                Ok(())
            });
            let ran = run.await;
            ran.and(transform.close().await)
        });
        Self {
            seen,
            stalls,
            stop,
            task,
        }
    }

    async fn stop(self) -> Result<(), TransformError> {
        self.stop.send(()).unwrap();
        self.task.await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_come_and_go_and_the_broker_is_killed() {
    with_timeout(async {
        let mut job = Job::start().await;
        let first = Instance::start(job.config("billing-1")).await;
        job.feed_until_busy(&first).await;
        let second = Instance::start(job.config("billing-2")).await;
        job.feed_until_busy(&second).await;
        job.fixture.broker.kill();
        job.fixture.broker.start_again();
        job.feed_until_busy(&first).await;
        first.stop().await.unwrap();
        job.feed_until_busy(&second).await;
        job.check(second).await;
    })
    .await;
}

/// An instance stalls within a transaction until the group has given its partitions to another.
/// When it wakes, what it wrote must not count, and it joins again.
#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_stalls_loses_its_transaction_with_its_partitions() {
    with_timeout(async {
        let mut job = Job::start().await;
        let slow = Instance::start(job.config("billing-1").set("max.poll.interval.ms", 500)).await;
        slow.stalls.send_replace(true);
        job.feed_until_busy(&slow).await;
        let other = Instance::start(job.config("billing-2")).await;
        let all = job.fed;
        drop(other.seen.clone().wait_for(|it| *it >= all).await.unwrap());
        slow.stalls.send_replace(false);
        for _ in 0..3 {
            job.feed_until_busy(&slow).await;
        }
        slow.stop().await.unwrap();
        job.check(other).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_is_started_twice_is_fenced_by_its_successor() {
    with_timeout(async {
        let mut job = Job::start().await;
        let zombie = Instance::start(job.config("billing-1")).await;
        zombie.stalls.send_replace(true);
        job.feed_until_busy(&zombie).await;
        let successor = Instance::start(job.config("billing-1")).await;
        zombie.stalls.send_replace(false);
        let error = zombie.task.await.unwrap().unwrap_err();
        assert!(
            matches!(
                error,
                TransformError::Transaction(TransactionError::Fenced { .. })
            ),
            "{error}"
        );
        job.feed_until_busy(&successor).await;
        job.check(successor).await;
    })
    .await;
}
