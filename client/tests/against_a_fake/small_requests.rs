//! What a lone record and an idle producer cost. The fake broker runs on another thread, so that
//! only the client is counted.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use corelog_client::{ClientConfig, Producer};
use tokio::runtime::{Builder, Runtime};

use crate::async_consumers::single_threaded;
use crate::counting_allocator::{calls, measure};
use crate::fake::FakeBroker;
use crate::producing::to;

fn start_broker() -> (Runtime, FakeBroker, ClientConfig) {
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
    let broker = runtime.block_on(FakeBroker::start(&[("orders", 16)]));
    let config = broker.config().set("linger.ms", 0);
    (runtime, broker, config)
}

async fn send_and_wait(producer: &Producer) {
    let record = to(0).value(&[b'x'; 100]);
    producer.send(record).await.unwrap().await.unwrap();
}

/// The median growth of `counter` during `step`. That leaves out the warm-up and periodic work.
async fn median<F: Future>(counter: impl Fn() -> usize, step: impl Fn() -> F) -> usize {
    let mut counts = [0; 201];
    for count in &mut counts {
        let before = counter();
        step().await;
        *count = counter() - before;
    }
    counts.sort_unstable();
    counts[counts.len() / 2]
}

/// Counts the polls of spawned tasks, which tokio does only with `tokio_unstable`. With an event
/// interval of 1, the runtime looks for I/O once after each poll, and once in each park.
#[derive(Clone, Default)]
struct Polls {
    looks: Arc<AtomicUsize>,
    parks: Arc<AtomicUsize>,
}

impl Polls {
    fn get(&self) -> usize {
        self.looks.load(Ordering::Relaxed) - self.parks.load(Ordering::Relaxed)
    }

    fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        let parks = Arc::clone(&self.parks);
        let runtime = Builder::new_current_thread()
            .enable_all()
            .event_interval(1)
            .on_thread_park(move || _ = parks.fetch_add(1, Ordering::Relaxed))
            .build()
            .unwrap();
        runtime.block_on(async {
            let (mut writer, reader) = UnixStream::pair().unwrap();
            reader.set_nonblocking(true).unwrap();
            let reader = tokio::net::UnixStream::from_std(reader).unwrap();
            let task = tokio::spawn(work);
            // Each look finds one byte.
            while !task.is_finished() {
                writer.write_all(&[0]).unwrap();
                reader.readable().await.unwrap();
                while reader.try_read(&mut [0]).is_ok() {}
                self.looks.fetch_add(1, Ordering::Relaxed);
            }
            task.await.unwrap()
        })
    }
}

#[test]
fn a_lone_record_takes_at_most_four_allocations() {
    let (_runtime, _broker, config) = start_broker();
    let allocations = single_threaded().block_on(async {
        let producer = Producer::new(&config).await.unwrap();
        median(calls, || send_and_wait(&producer)).await
    });
    assert!(allocations <= 4, "{allocations} allocations");
}

#[test]
fn a_lone_record_takes_at_most_three_task_polls() {
    let (_runtime, _broker, config) = start_broker();
    let polls = Polls::default();
    let (known, polls) = polls.clone().run(async move {
        let join_a_task = || async { tokio::spawn(async {}).await.unwrap() };
        let known = median(|| polls.get(), join_a_task).await;
        let producer = Producer::new(&config).await.unwrap();
        let send = || send_and_wait(&producer);
        (known, median(|| polls.get(), send).await)
    });
    assert_eq!(known, 2, "polls are counted correctly");
    // The sender writes, the sender reads, and the caller continues.
    assert!(polls <= 3, "{polls} polls");
}

#[test]
fn two_thousand_idle_producers_fit_in_100_mib() {
    const PRODUCERS: usize = 20;
    let (_runtime, _broker, config) = start_broker();
    let runtime = single_threaded();
    let (_producers, taken) = measure(|| {
        runtime.block_on(async {
            let mut producers = Vec::new();
            for _ in 0..PRODUCERS {
                let producer = Producer::new(&config).await.unwrap();
                send_and_wait(&producer).await;
                producers.push(producer);
            }
            producers
        })
    });
    let each = taken.peak_bytes / PRODUCERS;
    assert!(2000 * each <= 100 << 20, "{each} bytes each");
}
