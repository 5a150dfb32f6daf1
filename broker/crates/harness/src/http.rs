//! Fetches a broker's `/metrics`, `/health` or `/ready` for a test.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::BrokerProcess;

impl BrokerProcess {
    pub fn metrics(&self) -> Metrics {
        Metrics::read(self.http())
    }

    pub fn summed_metrics(&self) -> Metrics {
        Metrics::read_path(self.http(), "/metrics?shards=sum")
    }

    pub fn health(&self) -> Health {
        Health::read(self.http())
    }

    /// The status code of `/ready`.
    pub fn readiness(&self) -> u16 {
        get(self.http(), "/ready").0
    }
}

/// The `/health` response.
#[derive(Debug)]
pub struct Health {
    pub status: u16,
    pub body: String,
}

impl Health {
    pub fn read(http: SocketAddr) -> Self {
        let (status, body) = get(http, "/health");
        Self { status, body }
    }
}

fn get(http: SocketAddr, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(http).unwrap();
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, body.to_owned())
}

/// Prometheus text, queried by name and label.
pub struct Metrics(String);

impl Metrics {
    pub fn read(address: SocketAddr) -> Self {
        Self::read_path(address, "/metrics")
    }

    fn read_path(address: SocketAddr, path: &str) -> Self {
        let (status, text) = get(address, path);
        assert_eq!(status, 200, "{text}");
        Self(text)
    }

    /// The sum of a metric over all label sets that contain `label`, such as `shard="1"`.
    pub fn sum(&self, name: &str, label: &str) -> f64 {
        let mut found = false;
        let sum = self
            .0
            .lines()
            .filter_map(|line| {
                let (series, value) = line.rsplit_once(' ')?;
                let labels = series.strip_prefix(name)?;
                let is_name = labels.is_empty() || labels.starts_with('{');
                (is_name && labels.contains(label)).then(|| value.parse::<f64>().unwrap())
            })
            .inspect(|_| found = true)
            .sum();
        assert!(found, "no metric {name} with {label:?} in\n{}", self.0);
        sum
    }

    /// As [`Metrics::sum`]; a label set that was never counted is not there and counts nothing.
    pub fn sum_or_zero(&self, name: &str, label: &str) -> f64 {
        match self.0.contains(label) {
            true => self.sum(name, label),
            false => 0.0,
        }
    }

    /// The name in each `# TYPE` line.
    pub fn declared(&self) -> Vec<&str> {
        let types = self.0.lines().filter_map(|it| it.strip_prefix("# TYPE "));
        types.filter_map(|it| it.split(' ').next()).collect()
    }

    /// The name of each series that has `label`.
    pub fn names_with(&self, label: &str) -> Vec<&str> {
        let series = self
            .0
            .lines()
            .filter(|it| !it.starts_with('#') && it.contains(label));
        series.filter_map(|it| it.split('{').next()).collect()
    }

    pub fn total(&self, name: &str) -> f64 {
        self.sum(name, "")
    }
}
