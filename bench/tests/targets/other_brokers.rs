//! Other brokers and protocols get the same flags, measurements and read-back check.

use serde_json::Value;

use super::{bench, stderr};

/// The report of a run that must succeed, and must have read everything back.
fn measure(brokers: &str, arguments: &[&str]) -> Value {
    let load = [
        "--brokers",
        brokers,
        "--records",
        "3000",
        "--batch-size",
        "16KiB",
        "--partitions",
        "3",
        "--producers",
        "2",
        "--consumers",
        "2",
        "--format",
        "json",
    ];
    let output = bench(&[&load, arguments].concat());
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let verdict = &report["verdict"];
    assert!(verdict["sent"].as_u64().unwrap() > 3000, "{verdict}");
    assert_eq!(verdict["read_back"], verdict["sent"], "{verdict}");
    report
}

/// What each figure is called.
fn names(report: &Value) -> Vec<&str> {
    let figures = ["throughput", "latency"].map(|kind| report[kind].as_array().unwrap());
    let all = figures.into_iter().flatten();
    all.map(|figure| figure["what"].as_str().unwrap()).collect()
}

#[cfg(feature = "kafka")]
#[test]
fn a_broker_that_speaks_kafkas_protocol_has_the_same_figures() {
    let dir = super::dir();
    let broker = super::own_broker(dir.path());
    let addresses = broker.addresses();
    let native = measure(&addresses.native.to_string(), &[]);
    let kafka = format!("kafka://{}", addresses.kafka.unwrap());
    assert_eq!(names(&measure(&kafka, &[])), names(&native));
    broker.stop().unwrap();
}

#[cfg(any(feature = "nats", feature = "redis"))]
mod installed {
    use std::ffi::OsStr;
    use std::net::{SocketAddr, TcpStream};
    use std::process::{Child, Command, Stdio};
    use std::time::{Duration, Instant};

    use super::*;
    use crate::prerequisites::skip;
    use crate::targets::{dir, free_port};

    /// A server of this machine's, which ends with the test.
    struct Server {
        process: Child,
        address: SocketAddr,
        _folder: tempfile::TempDir,
    }

    impl Server {
        /// `None`, and a line that says so, where it is not installed.
        fn start(program: &str, arguments: &[&str], data: &str) -> Option<Self> {
            let (dir, address) = (dir(), free_port());
            let port = address.port().to_string();
            let data = [OsStr::new(data), dir.path().as_os_str()];
            let started = Command::new(program)
                .args(["--port", &port])
                .args(arguments)
                .args(data)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
            let Ok(mut process) = started else {
                skip(&format!("{program} is not on the PATH"));
                return None;
            };
            let deadline = Instant::now() + Duration::from_secs(20);
            while TcpStream::connect(address).is_err() {
                assert!(process.try_wait().unwrap().is_none(), "{program} ended");
                assert!(Instant::now() < deadline, "{program} does not listen");
                std::thread::sleep(Duration::from_millis(10));
            }
            Some(Self {
                process,
                address,
                _folder: dir,
            })
        }
    }

    impl Drop for Server {
        fn drop(&mut self) {
            let _killed = self.process.kill();
            let _ended = self.process.wait();
        }
    }

    #[cfg(feature = "redis")]
    #[test]
    fn redis_has_figures_at_the_durability_of_its_settings() {
        let settings = ["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes"];
        let Some(server) = Server::start("redis-server", &settings, "--dir") else {
            return;
        };
        let brokers = format!("redis://{}", server.address);
        let report = measure(&brokers, &[]);
        let names = names(&report);
        assert!(names.contains(&"produce, written, 16 KiB"), "{names:?}");
        assert!(names.iter().all(|name| !name.contains("sync")), "{names:?}");
        let note = report["notes"][0].as_str().unwrap();
        assert!(note.contains("`written` alone"), "{note}");

        let report = measure(&brokers, &["--workload", "many-partitions"]);
        assert_eq!(report["workloads"][0]["settings"]["partitions"], 3);

        let rejected = bench(&["--brokers", &brokers, "--acks", "1"]);
        assert_eq!(rejected.status.code(), Some(1));
        assert!(
            stderr(&rejected).contains("--acks 1"),
            "{}",
            stderr(&rejected)
        );
    }

    #[cfg(feature = "nats")]
    #[test]
    fn nats_jetstream_has_no_figures_at_sync() {
        let settings = ["--addr", "127.0.0.1", "--jetstream"];
        let Some(server) = Server::start("nats-server", &settings, "--store_dir") else {
            return;
        };
        let brokers = format!("nats://{}", server.address);
        let report = measure(&brokers, &[]);
        let names = names(&report);
        assert!(names.contains(&"produce, written, 16 KiB"), "{names:?}");
        assert!(names.iter().all(|name| !name.contains("sync")), "{names:?}");

        let rejected = bench(&["--brokers", &brokers, "--durability", "sync"]);
        assert_eq!(rejected.status.code(), Some(1));
        let error = stderr(&rejected);
        assert!(error.contains("sync_interval"), "{error}");

        // The first workload is supported, but a late error would discard its results.
        let both = ["--workload", "produce", "--workload", "many-partitions"];
        let began = Instant::now();
        let rejected = bench(&[["--brokers", &brokers].as_slice(), &both].concat());
        assert_eq!(rejected.status.code(), Some(1));
        let error = stderr(&rejected);
        assert!(error.contains("workload `many-partitions`"), "{error}");
        assert!(began.elapsed() < Duration::from_secs(5), "it was measured");
    }
}
