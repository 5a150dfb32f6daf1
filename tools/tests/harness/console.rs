//! A running `corelog console`, and an HTTP client for it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Running, corelog};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Console {
    pub(crate) command: Running,
    address: String,
    pub(crate) token: String,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: BufReader<TcpStream>,
}

impl Console {
    pub(crate) fn start(brokers: &str, arguments: &[&str]) -> Self {
        let mut command = corelog(&["console", "--listen=127.0.0.1:0", "--interval=200ms"]);
        command.args(["-b", brokers]).args(arguments);
        let mut command = Running::start(command);
        let line = command.next_line();
        let url = line.split(' ').find_map(|it| it.strip_prefix("http://"));
        let (address, token) = url.unwrap().split_once("/#").unwrap();
        Self {
            command,
            address: address.to_owned(),
            token: token.to_owned(),
        }
    }

    /// Sends `request`, as in `GET /`. With HTTP/1.0 the body has no chunks.
    pub(crate) fn send(&self, request: &str, host: &str, token: &str) -> Response {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let request =
            format!("{request} HTTP/1.0\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let (mut head, mut body) = (String::new(), BufReader::new(stream));
        while body.read_line(&mut head).unwrap() > "\r\n".len() {}
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Response { status, head, body }
    }

    /// Here and below, `path` is what follows `/api/`.
    pub(crate) fn open(&self, path: &str) -> Response {
        self.send(&format!("GET /api/{path}"), &self.address, &self.token)
    }

    pub(crate) fn get(&self, path: &str) -> (u16, Vec<u8>) {
        let (mut response, mut body) = (self.open(path), Vec::new());
        response.body.read_to_end(&mut body).unwrap();
        (response.status, body)
    }

    pub(crate) fn json(&self, path: &str) -> Value {
        serde_json::from_slice(&self.get(path).1).unwrap()
    }

    pub(crate) fn lines(&self, path: &str) -> impl Iterator<Item = Value> + use<> {
        let lines = self.open(path).body.lines();
        lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap())
    }

    #[track_caller]
    pub(crate) fn refuses(&self, path: &str, expected: u16, words: &str) {
        let (status, body) = self.get(path);
        let body: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(status, expected, "{path}: {body}");
        assert!(body["error"].as_str().unwrap().contains(words), "{body}");
    }

    /// Polls until the response meets a condition.
    #[track_caller]
    pub(crate) fn until(&self, path: &str, mut holds: impl FnMut(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let response = self.json(path);
            if holds(&response) {
                return response;
            }
            assert!(start.elapsed() < TIMEOUT, "{path}: {response}");
            std::thread::sleep(Duration::from_millis(30));
        }
    }

    /// Waits for two more samples, of which the second began after this call.
    pub(crate) fn await_two_rounds(&self) {
        let mut last = self.json("overview");
        for _ in 0..2 {
            last = self.until("overview", |it| it["sampled_at"] != last["sampled_at"]);
        }
    }
}
