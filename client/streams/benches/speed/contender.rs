//! A contender's process. It runs one pass after another, so that a JVM keeps its compiled code.
//! A line on its standard input starts a pass, and the next one stops it.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use corelog_client::ClientConfig;
use corelog_harness::KillOnDrop;
use tokio::sync::mpsc;

use crate::broker::{TIMEOUT, on_core};
use crate::work::Work;
use crate::{Args, by_hand, library};

// The lines of a contender's standard output.
pub(crate) const RESTORING: &str = "restoring";
pub(crate) const RESTORED: &str = "restored";
const STOPPED: &str = "stopped";

/// `USER_HZ` is 100 on Linux.
const TICK: Duration = Duration::from_millis(10);

pub(crate) struct Contender {
    pub(crate) kind: Kind,
    process: KillOnDrop,
    lines: mpsc::Receiver<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    ByHand,
    Library,
    Java,
}

/// One run of an application.
pub(crate) struct Pass {
    pub(crate) work: Work,
    pub(crate) servers: String,
    /// The application id, and the output topic.
    pub(crate) id: String,
    pub(crate) cache_bytes: u64,
    pub(crate) state_dir: String,
}

impl Contender {
    pub(crate) fn spawn(args: &Args, kind: Kind, folder: &Path) -> Result<Self> {
        let mut command = match (kind, &args.kafka) {
            (Kind::Java, Some(jars)) => java(args.worker_core, jars, folder)?,
            _ => on_core(args.worker_core, std::env::current_exe()?),
        };
        let mut child = command
            .arg(kind.name())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let lines = lines_of(child.stdout.take().context("no standard output")?);
        Ok(Self {
            kind,
            process: KillOnDrop(child),
            lines,
        })
    }

    pub(crate) fn start(&mut self, pass: &Pass) -> Result<()> {
        let Pass {
            work,
            servers,
            id,
            cache_bytes,
            state_dir,
        } = pass;
        self.tell(&format!(
            "{work:?}\t{servers}\t{id}\t{cache_bytes}\t{state_dir}"
        ))
    }

    pub(crate) async fn stop(&mut self) -> Result<()> {
        self.tell("stop")?;
        self.wait_for(STOPPED).await
    }

    pub(crate) async fn wait_for(&mut self, line: &str) -> Result<()> {
        loop {
            match tokio::time::timeout(TIMEOUT, self.lines.recv()).await {
                Ok(Some(told)) if told == line => return Ok(()),
                Ok(Some(_)) => {}
                _ => bail!("{} never reported `{line}`", self.kind.name()),
            }
        }
    }

    pub(crate) fn ensure_alive(&mut self) -> Result<()> {
        ensure!(
            self.process.0.try_wait()?.is_none(),
            "{} has ended",
            self.kind.name()
        );
        Ok(())
    }

    /// User and kernel time of all threads (proc_pid_stat(5)).
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        let stat = fs::read_to_string(self.proc_file("stat"))?;
        let (_, fields) = stat.rsplit_once(')').context("no process name")?;
        let ticks = fields
            .split_whitespace()
            .skip(11)
            .take(2)
            .map(str::parse::<u32>);
        Ok(TICK * ticks.sum::<Result<u32, _>>()?)
    }

    /// Peak resident memory.
    pub(crate) fn peak_bytes(&self) -> Result<u64> {
        let status = fs::read_to_string(self.proc_file("status"))?;
        let kib = status
            .split_whitespace()
            .skip_while(|it| *it != "VmHWM:")
            .nth(1);
        Ok(kib.context("no VmHWM")?.parse::<u64>()? << 10)
    }

    fn proc_file(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.process.0.id())
    }

    fn tell(&mut self, line: &str) -> Result<()> {
        let input = self.process.0.stdin.as_mut().context("no standard input")?;
        Ok(writeln!(input, "{line}")?)
    }
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ByHand => "hand-written loop",
            Self::Library => "Corelog Streams",
            Self::Java => "Kafka Streams",
        }
    }

    /// `None` in the measuring process.
    pub(crate) fn of_this_process() -> Option<Self> {
        let argument = std::env::args_os().nth(1)?;
        [Self::ByHand, Self::Library]
            .into_iter()
            .find(|it| argument == it.name())
    }
}

impl Pass {
    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::new().set("bootstrap.servers", &self.servers)
    }

    fn parse(line: &str) -> Option<Self> {
        let [work, servers, id, cache_bytes, state_dir] =
            Vec::from_iter(line.split('\t').map(String::from))
                .try_into()
                .ok()?;
        let work = *Work::value_variants()
            .iter()
            .find(|it| format!("{it:?}") == work)?;
        Some(Self {
            work,
            servers,
            id,
            cache_bytes: cache_bytes.parse().ok()?,
            state_dir,
        })
    }
}

/// The main loop of a contender in Rust.
pub(crate) async fn serve(kind: Kind) -> Result<()> {
    let mut lines = lines_of(io::stdin());
    while let Some(line) = lines.recv().await {
        let pass = Pass::parse(&line).with_context(|| format!("`{line}` is no pass"))?;
        match kind {
            Kind::ByHand => by_hand::run(&pass, lines.recv()).await?,
            _ => library::run(&pass, lines.recv()).await?,
        }
        println!("{STOPPED}");
    }
    Ok(())
}

/// Compiles first, so that the compiler's memory does not count.
fn java(core: usize, jars: &Path, folder: &Path) -> Result<Command> {
    let class_path = format!("{}/*:{}", jars.display(), folder.display());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/speed/Speed.java");
    let compiled = Command::new("javac")
        .args(["-proc:none", "-cp", &class_path, source, "-d"])
        .arg(folder)
        .status();
    ensure!(
        compiled.context("cannot run javac")?.success(),
        "cannot compile Speed.java: does --kafka hold the jars?"
    );
    let mut command = on_core(core, "java");
    // The heap starts small, so that it grows with the need and not with the machine.
    command.args([
        "-Xms128m",
        "-Xmx3g",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    ]);
    command.arg(format!("-Djava.io.tmpdir={}", folder.display()));
    command.args(["-cp", &class_path, "Speed"]);
    Ok(command)
}

fn lines_of(source: impl Read + Send + 'static) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::spawn(move || {
        let mut lines = BufReader::new(source).lines().map_while(Result::ok);
        lines.try_for_each(|line| sender.blocking_send(line))
    });
    receiver
}
