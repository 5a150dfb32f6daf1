//! The children of a run, brokers and Streams applications alike: this program, executed again.
//!
//! A child stops cleanly when its standard input ends. Unlike a signal, that cannot come before the
//! child is prepared for it. A child is killed when the thread ends that started it.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use corelog_telemetry::printable::Printable;
use corelog_testbed::security;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};

use crate::streams;
use crate::waiting::Deadline;

/// The first arguments of the children.
const BROKER: &str = "--serve-node";
const APPLICATION: &str = "--serve-streams";
/// How long a process may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Lines of its log that are shown of a process that has failed.
const LAST_LINES: usize = 12;

/// Dropped, it is killed.
pub(crate) struct Process {
    child: Child,
    /// The subject of error messages.
    name: String,
    log: PathBuf,
    is_killed: bool,
}

impl Process {
    /// Starts a broker, whose log is next to its configuration file.
    pub(crate) fn broker(id: i32, settings: &Path) -> Result<Self> {
        let arguments = [BROKER.as_ref(), settings.as_os_str()];
        Self::start(format!("broker {id}"), &arguments, settings)
    }

    /// Starts the Streams application, whose log is next to its state directory.
    pub(crate) fn application(servers: &str, state_dir: &Path) -> Result<Self> {
        let arguments = [APPLICATION.as_ref(), servers.as_ref(), state_dir.as_ref()];
        Self::start("the application".to_owned(), &arguments, state_dir)
    }

    fn start(name: String, arguments: &[&OsStr], beside_log: &Path) -> Result<Self> {
        let program = std::env::current_exe().context("cannot tell this program's file")?;
        let log = beside_log.with_extension("log");
        let stderr = File::options().create(true).append(true).open(&log);
        let mut command = security::pass_on(Command::new(program));
        // The settings alone say where the store is, and with which keys it is reached.
        for (variable, _) in std::env::vars_os() {
            let lowered = variable.to_string_lossy().to_ascii_lowercase();
            if lowered.starts_with("aws_") || lowered.ends_with("_proxy") {
                command.env_remove(variable);
            }
        }
        let child = command
            .args(arguments)
            // Ctrl-C is for the run, which ends its children itself.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(stderr.with_context(|| format!("cannot open the log of {name}"))?)
            .spawn()
            .with_context(|| format!("cannot start {name}"))?;
        Ok(Self {
            child,
            name,
            log,
            is_killed: false,
        })
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> Result<()> {
        // A child that was not reaped still has its pid.
        self.ensure_alive()?;
        self.is_killed |= signal == Signal::KILL;
        let sent = kill_process(Pid::from_child(&self.child), signal);
        sent.with_context(|| format!("cannot send {} a signal", self.name))
    }

    /// Tells it to stop cleanly.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.ensure_alive()?;
        drop(self.child.stdin.take());
        Ok(())
    }

    /// Waits for the end of a process that was killed, or told to stop.
    pub(crate) async fn wait(&mut self) -> Result<()> {
        let deadline = Deadline::after(EXIT_TIMEOUT);
        let status = loop {
            match self.child.try_wait()? {
                Some(status) => break status,
                None if deadline.pause().await? => {}
                None => return self.fail("does not end"),
            }
        };
        match self.is_killed {
            true if status.signal() == Some(Signal::KILL.as_raw()) => Ok(()),
            true => self.fail(&format!("had ended before it was killed ({status})")),
            false if status.success() => Ok(()),
            false => self.fail(&format!("did not stop cleanly ({status})")),
        }
    }

    pub(crate) fn ensure_alive(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => self.fail(&format!("has ended by itself ({status})")),
            None => Ok(()),
        }
    }

    fn fail(&self, what: &str) -> Result<()> {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let mut last: Vec<_> = log.lines().rev().take(LAST_LINES).collect();
        last.reverse();
        let (name, path) = (&self.name, self.log.display());
        bail!("{name} {what}. {path} ends with:\n{}", last.join("\n"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // No-ops if the child was already reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a broker or an application if this process is a verification's child. Otherwise returns
/// `None`.
pub fn serve_if_called() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    let call = arguments.next()?;
    let call = [BROKER, APPLICATION].into_iter().find(|it| call == *it)?;
    Some(match serve(call, &Vec::from_iter(arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("corelog-bench: {}", Printable(format!("{error:#}")));
            ExitCode::FAILURE
        }
    })
}

fn serve(call: &str, arguments: &[OsString]) -> Result<()> {
    // This also ends a child that is paused.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let await_stop = || drop(io::copy(&mut io::stdin(), &mut io::sink()));
    match (call, arguments) {
        (BROKER, [settings]) if Path::new(settings).is_file() => {
            corelog_embedded::serve_node(settings.as_ref(), await_stop)
        }
        (APPLICATION, [servers, state_dir]) => {
            streams::serve(&servers.to_string_lossy(), state_dir.as_ref(), await_stop)
        }
        _ => bail!(
            "{call} is an internal command, with which corelog-bench starts its child processes"
        ),
    }
}
