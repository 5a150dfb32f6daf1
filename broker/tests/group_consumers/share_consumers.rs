//! The Rust client's share consumer.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use corelog_client::{
    ClientConfig, ConfigChange, ConsumerRecord, ErrorCode, GroupError, NotAccepted, Offset,
    Producer, ProducerRecord, RunError, ShareConsumer,
};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Timestamp};
use tokio::sync::{Barrier, Notify, watch};

use super::fixture::{Fixture, partition};
use crate::harness::until;
use crate::kafka::share_member::{ACCEPT, ShareMember};

const GROUP: &str = "workers";
const SETTINGS: &str = "
    group.share.heartbeat.interval.ms = 30
    group.share.min.record.lock.duration.ms = 1000
";

type HandlerResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// A topic of numbered jobs, and how often each was handled.
struct Queue {
    fixture: Fixture,
    topic_id: corelog_client::TopicId,
    handled: watch::Sender<BTreeMap<u32, u32>>,
}

impl Queue {
    async fn start(partitions: i32, jobs: u32, settings: &str) -> Self {
        let fixture = Fixture::start_with(&format!("{SETTINGS}{settings}"));
        let topic_id = fixture.create("jobs", partitions);
        let starts = (0..partitions).map(|it| (partition("jobs", it), Offset::ZERO));
        let admin = fixture.admin().await;
        admin
            .alter_share_group_offsets(GROUP, &starts.collect())
            .await
            .unwrap();
        let config = fixture.config(GROUP).of_connections();
        let producer = Producer::new(&config.set("compression.type", "lz4"))
            .await
            .unwrap();
        let mut deliveries = Vec::new();
        for job in 0..jobs {
            let record = ProducerRecord::to("jobs")
                .key(job.to_be_bytes())
                .value("job");
            deliveries.push(producer.send(record).await.unwrap());
        }
        futures_util::future::try_join_all(deliveries)
            .await
            .unwrap();
        Self {
            fixture,
            topic_id,
            handled: watch::Sender::default(),
        }
    }

    fn config(&self) -> ClientConfig {
        self.fixture
            .config(GROUP)
            .of_connections()
            .set("group.id", GROUP)
    }

    async fn consumer(&self) -> ShareConsumer {
        ShareConsumer::new(&self.config(), ["jobs"]).await.unwrap()
    }

    /// Runs a new member until each of the `jobs` was handled.
    async fn work(&self, jobs: usize, limit: usize) -> Result<(), RunError> {
        let handler = async |record| accept(&self.handled, &record);
        let (consumer, stop) = (self.consumer().await, until_handled(&self.handled, jobs));
        consumer.run_until(stop, limit, handler).await
    }

    fn deliveries(&self) -> Vec<u32> {
        self.handled.borrow().values().copied().collect()
    }

    fn acknowledged(&self, kind: &str) -> f64 {
        let label = format!("type=\"{kind}\"");
        (self.fixture.metrics()).sum_or_zero("corelog_share_records_acknowledged_total", &label)
    }

    /// The members and the unfinished records.
    async fn described(&self) -> (usize, u64) {
        let group = self
            .fixture
            .admin()
            .await
            .describe_share_group(GROUP)
            .await
            .unwrap();
        (
            group.members.len(),
            group.offsets.values().map(|it| it.lag.unwrap()).sum(),
        )
    }
}

/// Returns the record's job, and how often it has now been delivered.
fn count(handled: &watch::Sender<BTreeMap<u32, u32>>, record: &ConsumerRecord) -> (u32, u32) {
    let job = u32::from_be_bytes(record.key.as_deref().unwrap().try_into().unwrap());
    handled.send_modify(|it| *it.entry(job).or_default() += 1);
    (job, handled.borrow()[&job])
}

fn accept(handled: &watch::Sender<BTreeMap<u32, u32>>, record: &ConsumerRecord) -> HandlerResult {
    count(handled, record);
    Ok(())
}

async fn until_handled(handled: &watch::Sender<BTreeMap<u32, u32>>, jobs: usize) {
    let mut handled = handled.subscribe();
    let enough = handled.wait_for(|it| it.len() >= jobs);
    drop(
        tokio::time::timeout(Duration::from_secs(120), enough)
            .await
            .unwrap(),
    );
}

#[tokio::test]
async fn members_handle_each_job_once_and_leave_nothing_unfinished() {
    let queue = Queue::start(4, 5_000, "").await;
    let work = |limit| queue.work(5_000, limit);
    tokio::try_join!(work(1), work(20), work(700)).unwrap();
    assert_eq!(queue.deliveries(), [1; 5_000]);
    assert_eq!(queue.described().await, (0, 0));
}

#[tokio::test]
async fn a_stop_uses_up_no_delivery() {
    let queue = Queue::start(4, 20_000, "").await;
    for jobs in [100, 3_000, 20_000] {
        queue.work(jobs, 10).await.unwrap();
    }
    let metrics = queue.fixture.metrics();
    assert_eq!(
        metrics.total("corelog_share_records_redelivered_total"),
        0.0
    );
    assert_eq!(queue.described().await, (0, 0));
}

