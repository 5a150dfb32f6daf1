#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use corelog_protocol::native::ApiKey;
use corelog_protocol::{Offset, PartitionIndex, ShardId};
use corelog_runtime::remote::{self, ReplyReceiver};
use corelog_telemetry::metrics::{
    ClusterSnapshot, PartitionStats, RequestKind, ShardMetrics, ShardSnapshot, ShardStats,
};

use super::*;

fn snapshot(shard: ShardId, failure: Option<&str>) -> ShardSnapshot {
    let mut snapshot = ShardMetrics::default().snapshot(shard);
    snapshot.failure = failure.map(str::to_owned);
    snapshot
}

/// Mock shards. Each leads partition 0 of a topic named after it.
struct Shards<F>(F);

impl<F> StatsSource for Shards<F>
where
    F: Fn(ShardId) -> Option<ReplyReceiver<ShardSnapshot>> + Send + Sync + 'static,
{
    fn snapshot(&self, shard: ShardId) -> Option<ReplyReceiver<ShardSnapshot>> {
        (self.0)(shard)
    }

    fn cluster(&self) -> Option<ReplyReceiver<ClusterSnapshot>> {
        let (reply, response) = remote::channel();
        reply
            .send(ClusterSnapshot::default())
            .ok()
            .map(|()| response)
    }

    fn lags(&self, _: ShardId) -> Option<ReplyReceiver<corelog_telemetry::metrics::FollowerLags>> {
        None
    }

    fn figures(&self, shard: ShardId) -> Option<ReplyReceiver<ShardStats>> {
        let partition = PartitionStats {
            partition: PartitionIndex::new(0),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::new(7),
            log_end_offset: Offset::new(7),
            size_bytes: 700,
            produce_bytes: 0,
            produce_records: 0,
            fetch_bytes: 0,
            fetch_records: 0,
        };
        Some(ready_reply(ShardStats {
            topics: BTreeMap::from([(format!("topic-{shard}").into(), vec![partition])]),
            ..ShardStats::default()
        }))
    }
}

fn ready_reply<T: Send>(response: T) -> ReplyReceiver<T> {
    let (reply, receiver) = remote::channel();
    assert!(reply.send(response).is_ok());
    receiver
}

fn serve_with(
    shards: usize,
    start: Progress,
    ask: impl Fn(ShardId) -> Option<ReplyReceiver<ShardSnapshot>> + Send + Sync + 'static,
) -> Served {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    Served {
        address: listener.local_addr().unwrap(),
        http: HttpServer::start(
            listener,
            FullAccess::Everywhere,
            "0.1.0",
            shards,
            100,
            start,
            Shards(ask),
        )
        .unwrap(),
    }
}

struct Served {
    address: SocketAddr,
    http: HttpServer,
}

impl Served {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn stop(self) {
        self.http.stop();
    }
}

fn start(
    shards: usize,
    respond: impl Fn(ShardId) -> Option<ShardSnapshot> + Send + Sync + 'static,
) -> Served {
    serve_with(shards, started(), move |shard| {
        respond(shard).map(ready_reply)
    })
}

fn started() -> Progress {
    let start = Progress::default();
    start.end();
    start
}

