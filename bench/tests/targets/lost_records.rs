//! If a broker loses acknowledged records, the run fails with an error that names them, prints no
//! report, and writes a failure page.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use corelog_harness::BrokerProcess;

use super::lossy_proxy::LossyProxy;
#[cfg(feature = "kafka")]
use super::protocols::Kafka;
use super::protocols::Native;
use super::{bench, dir, stderr};

#[test]
fn records_that_the_broker_acknowledged_and_lost_are_named_instead_of_a_report() {
    let (dir, proxy) = (dir(), LossyProxy::bind());
    let broker = start(dir.path(), proxy.address());
    let brokers = proxy.address().to_string();
    // Idempotent producers would be rejected at the sequence gap.
    let lost = proxy.serve(broker.native(), Native);
    run_and_lose(&["--brokers", &brokers, "--acks", "1"], &lost);
    broker.stop_cleanly();
}

#[cfg(feature = "kafka")]
#[test]
fn so_are_those_of_a_broker_that_speaks_kafkas_protocol() {
    let (dir, proxy) = (dir(), LossyProxy::bind());
    let broker = start(dir.path(), proxy.address());
    let brokers = format!("kafka://{}", proxy.address());
    let lost = proxy.serve(broker.kafka(), Kafka);
    run_and_lose(&["--brokers", &brokers], &lost);
    broker.stop_cleanly();
}

/// Starts a broker that advertises the proxy's address.
fn start(dir: &Path, proxy: SocketAddr) -> BrokerProcess {
    let native = format!("--set=advertised.port={}", proxy.port());
    let kafka = format!("--set=kafka.advertised.port={}", proxy.port());
    BrokerProcess::try_start(dir, 1, &[&native, &kafka]).unwrap()
}

/// `lost`: how many records were lost so far.
fn run_and_lose(arguments: &[&str], lost: &AtomicU64) {
    let load = [
        "--records",
        "2000",
        "--batch-size",
        "16KiB",
        "--durability",
        "written",
    ];
    let dir = dir();
    let page = dir.path().join("page.html");
    let html = ["--html", page.to_str().unwrap()];
    let json = dir.path().join("run.json").display().to_string();
    let output = bench(&[arguments, &load, &html, &["--output", &json]].concat());
    let lost = lost.load(Ordering::Acquire);
    assert!(lost > 0, "nothing was sent: {}", stderr(&output));
    assert_eq!(output.status.code(), Some(1));
    assert!(output.stdout.is_empty(), "half a truth was reported");
    let error = stderr(&output);
    let missing = format!("missing are records 0 to {} of producer 0", lost - 1);
    for part in ["produce, written, 16 KiB, slice 1", &missing] {
        assert!(error.contains(part), "{part:?} is not in: {error}");
    }
    let compared = stderr(&bench(&["compare", &json, &json]));
    assert!(
        compared.contains("has no figures") && compared.contains(&missing),
        "{compared}"
    );
    let page = std::fs::read_to_string(page).unwrap();
    let headline = "<h1 class=\"bad\">This run failed";
    assert!(page.contains(headline) && page.contains(&missing), "{page}");
}
