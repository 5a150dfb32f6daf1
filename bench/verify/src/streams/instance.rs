//! One process of the application: a child started by re-executing this program.

use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail};
use corelog_streams::Streams;
use corelog_testbed::security;
use libc::c_int;

use super::{PROGRESS_TIMEOUT, SESSION, application, ensure_not_interrupted};
use crate::CHECK_INTERVAL;
use crate::cluster::kernel;

/// The first argument of the child.
const CALL: &str = "--serve-streams";

pub(super) struct Instance {
    child: Child,
    servers: String,
    /// Its log is next to it.
    pub(super) state_dir: PathBuf,
}

impl Instance {
    pub(super) fn start(servers: &str, state_dir: &Path) -> Result<Self> {
        let program = std::env::current_exe().context("cannot tell this program's file")?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(state_dir.with_extension("log"));
        let child = security::pass_on(Command::new(program))
            .args([CALL, servers])
            .arg(state_dir)
            // Ctrl-C is for the run, which ends its children itself.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log.context("cannot open the application's log")?)
            .spawn()
            .context("cannot start the application's process")?;
        Ok(Self {
            child,
            servers: servers.to_owned(),
            state_dir: state_dir.to_owned(),
        })
    }

    /// After `kill` or `stop`.
    pub(super) fn start_again(&mut self) -> Result<()> {
        *self = Self::start(&self.servers, &self.state_dir)?;
        Ok(())
    }

    pub(super) fn signal(&mut self, signal: c_int) -> Result<()> {
        self.ensure_alive()?;
        kernel::signal(&self.child, signal).context("cannot send the application a signal")
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        self.signal(libc::SIGKILL)?;
        self.child
            .wait()
            .context("cannot wait for the application")?;
        Ok(())
    }

    /// Makes it close and leave the group.
    pub(super) async fn stop(&mut self) -> Result<()> {
        drop(self.child.stdin.take());
        let began = Instant::now();
        loop {
            ensure_not_interrupted()?;
            match self.child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return self.fail(&format!("did not stop cleanly ({status})")),
                None if began.elapsed() > 2 * PROGRESS_TIMEOUT => {
                    return self.fail("does not stop");
                }
                None => tokio::time::sleep(CHECK_INTERVAL).await,
            }
        }
    }

    pub(super) fn ensure_alive(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => self.fail(&format!("has ended by itself ({status})")),
            None => Ok(()),
        }
    }

    fn fail(&self, what: &str) -> Result<()> {
        let path = self.state_dir.with_extension("log");
        let log = fs::read_to_string(&path).unwrap_or_default();
        let last = log.lines().next_back().unwrap_or_default();
        bail!(
            "the application {what}. {} ends with:\n{last}",
            path.display()
        )
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        // No-ops if the child was already reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// In the child: runs the application until standard input ends. `None` in any other process.
pub(crate) fn serve_if_called() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != CALL {
        return None;
    }
    let (servers, state_dir) = (arguments.next()?, arguments.next()?);
    // With times, to be read beside `disturbances.log`.
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    Some(match serve(servers.to_str()?, Path::new(&state_dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("corelog-bench: the application's process: {error:#}");
            ExitCode::FAILURE
        }
    })
}

#[tokio::main(flavor = "current_thread")]
async fn serve(servers: &str, state_dir: &Path) -> Result<()> {
    kernel::die_with_parent()?;
    #[cfg(feature = "canaries")]
    super::canary::plant_if_named()?;
    security::init_child()?;
    let (stop, stopped) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || stop.send(io::copy(&mut io::stdin(), &mut io::sink())));

    let (config, began) = (application::config(servers, state_dir), Instant::now());
    let streams = loop {
        match Streams::start(application::topology(state_dir)?, &config).await {
            Ok(streams) => break streams,
            // All brokers may be down.
            Err(error) if began.elapsed() < PROGRESS_TIMEOUT => {
                tracing::warn!(%error, "cannot start")
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(SESSION / 10).await;
    };
    tokio::select! {
        ended = streams.ended() => ended?,
        _ = stopped => {}
    }
    Ok(streams.close_and_leave(PROGRESS_TIMEOUT).await?)
}
