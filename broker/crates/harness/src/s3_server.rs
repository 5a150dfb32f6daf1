//! A real S3 server on loopback, which `broker/tests/s3_server.py` runs.

use std::path::Path;
use std::{env, fs, io};

use crate::server_script::{ServerScript, program_in};
use crate::{signal, until};

/// Compiled in, because `corelog-bench` also runs without the sources.
const SCRIPT: &str = include_str!("../../../tests/s3_server.py");

/// An S3 server with one empty bucket. It ends when it is dropped, or when this process ends.
pub struct S3Server {
    /// Plain HTTP, so a client needs the option `allow_http`.
    pub endpoint: String,
    pub bucket: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    /// Not reused while this value lives, even if the server has exited.
    pub pid: u32,
    _script: ServerScript,
}

impl S3Server {
    /// Prints `SKIPPED` and returns `None` unless `CORELOG_TEST_WEED` names SeaweedFS.
    pub fn start() -> Option<Self> {
        let weed = program_in("CORELOG_TEST_WEED")?;
        Some(Self::start_in(&weed, &env::temp_dir()).unwrap())
    }

    /// The same for `CORELOG_TEST_MINIO`. MinIO has a second bucket, `locked`, under Object Lock.
    pub fn start_minio() -> Option<Self> {
        let minio = program_in("CORELOG_TEST_MINIO")?;
        Some(Self::run("minio", &minio, &env::temp_dir()).unwrap())
    }

    /// Runs the program `weed` with its data below `parent`. Both paths must be absolute. It takes
    /// about 15 s.
    pub fn start_in(weed: &Path, parent: &Path) -> io::Result<Self> {
        Self::run("seaweedfs", weed, parent)
    }

    fn run(kind: &str, program: &Path, parent: &Path) -> io::Result<Self> {
        let script = ServerScript::run(SCRIPT, &[kind.as_ref(), program.as_os_str()], parent)?;
        Ok(Self {
            endpoint: script.text("endpoint"),
            bucket: script.text("bucket"),
            access_key_id: script.text("access_key_id"),
            secret_access_key: script.text("secret_access_key"),
            pid: serde_json::from_value(script.fields["pid"].clone())?,
            _script: script,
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