fn get(address: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

#[test]
fn metrics_of_every_shard_are_served() {
    let http = start(2, |shard| Some(snapshot(shard, None)));
    let (status, body) = get(http.address(), "/metrics");
    assert_eq!(status, "HTTP/1.1 200 OK");
    for shard in 0..2 {
        let line = format!("corelog_produce_requests_total{{shard=\"{shard}\"}} 0");
        assert!(body.contains(&line), "{body}");
        let line = format!("corelog_shard_up{{shard=\"{shard}\"}} 1");
        assert!(body.contains(&line), "{body}");
        let line = format!("corelog_topic_size_bytes{{topic=\"topic-{shard}\"}} 700");
        assert!(body.contains(&line), "{body}");
    }
    let (status, _) = get(http.address(), "/nothing");
    assert_eq!(status, "HTTP/1.1 404 Not Found");
    http.stop();
}

#[test]
fn a_connection_that_may_see_no_names_gets_only_the_status() {
    let shards = Shards(|shard| Some(ready_reply(snapshot(shard, Some("salaries-0")))));
    let state = State(Arc::new(StatsCollector::new(
        "0.1.0",
        1,
        100,
        started(),
        shards,
    )));
    let access = ConnectInfo(Access::StatusOnly);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().build().unwrap().block_on(async {
        for response in [
            health(state.clone(), access).await.into_response(),
            live(state.clone(), access).await.into_response(),
            ready(state.clone(), access).await.into_response(),
        ] {
            assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
            let body = axum::body::to_bytes(response.into_body(), 1024).await;
            assert_eq!(body.unwrap(), "{\"status\":\"failed\"}\n");
        }
        let summed = RawQuery(Some("shards=sum".to_owned()));
        assert_eq!(
            metrics(state, access, summed).await.status(),
            StatusCode::FORBIDDEN
        );
    });
}

#[test]
fn a_broker_is_live_while_it_starts_and_until_it_fails() {
    let start = Progress::default();
    start.begin("reading the journals", 0);
    let http = serve_with(1, start.clone(), |shard| {
        Some(ready_reply(snapshot(shard, Some("write failed"))))
    });
    assert_eq!(get(http.address(), "/live").0, "HTTP/1.1 200 OK");
    start.end();
    let (status, _) = get(http.address(), "/live");
    assert_eq!(status, "HTTP/1.1 503 Service Unavailable");
    http.stop();
}

#[test]
fn health_names_what_is_wrong() {
    let http = start(2, |shard| Some(snapshot(shard, None)));
    let (status, body) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 200 OK");
    assert_eq!(body, "{\"status\":\"ok\"}\n");
    http.stop();

    let http = start(3, |shard| match shard.get() {
        0 => None,
        1 => Some(snapshot(shard, Some("write failed"))),
        _ => Some(snapshot(shard, None)),
    });
    let (status, body) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 503 Service Unavailable");
    assert_eq!(
        body,
        "{\"status\":\"failed\",\"reasons\":[\"shard 0 does not answer\",\"shard 1: the log \
         directory refuses writes: write failed\"]}\n"
    );
    let (status, body) = get(http.address(), "/metrics");
    assert_eq!(status, "HTTP/1.1 200 OK");
    assert!(body.contains("corelog_shard_up{shard=\"0\"} 0"), "{body}");
    http.stop();
}

#[test]
fn a_broker_that_does_not_serve_every_partition_is_degraded_and_responds_ok() {
    let http = start(1, |shard| {
        let mut snapshot = snapshot(shard, None);
        snapshot.unusable_partitions = 2;
        Some(snapshot)
    });
    let (status, body) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 200 OK");
    assert_eq!(
        body,
        "{\"status\":\"degraded\",\"reasons\":[\"shard 0: 2 partitions are not served; the log \
         says why\"]}\n"
    );
    http.stop();
}

#[test]
fn a_broker_that_starts_reports_how_far_it_is_and_asks_no_shard() {
    let start = Progress::default();
    start.begin("opening partitions", 1000);
    start.advance(12);
    let http = serve_with(1, start.clone(), |shard| {
        Some(ready_reply(snapshot(shard, None)))
    });
    let (status, body) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 503 Service Unavailable");
    assert_eq!(
        body,
        "{\"status\":\"starting\",\"reasons\":[\"opening partitions, 12 of 1000\"]}\n"
    );
    let (status, body) = get(http.address(), "/metrics");
    assert_eq!(status, "HTTP/1.1 200 OK");
    assert!(body.contains("corelog_shard_up{shard=\"0\"} 0"), "{body}");
    start.end();
    let (status, _) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 200 OK");
    let (_, body) = get(http.address(), "/metrics");
    assert!(body.contains("corelog_shard_up{shard=\"0\"} 1"), "{body}");
    http.stop();
}

#[test]
fn a_shard_that_hangs_does_not_hang_the_request() {
    let held = Mutex::new(Vec::new());
    let http = serve_with(1, started(), move |_| {
        let (reply, receiver) = remote::channel();
        held.lock().unwrap().push(reply);
        Some(receiver)
    });
    let (status, body) = get(http.address(), "/health");
    assert_eq!(status, "HTTP/1.1 503 Service Unavailable");
    assert!(body.contains("shard 0 does not answer"), "{body}");
    http.stop();
}

/// Prometheus would treat a falling sum as a counter reset, and `rate` would spike.
#[test]
fn sums_over_shards_do_not_fall_when_one_is_silent() {
    let is_asked_again = AtomicBool::new(false);
    let http = start(2, move |shard| {
        let is_silent = shard.get() == 1 && is_asked_again.swap(true, Ordering::Relaxed);
        let metrics = ShardMetrics::default();
        let kind = RequestKind::Native(ApiKey::Produce);
        metrics.request_times.observe(kind, Duration::from_secs(1));
        (!is_silent).then(|| metrics.snapshot(shard))
    });
    for up in [1, 0] {
        let (_, body) = get(http.address(), "/metrics");
        let line = format!("corelog_shard_up{{shard=\"1\"}} {up}");
        assert!(body.contains(&line), "{body}");
        let sum = "corelog_request_seconds_count{protocol=\"native\",request=\"Produce\"} 2";
        assert!(body.contains(sum), "{body}");
    }
    http.stop();
}

#[test]
fn a_summed_scrape_never_shows_the_sum_of_only_some_shards() {
    let requests = AtomicU64::new(0);
    let http = start(2, move |shard| {
        let is_silent = shard.get() == 1 && requests.fetch_add(1, Ordering::Relaxed) != 1;
        let metrics = ShardMetrics::default();
        metrics.produce_requests.add(5);
        (!is_silent).then(|| metrics.snapshot(shard))
    });
    for (up, sum) in [(0, None), (1, Some("10")), (0, Some("10"))] {
        let (_, body) = get(http.address(), "/metrics?x=y&shards=sum");
        let line = format!("corelog_shard_up{{shard=\"1\"}} {up}");
        assert!(body.contains(&line), "{body}");
        let value = |line| str::strip_prefix(line, "corelog_produce_requests_total");
        assert_eq!(body.lines().find_map(value).map(str::trim), sum, "{body}");
    }
    let (status, body) = get(http.address(), "/metrics?shards=max");
    assert_eq!(
        (&*status, &*body),
        ("HTTP/1.1 400 Bad Request", UNKNOWN_SHARDS)
    );
    http.stop();
}

#[test]
fn a_stop_does_not_wait_for_a_silent_connection() {
    let http = start(1, |shard| Some(snapshot(shard, None)));
    let address = http.address();
    let mut silent = TcpStream::connect(address).unwrap();
    silent.write_all(b"GET /metr").unwrap();
    // The silent connection was accepted before this one was answered.
    let (status, _) = get(address, "/health");
    assert_eq!(status, "HTTP/1.1 200 OK");
    http.stop();
    assert!(TcpStream::connect(address).is_err(), "nobody listens");
}