#[tokio::test]
async fn retried_jobs_do_not_each_carry_their_batch() {
    let queue = Queue::start(1, 0, "group.share.delivery.count.limit = 2").await;
    let mut batch = BatchBuilder::new(Compression::None, 0);
    for job in 0..200_u32 {
        let (time, key) = (Timestamp::new(1), job.to_be_bytes());
        batch
            .append(time, Some(&key), Some(&[0; 1000]), &[])
            .unwrap();
    }
    let batch = batch.finish(None);
    queue.fixture.connect().produce(queue.topic_id, 0, &batch);
    let mut crashing = ShareMember::new(
        queue.fixture.broker.process().kafka(),
        GROUP,
        "a",
        queue.topic_id,
    );
    assert_eq!(crashing.fetch(&[]).acquired, [(0, 199, 1)]);
    drop(crashing);
    queue.work(200, 10).await.unwrap();
    assert_eq!(queue.deliveries(), [1; 200]);
    let sent = queue
        .fixture
        .metrics()
        .total("corelog_topic_fetch_bytes_total");
    assert!((2.0..2.1).contains(&(sent / batch.len() as f64)), "{sent}");
}

#[tokio::test]
async fn a_released_job_comes_again_and_a_rejected_one_does_not() {
    let queue = Queue::start(1, 3, "").await;
    let done = Notify::new();
    let handler = async |record| match count(&queue.handled, &record) {
        (0, _) => Err(NotAccepted::Reject.into()),
        (1, 1 | 2) => Err(NotAccepted::Release.into()),
        (1, _) => {
            done.notify_one();
            Ok(())
        }
        _ => Ok(()),
    };
    let consumer = queue.consumer().await;
    consumer
        .run_until(done.notified(), 3, handler)
        .await
        .unwrap();
    assert_eq!(queue.deliveries(), [1, 3, 1]);
    assert_eq!(
        ["accept", "release", "reject"].map(|it| queue.acknowledged(it)),
        [2.0, 2.0, 1.0]
    );
}

#[tokio::test]
async fn a_failing_handler_ends_the_run_and_loses_no_job() {
    let queue = Queue::start(1, 50, "").await;
    let consumer = queue.consumer().await;
    let ended = consumer.run_until(pending(), 4, async |_| Err("no database".into()));
    let error = ended.await.unwrap_err();
    assert!(matches!(error, RunError::Handler { .. }), "{error}");
    assert_eq!(queue.described().await, (0, 50));
    queue.work(50, 4).await.unwrap();
    assert_eq!(queue.deliveries(), [1; 50]);
}

/// Scenario: the member has locked a job of each shard when its only handler fails.
#[tokio::test]
async fn a_failing_job_uses_up_no_delivery_of_the_jobs_that_wait() {
    let queue = Queue::start(8, 60, "").await;
    let consumer = queue.consumer().await;
    let acquired = || {
        queue
            .fixture
            .metrics()
            .total("corelog_share_records_acquired_total")
    };
    for _ in 0..3 {
        let handler = async |record| {
            count(&queue.handled, &record);
            until(|| acquired() >= 2.0);
            Err("no database".into())
        };
        consumer.run_until(pending(), 1, handler).await.unwrap_err();
    }
    assert_eq!(
        acquired(),
        f64::from(queue.deliveries().iter().sum::<u32>())
    );
}

#[tokio::test]
async fn all_shards_are_served_if_the_group_forbids_renewals() {
    let queue = Queue::start(8, 40, "group.share.record.lock.duration.ms = 3000").await;
    let change = ConfigChange {
        name: "share.renew.acknowledge.enable".to_owned(),
        value: Some("false".to_owned()),
    };
    let admin = queue.fixture.admin().await;
    admin.alter_group_configs(GROUP, &[change]).await.unwrap();
    let refused = "error=\"INVALID_RECORD_STATE\"";
    let refusals =
        || (queue.fixture.metrics()).sum_or_zero("corelog_request_errors_total", refused);
    let handler = async |record| {
        until(|| refusals() > 0.0);
        accept(&queue.handled, &record)
    };
    let (consumer, stop) = (queue.consumer().await, until_handled(&queue.handled, 40));
    // On a slow machine, the last locks may expire.
    drop(consumer.run_until(stop, 1, handler).await);
    assert_eq!(queue.deliveries().len(), 40);
}

#[tokio::test]
async fn a_lock_is_renewed_while_its_handler_blocks_the_runtime() {
    let queue = Queue::start(1, 1, "group.share.record.lock.duration.ms = 3000").await;
    let handler = async |record| {
        until(|| queue.acknowledged("renew") >= 2.0);
        accept(&queue.handled, &record)
    };
    let (consumer, stop) = (queue.consumer().await, until_handled(&queue.handled, 1));
    consumer.run_until(stop, 1, handler).await.unwrap();
    assert_eq!(
        (queue.deliveries(), queue.described().await),
        (vec![1], (0, 0))
    );
}

