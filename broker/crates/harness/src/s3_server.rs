//! A real S3 server on loopback, which `broker/tests/s3_server.py` runs.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::{env, fs};

use crate::{signal, until};

/// Compiled in, because `corelog-bench` also runs without the sources. If this process dies while
/// the server is paused, the kernel sends the script SIGHUP, which must not keep it from cleaning up.
const SCRIPT: &str = concat!(
    "import signal; signal.signal(signal.SIGHUP, signal.SIG_IGN)\n",
    include_str!("../../../tests/s3_server.py")
);
const PROGRAM_VARIABLE: &str = "CORELOG_TEST_WEED";

/// SeaweedFS with one empty bucket. It ends when it is dropped, or when this process ends.
pub struct S3Server {
    /// Plain HTTP, so a client needs the option `allow_http`.
    pub endpoint: String,
    pub bucket: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    /// Not reused while this value lives, even if the server has exited.
    pub pid: u32,
    script: Child,
}

impl S3Server {
    /// Prints `SKIPPED` and returns `None` unless `CORELOG_TEST_WEED` names SeaweedFS.
    pub fn start() -> Option<Self> {
        let Some(weed) = env::var_os(PROGRAM_VARIABLE).filter(|it| !it.is_empty()) else {
            // libtest would hide a passing test's `eprintln!`.
            let notice = b"SKIPPED a test against an S3 server: `.ci/nightly s3` runs it\n";
            io::stderr().write_all(notice).unwrap();
            return None;
        };
        Some(Self::start_in(weed.as_ref(), &env::temp_dir()).unwrap())
    }

    /// Runs the program `weed` with its data below `parent`. Both paths must be absolute. It takes
    /// about 15 s.
    pub fn start_in(weed: &Path, parent: &Path) -> io::Result<Self> {
        let mut script = Command::new("python3")
            .args(["-I", "-c", SCRIPT])
            .env(PROGRAM_VARIABLE, weed)
            .env("TMPDIR", parent)
            // Ctrl-C is for this process, whose end ends the script.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run python3: {error}")))?;
        let mut line = String::new();
        let mut output = BufReader::new(script.stdout.take().unwrap());
        if output.read_line(&mut line)? == 0 {
            let status = script.wait()?;
            return Err(io::Error::other(format!("its script ended with {status}")));
        }
        let fields: serde_json::Value = serde_json::from_str(&line)?;
        let text = |name: &str| fields[name].as_str().unwrap().to_owned();
        Ok(Self {
            endpoint: text("endpoint"),
            bucket: text("bucket"),
            access_key_id: text("access_key_id"),
            secret_access_key: text("secret_access_key"),
            pid: serde_json::from_value(fields["pid"].clone())?,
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
