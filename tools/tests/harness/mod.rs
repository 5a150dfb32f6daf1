//! The `corelog` binary, against a broker that `corelog-harness` starts.

pub(crate) mod console;

use std::io::{BufRead, BufReader, Read, Write};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{ChildStdin, Command, Output, Stdio};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use corelog_client::{ClientConfig, Producer, ProducerRecord};
use corelog_harness::{KillOnDrop, StandaloneBroker, signal};

/// A broker to run `corelog` against.
pub(crate) struct TestBroker(StandaloneBroker);

impl TestBroker {
    pub(crate) fn start(data_dir: &Path) -> Self {
        // An empty address disables the listener.
        Self::start_on(data_dir, "")
    }

    pub(crate) fn start_with_kafka(data_dir: &Path) -> Self {
        Self::start_on(data_dir, "127.0.0.1:0")
    }

    fn start_on(data_dir: &Path, kafka: &str) -> Self {
        let options = [
            ["--kafka-listen", kafka],
            ["--set", "journal.file.bytes=4MiB"],
            ["--set", "journal.files=2"],
        ];
        Self(StandaloneBroker::start(data_dir, 2, options.as_flattened()))
    }

    /// `corelog` with this broker's address.
    pub(crate) fn corelog(&self, arguments: &[&str]) -> Command {
        let mut command = corelog(arguments);
        command.args(["--brokers", &self.native().to_string()]);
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

impl Deref for TestBroker {
    type Target = StandaloneBroker;

    fn deref(&self) -> &StandaloneBroker {
        &self.0
    }
}

impl DerefMut for TestBroker {
    fn deref_mut(&mut self) -> &mut StandaloneBroker {
        &mut self.0
    }
}

/// `corelog`, with no more than these arguments.
pub(crate) fn corelog(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_corelog"));
    command.args(arguments);
    command
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub(crate) fn json(printed: &[u8]) -> serde_json::Value {
    serde_json::from_slice(printed).unwrap()
}

/// The command has exited with `code`, and has said `words` on stderr.
#[track_caller]
pub(crate) fn assert_rejected(output: &Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(stderr(output).contains(words), "no `{words}` in {output:?}");
}

/// Opens a transaction that has these records, and that does not time out during a test.
pub(crate) async fn begin_transaction<'a>(
    config: ClientConfig,
    id: &str,
    records: impl IntoIterator<Item = ProducerRecord<'a>>,
) -> Producer {
    let config = config
        .set("transactional.id", id)
        .set("transaction.timeout.ms", 600_000);
    let producer = Producer::new(&config).await.unwrap();
    producer.begin().unwrap();
    for record in records {
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer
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
    /// After a failed test it would continue for minutes, trying to reach a broker that is gone.
    child: KillOnDrop,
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
            child: KillOnDrop(child),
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
        self.signal("INT");
    }

    pub(crate) fn signal(&self, name: &str) {
        signal(name, self.child.0.id());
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
        let status = self.child.0.wait().unwrap();
        assert!(!status.success());
        (status.code(), message.join("\n"))
    }

    /// Waits for it; returns the rest of its lines. It must succeed.
    pub(crate) fn wait(mut self) -> Vec<String> {
        let rest = self.lines.iter().collect();
        if let Some(feeding) = self.feeding.take() {
            feeding.join().unwrap();
        }
        let status = self.child.0.wait().unwrap();
        assert!(status.success(), "it ended with {status}");
        rest
    }
}
