//! A Python script that runs an object store's server, and describes it in one line of JSON.

use std::env;
use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const LAUNCHER: &str = include_str!("../../../tests/launcher.py");
/// Makes the first argument the module `launcher`, which the scripts import.
const PRELUDE: &str = "import sys, types; \
    sys.modules['launcher'] = types.ModuleType('launcher'); \
    exec(sys.argv.pop(1), vars(sys.modules['launcher']))";

pub(crate) struct ServerScript {
    pub(crate) fields: serde_json::Value,
    process: Child,
}

impl ServerScript {
    /// The server keeps its data below `parent`.
    pub(crate) fn run(source: &str, arguments: &[&OsStr], parent: &Path) -> io::Result<Self> {
        let mut process = Command::new("python3")
            .args(["-I", "-c", &format!("{PRELUDE}\n{source}"), LAUNCHER])
            .args(arguments)
            .env("TMPDIR", parent)
            // Ctrl-C is for this process, whose end ends the script.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run python3: {error}")))?;
        let mut line = String::new();
        let mut output = BufReader::new(process.stdout.take().unwrap());
        if output.read_line(&mut line)? == 0 {
            let status = process.wait()?;
            return Err(io::Error::other(format!("its script ended with {status}")));
        }
        let fields = serde_json::from_str(&line)?;
        Ok(Self { fields, process })
    }

    pub(crate) fn text(&self, name: &str) -> String {
        self.fields[name].as_str().unwrap().to_owned()
    }
}

impl Drop for ServerScript {
    fn drop(&mut self) {
        // Waiting closes the script's input, at which it kills the server and removes its data.
        drop(self.process.wait());
    }
}

/// The program that `variable` names. Prints `SKIPPED` if it names none.
pub(crate) fn program_in(variable: &str) -> Option<PathBuf> {
    let program = env::var_os(variable).filter(|it| !it.is_empty());
    if program.is_none() {
        // libtest would hide a passing test's `eprintln!`.
        let notice =
            format!("SKIPPED a test that needs {variable}: `.ci/nightly stores` runs it\n");
        io::stderr().write_all(notice.as_bytes()).unwrap();
    }
    program.map(PathBuf::from)
}
