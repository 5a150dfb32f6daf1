//! One broker across its restarts.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::BrokerProcess;

/// A broker that keeps its directory, options and native address. Dropped, it is killed.
pub struct StandaloneBroker {
    /// `None` while the broker is down.
    process: Option<BrokerProcess>,
    data_dir: PathBuf,
    cores: usize,
    options: Vec<String>,
    native: SocketAddr,
    /// Kept only if `options` have `--kafka-listen`: another test may take a port that is free.
    kafka: Option<SocketAddr>,
}

impl StandaloneBroker {
    /// Waits until it serves. The arguments are those of [`BrokerProcess::try_start`].
    pub fn start(data_dir: &Path, cores: usize, options: &[&str]) -> Self {
        let process = BrokerProcess::try_start(data_dir, cores, options).unwrap();
        let keeps_kafka = options.contains(&"--kafka-listen");
        Self {
            data_dir: data_dir.to_owned(),
            cores,
            options: options.iter().map(ToString::to_string).collect(),
            native: process.native(),
            kafka: process.ports().kafka.filter(|_| keeps_kafka),
            process: Some(process),
        }
    }

    /// Starts it after [`Self::kill`] or [`Self::stop`], and waits until it serves.
    pub fn start_again(&mut self) {
        let (native, kafka) = (self.native.to_string(), self.kafka.map(|it| it.to_string()));
        let mut options = Vec::from_iter(self.options.iter().map(String::as_str));
        // The last of a repeated option counts.
        options.extend(["--listen", &native]);
        options.extend(kafka.iter().flat_map(|it| ["--kafka-listen", it]));
        let process = BrokerProcess::try_start(&self.data_dir, self.cores, &options).unwrap();
        assert_eq!(process.native(), self.native);
        assert_eq!(self.kafka.map(|_| process.kafka()), self.kafka);
        self.process = Some(process);
    }

    /// Where it serves native clients, whenever it runs.
    pub fn native(&self) -> SocketAddr {
        self.native
    }

    pub fn process(&self) -> &BrokerProcess {
        self.process.as_ref().expect("the broker runs")
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.process.take().expect("the broker runs").kill();
    }

    /// SIGTERM; the stop must be a clean one.
    pub fn stop(&mut self) {
        self.process.take().expect("the broker runs").stop_cleanly();
    }
}
