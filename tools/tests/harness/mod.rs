//! A real broker process, and the `corelog` binary against it.
#![allow(
    dead_code,
    reason = "only the broker's tests use all of `broker_process`"
)]

#[path = "../../../broker/tests/harness/broker_process.rs"]
mod broker_process;
pub(crate) mod console;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::{LazyLock, mpsc};
use std::thread::{self, JoinHandle};

pub(crate) use broker_process::BrokerProcess;

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A broker that keeps its directory and ports across restarts. Dropping it kills it.
pub(crate) struct TestBroker {
    data_dir: PathBuf,
    /// `None` while the broker is down.
    process: Option<BrokerProcess>,
    pub(crate) address: SocketAddr,
    /// Where Kafka's clients are served, if they are.
    pub(crate) kafka: Option<SocketAddr>,
}

impl TestBroker {
    pub(crate) fn start(data_dir: &Path) -> Self {
        Self::start_on(data_dir, None)
    }

    /// Starts a broker with a Kafka listener.
    pub(crate) fn start_with_kafka(data_dir: &Path) -> Self {
        Self::start_on(data_dir, Some(ANY_PORT))
    }

    fn start_on(data_dir: &Path, kafka: Option<SocketAddr>) -> Self {
        let process = start_process(data_dir, ANY_PORT, kafka);
        Self {
            data_dir: data_dir.to_owned(),
            address: process.native(),
            kafka: kafka.map(|_| process.kafka()),
            process: Some(process),
        }
    }

    /// Kills the broker with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process.take().expect("the broker runs").kill();
    }

    /// A clean shutdown: SIGTERM.
    pub(crate) fn terminate(&mut self) {
        let process = self.process.take().expect("the broker runs");
        let (status, log) = process.stop_with_stderr();
        assert!(status.success(), "{status}: {log}");
    }

    /// Starts it again on the same directory and ports, and waits until it serves.
    pub(crate) fn start_again(&mut self) {
        let process = start_process(&self.data_dir, self.address, self.kafka);
        assert_eq!(process.native(), self.address);
        assert_eq!(self.kafka.map(|_| process.kafka()), self.kafka);
        self.process = Some(process);
    }

    /// `corelog` with this broker's address.
    pub(crate) fn corelog(&self, arguments: &[&str]) -> Command {
        let mut command = corelog(arguments);
        command.args(["--brokers", &self.address.to_string()]);
        command
    }

    /// Runs `corelog` to its end; it must succeed.
    pub(crate) fn run(&self, arguments: &[&str]) -> Vec<u8> {
        let output = self.output(arguments);
        assert!(
            output.status.success(),
            "corelog {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        output.stdout
    }

    /// Runs `corelog` to its end.
    pub(crate) fn output(&self, arguments: &[&str]) -> Output {
        self.corelog(arguments).output().unwrap()
    }
}

/// `corelog`, with no more than these arguments.
pub(crate) fn corelog(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog"));
    command.args(arguments);
    command
}

fn start_process(data_dir: &Path, listen: SocketAddr, kafka: Option<SocketAddr>) -> BrokerProcess {
    let listen = listen.to_string();
    // An empty address disables the listener.
    let kafka_listen = kafka.map(|kafka| kafka.to_string()).unwrap_or_default();
    let options = [
        ["--listen", listen.as_str()],
        ["--kafka-listen", kafka_listen.as_str()],
        ["--set", "journal.file.bytes=4MiB"],
        ["--set", "journal.files=2"],
    ];
    BrokerProcess::try_start(data_dir, 2, options.as_flattened()).expect("the broker starts")
}

/// The broker that `CORELOG_TEST_BROKER` names, as for the broker's own tests. Otherwise cargo
/// builds it next to this binary where that was not done yet: it is another package's.
pub(crate) fn broker_binary() -> &'static Path {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(|| {
        if let Some(path) = std::env::var_os("CORELOG_TEST_BROKER") {
            return path.into();
        }
        let dir = Path::new(env!("CARGO_BIN_EXE_corelog")).parent().unwrap();
        let mut build = Command::new(env!("CARGO"));
        // With the whole workspace and a test, which is built already, the dependencies get the
        // features that `cargo test --workspace` gave them, and nothing is compiled again for
        // others.
        build.args(["build", "--quiet", "--locked", "--workspace"]);
        build.args(["--bin", "corelog-broker", "--test", "commands"]);
        // The same goes for features that were asked for.
        if let Some(features) = std::env::var_os("CORELOG_TEST_FEATURES") {
            build.arg("--features").arg(features);
        }
        if !cfg!(debug_assertions) {
            build.arg("--release");
        }
        build.arg("--target-dir").arg(dir.parent().unwrap());
        assert!(build.status().unwrap().success(), "the broker is built");
        dir.join("corelog-broker")
    });
    &BUILT
}

