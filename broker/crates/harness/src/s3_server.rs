//! A real S3 server on loopback, which `broker/tests/s3_server.py` runs.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use crate::{signal, until};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/s3_server.py");
const NOT_INSTALLED: i32 = 3;

/// SeaweedFS with one empty bucket. It ends when it is dropped, or when this process ends.
pub struct S3Server {
    /// Plain HTTP, so a client needs the option `allow_http`.
    pub endpoint: String,
    pub bucket: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    pid: u64,
    script: Child,
}

impl S3Server {
    /// Prints `SKIPPED` and returns `None` unless `CORELOG_TEST_WEED` names SeaweedFS.
    pub fn start() -> Option<Self> {
        let mut command = Command::new("python3");
        command
            .arg(SCRIPT)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut script = command.spawn().expect("python3 runs");
        let mut line = String::new();
        let mut output = BufReader::new(script.stdout.take().unwrap());
        if output.read_line(&mut line).unwrap() == 0 {
            let status = script.wait().unwrap().code();
            assert_eq!(status, Some(NOT_INSTALLED), "the S3 server did not start");
            // libtest would hide a passing test's `eprintln!`.
            let notice = b"SKIPPED a test against an S3 server: `.ci/nightly s3` runs it\n";
            io::stderr().write_all(notice).unwrap();
            return None;
        }
        let fields: serde_json::Value = serde_json::from_str(&line).unwrap();
        let text = |name: &str| fields[name].as_str().unwrap().to_owned();
        Some(Self {
            endpoint: text("endpoint"),
            bucket: text("bucket"),
            access_key_id: text("access_key_id"),
            secret_access_key: text("secret_access_key"),
            pid: fields["pid"].as_u64().unwrap(),
            script,
        })
    }

    /// Stops the server with SIGSTOP: it accepts connections, and answers nothing.
    pub fn pause(&self) {
        signal("STOP", self.pid);
        let stat = format!("/proc/{}/stat", self.pid);
        until(|| fs::read_to_string(&stat).unwrap().contains(") T "));
    }

    pub fn resume(&self) {
        signal("CONT", self.pid);
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // Waiting closes the script's input, at which it kills the server and removes its data.
        drop(self.script.wait());
    }
}
