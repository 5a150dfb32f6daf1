//! The settings that reach clients and topics, and that the report names.

use corelog_harness::BrokerProcess;
use serde_json::Value;

use super::openmessaging::{FILE, write};
use super::{bench, dir, stderr};

fn addresses(broker: &BrokerProcess) -> Vec<String> {
    let kafka = cfg!(feature = "kafka").then(|| format!("kafka://{}", broker.kafka()));
    kafka
        .into_iter()
        .chain([broker.native().to_string()])
        .collect()
}

#[test]
fn the_users_settings_and_the_brokers_durability_apply_and_are_reported() {
    let dir = dir();
    let options = ["--set=log.durability=memory"];
    let broker = BrokerProcess::try_start(&dir.path().join("broker"), 1, &options).unwrap();
    let file = FILE
        .replace("0.05", "0.01")
        .replace("Subscription: 2", "Subscription: 1");
    let file = write(dir.path(), "load.yaml", &(file + "sampleRateMillis: 200"));
    let properties = "linger.ms=150\nrequest.timeout.ms=1200000\nlingering=secret\n";
    let properties = write(dir.path(), "client.properties", properties);
    for brokers in addresses(&broker) {
        let run = |flag| {
            let files = ["--workload", &file, "--command-config", &properties];
            bench(&[&["-b", &brokers, "--format=json", flag], &files[..]].concat())
        };
        let output = run("--consumer-property=fetch.min.bytes=2");
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        assert!(stderr(&output).contains("no such producer setting: lingering"));
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert!(!report.to_string().contains("secret"));
        assert!(report["notes"].to_string().contains("lingering"));
        assert_eq!(report["openmessaging"]["durability"], "memory");
        assert_eq!(report["timeline_step_s"], 0.2);
        assert!(report["latency"][0]["max_us"].as_f64() > Some(140_000.0));
        let client = &report["clients"][0];
        assert_eq!(client["producer"]["linger.ms"], "150");
        assert_eq!(client["consumer"]["fetch.min.bytes"], "2");

        let output = run("--topic-config=cleanup.policy=never");
        assert!(
            stderr(&output).contains("cannot create topic"),
            "{}",
            stderr(&output)
        );
    }
}

/// librdkafka sends one partition in a request. With five requests in flight, a keyed load queues
/// in the client, and the report blames the broker.
#[cfg(feature = "kafka")]
#[test]
fn the_kafka_client_does_not_wait_for_a_distant_broker_between_partitions() {
    use std::io::{self, Write};
    use std::net::{TcpListener, TcpStream};
    use std::process::Command;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;

    use corelog_harness::{KillOnDrop, until};

    use super::lossy_proxy::WireProtocol;
    use super::protocols::Kafka;

    /// Produce requests that have had no response.
    static IN_FLIGHT: AtomicUsize = AtomicUsize::new(0);

    let (dir, proxy) = (dir(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = proxy.local_addr().unwrap();
    let advertised = format!("--set=kafka.advertised.port={}", address.port());
    let broker = BrokerProcess::try_start(&dir.path().join("broker"), 1, &[&advertised]).unwrap();
    let upstream = broker.kafka();
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut client, mut broker) = (proxy.accept()?.0, TcpStream::connect(upstream)?);
            let (mut to_client, mut from_broker) = (client.try_clone()?, broker.try_clone()?);
            thread::spawn(move || io::copy(&mut from_broker, &mut to_client));
            thread::spawn(move || -> io::Result<()> {
                let mut held = 0;
                loop {
                    let request = Kafka.read_frame(&mut client)?;
                    match Kafka.acknowledge(&request) {
                        Some(_) => held += 1,
                        None => broker.write_all(&request)?,
                    }
                    IN_FLIGHT.fetch_max(held, Ordering::Relaxed);
                }
            });
        }
    });
    let file = FILE
        .replace("0.05", "60")
        .replace("Subscription: 2", "Subscription: 0");
    let file = write(dir.path(), "load.yaml", &file);
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog-bench"));
    command.args(["-b", &format!("kafka://{address}"), "--workload", &file]);
    let _bench = KillOnDrop(command.spawn().unwrap());
    // Five batches for each of the three partitions, as in Java's client.
    until(|| IN_FLIGHT.load(Ordering::Relaxed) >= 15);
}