/// Drains a pipe into a channel of lines.
fn lines_of(pipe: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(pipe).lines() {
            if sender.send(line.unwrap()).is_err() {
                return;
            }
        }
    });
    lines
}

/// A `corelog` command in progress, which prints as long as it runs.
pub(crate) struct Running {
    child: Child,
    stdin: Option<ChildStdin>,
    feeding: Option<JoinHandle<()>>,
    lines: mpsc::Receiver<String>,
    /// The lines of stderr, if it is piped.
    errors: Option<mpsc::Receiver<String>>,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = lines_of(child.stdout.take().unwrap());
        Self {
            errors: child.stderr.take().map(lines_of),
            stdin: child.stdin.take(),
            feeding: None,
            child,
            lines,
        }
    }

    /// Feeds its stdin. Blocks while it is behind.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.stdin.as_mut().unwrap().write_all(bytes).unwrap();
    }

    /// Feeds the rest of its stdin from a thread, because it reads no more while it is far behind.
    pub(crate) fn feed_last(&mut self, bytes: Vec<u8>) {
        let mut stdin = self.stdin.take().unwrap();
        self.feeding = Some(thread::spawn(move || stdin.write_all(&bytes).unwrap()));
    }

    /// Feeds its stdin in two parts from a thread, the second and last one once the sender says so.
    pub(crate) fn feed_in_two(&mut self, first: Vec<u8>, last: Vec<u8>) -> mpsc::Sender<()> {
        let (go_on, reported) = mpsc::channel();
        let mut stdin = self.stdin.take().unwrap();
        self.feeding = Some(thread::spawn(move || {
            stdin.write_all(&first).unwrap();
            reported.recv().unwrap();
            stdin.write_all(&last).unwrap();
        }));
        go_on
    }

    /// The lines it has printed since the last ones taken.
    pub(crate) fn lines_so_far(&self) -> Vec<String> {
        self.lines.try_iter().collect()
    }

    /// Waits for the next line it prints.
    pub(crate) fn next_line(&mut self) -> String {
        self.lines.recv().unwrap()
    }

    /// Waits for the next line it prints on stderr.
    pub(crate) fn next_error(&mut self) -> String {
        self.errors.as_ref().unwrap().recv().unwrap()
    }

    /// Sends SIGINT.
    pub(crate) fn interrupt(&self) {
        let id = self.child.id().to_string();
        let sent = Command::new("kill").args(["-INT", &id]).status().unwrap();
        assert!(sent.success());
    }

    /// Ends its stdin and waits for it; returns the rest of its lines. It must succeed.
    pub(crate) fn finish(mut self) -> Vec<String> {
        drop(self.stdin.take());
        self.wait()
    }

    /// Closes stdin and waits for the command to fail. Returns its exit code and stderr, which must
    /// be piped.
    pub(crate) fn fail(mut self) -> (Option<i32>, String) {
        drop(self.stdin.take());
        let message: Vec<String> = self.errors.as_ref().unwrap().iter().collect();
        let status = self.child.wait().unwrap();
        assert!(!status.success());
        (status.code(), message.join("\n"))
    }

    /// Waits for it; returns the rest of its lines. It must succeed.
    pub(crate) fn wait(mut self) -> Vec<String> {
        let rest = self.lines.iter().collect();
        if let Some(feeding) = self.feeding.take() {
            feeding.join().unwrap();
        }
        let status = self.child.wait().unwrap();
        assert!(status.success(), "it ended with {status}");
        rest
    }
}

impl Drop for Running {
    /// After a failed test it may continue for minutes, trying to reach a broker that is gone.
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