#[tokio::test]
async fn a_member_leaves_the_jobs_that_it_cannot_start_to_others() {
    let queue = Queue::start(1, 3, "").await;
    let all_busy = Barrier::new(3);
    let work = async || {
        let handler = async |record| {
            all_busy.wait().await;
            accept(&queue.handled, &record)
        };
        let (consumer, stop) = (queue.consumer().await, until_handled(&queue.handled, 3));
        consumer.run_until(stop, 1, handler).await
    };
    tokio::try_join!(work(), work(), work()).unwrap();
    assert_eq!(queue.deliveries(), [1; 3]);
}

#[tokio::test]
async fn a_cancelled_or_blocked_run_gives_its_jobs_back() {
    let queue = Queue::start(1, 1, "").await;
    let locked = || {
        queue
            .fixture
            .metrics()
            .total("corelog_share_records_locked")
    };
    let (consumer, has_job) = (queue.consumer().await, Notify::new());
    let handler = async |_| {
        has_job.notify_one();
        pending::<HandlerResult>().await
    };
    tokio::select! {
        ended = consumer.run_until(pending(), 1, handler) => panic!("{ended:?}"),
        () = has_job.notified() => until(|| locked() == 0.0),
    }

    let config = queue.config().set("max.poll.interval.ms", 2_000);
    let consumer = ShareConsumer::new(&config, ["jobs"]).await.unwrap();
    let ended = consumer.run_until(pending(), 1, async |_| {
        until(|| locked() == 0.0);
        Ok(())
    });
    let error = ended.await.unwrap_err().to_string();
    assert!(
        error.contains("blocked for max.poll.interval.ms"),
        "{error}"
    );
    queue.work(1, 1).await.unwrap();
    assert_eq!(queue.described().await, (0, 0));
}

#[tokio::test]
async fn no_job_is_lost_when_the_broker_is_killed() {
    let mut queue = Queue::start(4, 2_000, "").await;
    let (consumer, handled) = (queue.consumer().await, queue.handled.clone());
    // The task must be `Send`.
    let running = tokio::spawn(async move {
        let handler = async |record| {
            tokio::task::yield_now().await;
            accept(&handled, &record)
        };
        consumer
            .run_until(until_handled(&handled, 2_000), 10, handler)
            .await
    });
    for jobs in [100, 800] {
        until_handled(&queue.handled, jobs).await;
        queue.fixture.broker.kill();
        queue.fixture.broker.start_again();
    }
    // The last acknowledgements may belong to locks that ended with the broker.
    let ended = running.await.unwrap();
    assert!(
        matches!(ended, Ok(()) | Err(RunError::Group(_))),
        "{ended:?}"
    );
    assert!(queue.handled.borrow().keys().copied().eq(0..2_000));
}

#[tokio::test]
async fn members_of_both_protocols_share_a_queue() {
    let queue = Queue::start(1, 10, "").await;
    let address = queue.fixture.broker.process().kafka();
    let mut other = ShareMember::new(address, GROUP, "kafka", queue.topic_id);
    (other.request.max_records, other.request.share_acquire_mode) = (4, 1);
    assert_eq!(other.fetch(&[]).acquired, [(0, 3, 1)]);
    let offsets = Mutex::new(BTreeSet::new());
    let handler = async |record: ConsumerRecord| {
        offsets.lock().unwrap().insert(record.offset.get());
        accept(&queue.handled, &record)
    };
    let (consumer, stop) = (queue.consumer().await, until_handled(&queue.handled, 6));
    consumer.run_until(stop, 10, handler).await.unwrap();
    assert!(offsets.into_inner().unwrap().into_iter().eq(4..10));
    assert_eq!(other.acknowledge(&[(0, 3, &[ACCEPT])]), ErrorCode::None);
    assert_eq!(queue.described().await, (0, 0));
}

#[tokio::test]
async fn a_consumer_groups_name_and_settings_are_refused() {
    let queue = Queue::start(1, 1, "").await;
    let mut member = queue.fixture.member("billing", "jobs").await;
    member.until(|it| !it.read.is_empty()).await;
    let config = queue.config().set("group.id", "billing");
    let consumer = ShareConsumer::new(&config, ["jobs"]).await.unwrap();
    let ended = consumer.run_until(pending(), 1, async |_| Ok(())).await;
    assert!(
        matches!(ended, Err(RunError::Group(GroupError::Refused { .. }))),
        "{ended:?}"
    );

    let config = queue.config().set("auto.offset.reset", "earliest");
    let error = ShareConsumer::new(&config, ["jobs"]).await.unwrap_err();
    assert!(
        error.to_string().ends_with("`corelog config set --group`"),
        "{error}"
    );
}
